//! Lists the keys of a map by prefix. The list comes in pages, because a whole map may be larger than any answer.
//!
//! Each page shows the state at the time of its own query. A key that exists throughout the listing is listed exactly
//! once. A key that is created or deleted in the meantime may be missing.

use super::{Map, Versioned};
use crate::shared_bytes::whole;
use crate::shared_bytes::whole_or_none;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::Bound;
use margay_machine::{Answer, View};
use serde::{Deserialize, Serialize};

/// The size limit of a page, in bytes. Only a page with a single entry may exceed it. Commands wait while a page is
/// built, so the limit is far below the maximum size of an answer.
pub(super) const PAGE_BYTES_MAX: usize = 256 << 10;

/// The maximum encoded size of an entry, in bytes, apart from its key and value.
pub(super) const LISTED_OVERHEAD_BYTES: usize = 24;

/// Asks for the keys that begin with a prefix, with their values. The keys come in byte order.
///
/// This query needs no upgrade of the state machine, because it changes nothing. But a node whose binary predates it
/// refuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "json", schemars(extend("x-spans-groups" = true)))]
pub struct List<'a> {
    /// The prefix. If it is empty, all keys match.
    // `schemars` cannot derive a schema for a field that has both `serialize_with` and `default`, so each build uses
    // one of them. The encoding is the same either way.
    #[cfg_attr(not(feature = "json"), serde(serialize_with = "whole"))]
    #[cfg_attr(feature = "json", serde(default))]
    pub prefix: &'a [u8],
    /// The last key of the previous page. Only keys after it are listed.
    #[serde(borrow, serialize_with = "whole_or_none")]
    pub after: Option<&'a [u8]>,
    /// The maximum number of keys in the page. 0 counts as 1. A page with fewer keys need not be the last one.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::most"))]
    pub keys_max: u32,
    /// The maximum number of bytes of each value. Longer values are truncated.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::most"))]
    pub value_bytes_max: u32,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Page<'a> {
    /// The entries, in the order of their keys.
    #[serde(borrow)]
    pub entries: Vec<Listed<'a>>,
    /// Whether there are more keys after these.
    pub has_more: bool,
}

/// A key, with its version and its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Listed<'a> {
    /// The whole key, including the prefix.
    #[serde(serialize_with = "whole")]
    pub key: &'a [u8],
    /// The version of the value: a number that identifies the log entry that wrote it.
    pub version: u64,
    /// Full size of the value, in bytes.
    pub value_bytes: u64,
    /// The value, truncated to the requested number of bytes.
    #[serde(serialize_with = "whole")]
    pub value: &'a [u8],
}

impl Map {
    /// Returns the entries whose keys begin with `prefix` and come after `after`.
    pub(super) fn with_prefix<'a, 'q>(
        &'a self,
        prefix: &'q [u8],
        after: Option<&'q [u8]>,
    ) -> impl Iterator<Item = (&'a [u8], &'a Versioned)> + use<'a, 'q> {
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            Some(_) | None => Bound::Included(prefix),
        };
        let in_range = self.entries.range::<[u8]>((from, Bound::Unbounded));
        in_range.map_while(move |(key, versioned)| {
            let key: &[u8] = key.borrow();
            key.starts_with(prefix).then_some((key, versioned))
        })
    }
}

impl Answer<List<'_>> for Map {
    type Output<'a> = Page<'a>;

    fn answer<'a>(&'a self, query: List<'_>, _: &View) -> Page<'a> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (key, versioned) in self.with_prefix(query.prefix, query.after) {
            let value: &[u8] = versioned.value.borrow();
            let listed_bytes = value.len().min(query.value_bytes_max as usize);
            let listed = Listed {
                key,
                version: versioned.version,
                value_bytes: value.len() as u64,
                value: &value[..listed_bytes],
            };
            bytes += key.len() + listed_bytes + LISTED_OVERHEAD_BYTES;
            let is_full = entries.len() >= query.keys_max.max(1) as usize;
            if is_full || bytes > PAGE_BYTES_MAX && !entries.is_empty() {
                let has_more = true;
                return Page { entries, has_more };
            }
            entries.push(listed);
        }
        let has_more = false;
        Page { entries, has_more }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Put;
    use super::*;
    use margay_machine::SessionId;
    use margay_machine::testing::Host;

    fn host_with_keys(keys: &[&[u8]], value: &[u8]) -> (Host<Map>, SessionId) {
        let mut host = Host::<Map>::new();
        let session = host.open();
        for key in keys {
            host.call(session, &Put { key, value })
                .expect("it has room");
        }
        (host, session)
    }

    /// Returns the keys of all pages, and the number of pages.
    fn all(
        host: &Host<Map>,
        session: SessionId,
        prefix: &[u8],
        keys_max: u32,
    ) -> (Vec<Vec<u8>>, u32) {
        let (mut keys, mut pages) = (Vec::<Vec<u8>>::new(), 0);
        loop {
            let list = List {
                prefix,
                after: keys.last().map(Vec::as_slice),
                keys_max,
                value_bytes_max: u32::MAX,
            };
            let (more, has_more) = host.query(session, &list, |page| {
                let keys: Vec<Vec<u8>> = page.entries.iter().map(|it| it.key.to_vec()).collect();
                (keys, page.has_more)
            });
            keys.extend(more);
            pages += 1;
            if !has_more {
                return (keys, pages);
            }
        }
    }

    #[test]
    fn keys_are_listed_in_order_for_any_page_size() {
        let keys: [&[u8]; 7] = [b"", b"a", b"a\0", b"a/1", b"a/2", b"a\xff", b"b"];
        let (host, session) = host_with_keys(&keys, b"v");
        for keys_max in [0, 1, 2, 100] {
            assert_eq!(all(&host, session, b"", keys_max).0, keys);
            assert_eq!(all(&host, session, b"a", keys_max).0, keys[1..6]);
            assert_eq!(all(&host, session, b"a/", keys_max).0, keys[3..5]);
            assert_eq!(all(&host, session, b"c", keys_max).0, [b""; 0]);
        }
        assert_eq!(all(&host, session, b"a", 5).1, 1, "no empty page follows");
        assert_eq!(all(&host, session, b"a", 4).1, 2);
    }

    #[test]
    fn a_page_respects_the_size_limit_but_has_at_least_one_key() {
        let (host, session) = host_with_keys(&[b"a", b"b", b"c", b"d", b"e"], &[7; 100 << 10]);
        assert_eq!(all(&host, session, b"", 100).1, 3);
        let (host, session) = host_with_keys(&[b"a", b"b"], &[7; 300 << 10]);
        assert_eq!(all(&host, session, b"", 100).1, 2);
    }

    #[test]
    fn values_are_truncated_to_the_requested_length() {
        let (host, session) = host_with_keys(&[b"k"], b"value");
        let listed_bytes = |value_bytes_max| {
            let list = List {
                prefix: b"",
                after: None,
                keys_max: 1,
                value_bytes_max,
            };
            host.query(session, &list, |page| {
                let listed = page.entries[0];
                assert_eq!((listed.version, listed.value_bytes), (2, 5));
                listed.value.to_vec()
            })
        };
        assert_eq!(listed_bytes(u32::MAX), b"value");
        assert_eq!(listed_bytes(5), b"value");
        assert_eq!(listed_bytes(3), b"val");
        assert_eq!(listed_bytes(0), b"");
    }
}
