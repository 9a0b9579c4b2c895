//! Implements the queries with which a watcher of a map finds the writes and deletions that it has missed. Each write
//! or deletion has a *version*, a number that increases across all keys. The watcher asks for everything after the last
//! version that it has seen.
//!
//! These queries need no upgrade of the state machine, because they change nothing. But a node whose binary predates
//! them refuses them.

use super::list::{LISTED_OVERHEAD_BYTES, Listed, PAGE_BYTES_MAX};
use super::watchers::CUT_KEY_BYTES;
use super::{DeletedAfter, Map};
use crate::shared_bytes::{whole, whole_or_none};
use alloc::vec::Vec;
use core::borrow::Borrow;
use margay_machine::{Answer, View};
use serde::{Deserialize, Serialize};

/// Asks for the keys that begin with `prefix` and whose values were written after `version`. The keys come in byte
/// order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "json", schemars(extend("x-spans-groups" = true)))]
pub struct ChangedAfter<'a> {
    /// The prefix. If it is empty, all keys match.
    #[serde(serialize_with = "whole")]
    pub prefix: &'a [u8],
    /// The result of [`ChangedPage::next_after`] on the previous page, or `None` for the first page.
    #[serde(borrow, serialize_with = "whole_or_none")]
    pub after: Option<&'a [u8]>,
    /// The last version that the client has seen.
    pub version: u64,
}

/// One page of changed keys. Only a bounded number of keys is examined for a page, so a page may be empty even if more
/// changed keys follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct ChangedPage<'a> {
    /// The entries, with their whole values.
    #[serde(borrow)]
    pub entries: Vec<Listed<'a>>,
    /// The last key that was examined, if it was unchanged and so is not in `entries`. Otherwise `None`, because a very
    /// long key might not fit into the answer twice. It is also `None` on the last page.
    #[serde(borrow, serialize_with = "whole_or_none")]
    passed: Option<&'a [u8]>,
    has_more: bool,
}

impl<'a> ChangedPage<'a> {
    /// Returns the key after which the next page begins, or `None` if this is the last page.
    #[must_use]
    pub fn next_after(&self) -> Option<&'a [u8]> {
        let last = self.entries.last().map(|entry| entry.key);
        self.passed.or(last).filter(|_| self.has_more)
    }
}

/// Asks for the deletions after a version. Unlike [`DeletedAfter`], this query also succeeds if the map remembers only
/// the beginning of a deleted key. Such a deletion has `is_cut` set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct DeletionsAfter<'a>(#[serde(borrow)] pub DeletedAfter<'a>);

/// A deletion that a map remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Deletion<'a> {
    /// The version of the deletion.
    pub version: u64,
    /// The deleted key, or only its beginning if `is_cut` is set.
    #[serde(serialize_with = "whole")]
    pub key: &'a [u8],
    /// Whether the key may have been truncated. Only keys that are too long for an event are truncated.
    pub is_cut: bool,
}

impl Answer<ChangedAfter<'_>> for Map {
    type Output<'a> = ChangedPage<'a>;

    fn answer<'a>(&'a self, query: ChangedAfter<'_>, _: &View) -> ChangedPage<'a> {
        let (mut page, mut bytes) = (ChangedPage::default(), 0);
        for (key, versioned) in self.with_prefix(query.prefix, query.after) {
            let value: &[u8] = versioned.value.borrow();
            let is_changed = versioned.version > query.version;
            // An unchanged key counts towards the page size too, which bounds the work for one page.
            let size = LISTED_OVERHEAD_BYTES + key.len() + if is_changed { value.len() } else { 0 };
            if bytes > 0 && bytes + size > PAGE_BYTES_MAX {
                page.has_more = true;
                return page;
            }
            bytes += size;
            page.passed = (!is_changed).then_some(key);
            page.entries.extend(is_changed.then_some(Listed {
                key,
                version: versioned.version,
                value_bytes: value.len() as u64,
                value,
            }));
        }
        page.passed = None;
        page
    }
}

impl Answer<DeletionsAfter<'_>> for Map {
    type Output<'a> = Option<Vec<Deletion<'a>>>;

    fn answer<'a>(&'a self, query: DeletionsAfter<'_>, _: &View) -> Self::Output<'a> {
        let DeletedAfter { keys, version } = query.0;
        let deleted = self.watchers.as_ref()?.deleted_after(version)?;
        let covered = deleted.filter(|(_, key)| keys.reach.covers(keys.key, key));
        let deletions = covered.map(|(version, key)| Deletion {
            version,
            key,
            is_cut: key.len() == CUT_KEY_BYTES,
        });
        Some(deletions.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::{Delete, Put, Reach, Watch};
    use alloc::vec;
    use margay_machine::testing::Host;

    const fn deleted(key: &[u8], version: u64) -> DeletedAfter<'_> {
        let reach = Reach::Prefix;
        let keys = Watch { key, reach };
        DeletedAfter { keys, version }
    }

    #[test]
    fn pages_list_only_changed_keys_and_examine_a_bounded_number() {
        let mut host = Host::<Map>::new();
        let session = host.open();
        let mut put = |number: u8| {
            let (key, value) = (&[number; 100 << 10], &[7; 1_000]);
            host.call(session, &Put { key, value }).unwrap().version
        };
        let version = (0..8).map(&mut put).max().unwrap();
        assert!(put(1) < put(6));
        let (mut after, mut pages) = (None::<Vec<u8>>, Vec::new());
        while pages.is_empty() || after.is_some() {
            let asked = ChangedAfter {
                prefix: b"",
                after: after.as_deref(),
                version,
            };
            after = host.query(session, &asked, |page| {
                pages.push(page.entries.iter().map(|it| it.key[0]).collect::<Vec<_>>());
                page.next_after().map(<[u8]>::to_vec)
            });
        }
        assert_eq!(pages, [vec![1], vec![], vec![], vec![6]]);
    }

    #[test]
    fn one_long_key_does_not_displace_the_other_deletions() {
        for (machine_version, remembered) in [(3, None), (4, Some(vec![false, true]))] {
            let mut host = Host::<Map>::of_version(machine_version, &[]);
            let session = host.open();
            let [version, _] = [&b"a"[..], &vec![b'b'; 800 << 10]].map(|key| {
                let written = host.call(session, &Put { key, value: b"" });
                host.call(session, &Delete { key });
                written.unwrap().version
            });
            host.rebuild();
            let cut = host.query(session, &DeletionsAfter(deleted(b"", version)), |it| {
                it.map(|it| it.iter().map(|it| it.is_cut).collect::<Vec<_>>())
            });
            assert_eq!(cut, remembered);
            let is_told = |key| host.query(session, &deleted(key, version), |it| it.is_some());
            assert_eq!((is_told(b"a"), is_told(b"b")), (cut.is_some(), false));
        }
    }

    margay_machine::wire_snapshot! { published_bytes_stay for Map {
        query ChangedAfter { prefix: b"a", after: Some(b"b"), version: 7 } => "4: 01 61 01 01 62 07";
        query DeletionsAfter(deleted(b"", 7)) => "5: 00 01 07";
        value ChangedPage { entries: Vec::new(), passed: Some(b"a"), has_more: true } => "00 01 01 61 01";
        value Deletion { version: 7, key: b"a", is_cut: false } => "07 01 61 00";
    } }
}
