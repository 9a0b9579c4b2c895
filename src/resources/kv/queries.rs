//! Defines the basic queries of the `kv` machine, and their answers. Long answers are split into pages.

use super::commands::Txn;
use super::keys::{Keys, Position};
use crate::shared_bytes::{whole, whole_or_none};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The point in the store's history at which a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum At {
    /// The newest state.
    Now,
    /// The state after this revision, which must not be compacted.
    Revision(u64),
    /// The state just before the change at this position. Use it to continue a read that is in progress. Unlike
    /// `Revision`, it normally still works for ten seconds after that state was compacted.
    Before(Position),
}

/// Asks for keys and their values, in the order of the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Range<'a> {
    /// The keys to read.
    #[serde(borrow)]
    pub keys: Keys<'a>,
    /// The point in the history at which to read.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::now"))]
    pub at: At,
    /// Keys before this key are skipped.
    // With the `json` feature, `serialize_with` is left out, because a JSON schema cannot be derived with both it and
    // `default`. The binary encoding is the same either way.
    #[cfg_attr(not(feature = "json"), serde(serialize_with = "whole"))]
    #[cfg_attr(feature = "json", serde(default))]
    pub from: &'a [u8],
    /// The maximum number of keys to return in this page. Further keys are only counted.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::all"))]
    pub pairs_max: u64,
    /// Whether to return the values too.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::yes"))]
    pub has_values: bool,
}

impl<'a> Range<'a> {
    /// Creates a query for the first page of these keys, with their newest values.
    #[must_use]
    pub const fn new(keys: Keys<'a>) -> Self {
        Self {
            keys,
            at: At::Now,
            from: &[],
            pairs_max: u64::MAX,
            has_values: true,
        }
    }
}

/// The answer to a [`Range`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Page<'a> {
    /// The current revision of the store, even if an older state was read.
    pub revision: u64,
    /// The position of the state that was read. To get the next page of the same state, pass it as [`At::Before`].
    pub before: Position,
    /// The keys that were found, up to the query's limit. The list may be empty even if another page follows.
    #[serde(borrow)]
    pub pairs: Vec<Pair<'a>>,
    /// The number of keys that this page covers: those in `pairs`, plus those that were only counted because of
    /// `pairs_max`.
    pub count: u64,
    /// [`Range::from`] of the next page, if there is one.
    #[serde(borrow, serialize_with = "whole_or_none")]
    pub next: Option<&'a [u8]>,
}

/// The state of a key after a change. After a deletion, `version` is 0, and only `key` and `position` are set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Pair<'a> {
    /// The key.
    #[serde(serialize_with = "whole")]
    pub key: &'a [u8],
    /// The position of the change that produced this state.
    pub position: Position,
    /// The revision that created the key.
    pub created: u64,
    /// The number of puts since the key was created.
    pub version: u64,
    /// The id of the lease whose end deletes the key, or 0 for no lease.
    pub lease: i64,
    /// The value. A long value is truncated: to at most 640 KiB in the answer to a [`Range`] that is sent with `As`,
    /// and to at most 128 KiB otherwise. The query [`Value`] reads the rest.
    #[serde(serialize_with = "whole")]
    pub value: &'a [u8],
    /// The length of the whole value; 0 if values were not asked for.
    pub value_bytes: u64,
}

impl<'a> Pair<'a> {
    /// Creates the pair that describes a deletion of `key`. To describe a put for [`Import`](super::Import), start from
    /// this pair and set the other fields.
    #[must_use]
    pub const fn deleted(key: &'a [u8], revision: u64) -> Self {
        Self {
            key,
            position: Position::new(revision, 0),
            created: 0,
            version: 0,
            lease: 0,
            value: &[],
            value_bytes: 0,
        }
    }
}

/// Asks for the next piece of a long value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Value<'a> {
    /// The key.
    #[serde(serialize_with = "whole")]
    pub key: &'a [u8],
    /// The position of the change that put the value.
    pub position: Position,
    /// The offset of the piece, which is the number of bytes that the caller has already.
    #[cfg_attr(feature = "json", serde(default))]
    pub offset: u64,
}

impl<'a> Value<'a> {
    /// Creates a query for the bytes that follow the first `offset` bytes of a pair's value.
    #[must_use]
    pub const fn of(pair: &Pair<'a>, offset: u64) -> Self {
        Self {
            key: pair.key,
            position: pair.position,
            offset,
        }
    }
}

/// Asks for the changes of a range of keys, in the order in which they were made. Changes that were compacted can
/// normally still be read for ten seconds, as with [`At::Before`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Changes<'a> {
    /// The keys whose changes are wanted.
    #[serde(borrow)]
    pub keys: Keys<'a>,
    /// The position from which changes are returned.
    pub from: Position,
    /// The last revision whose changes are returned.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::all"))]
    pub through: u64,
    /// Whether each change comes with the version that it replaced.
    #[cfg_attr(feature = "json", serde(default))]
    pub has_previous: bool,
    /// Values are truncated to this many bytes, so that a page can hold more changes. A number above 128 KiB counts as
    /// 128 KiB.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::most"))]
    pub value_bytes_max: u32,
}

impl<'a> Changes<'a> {
    /// Creates a query for all changes of `keys` from the position `from` on.
    #[must_use]
    pub const fn new(keys: Keys<'a>, from: Position) -> Self {
        Self {
            keys,
            from,
            through: u64::MAX,
            has_previous: false,
            value_bytes_max: u32::MAX,
        }
    }
}

/// The answer to [`Changes`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ChangePage<'a> {
    /// The revision of the store.
    pub revision: u64,
    /// The changes. The page may end inside a revision.
    #[serde(borrow)]
    pub changes: Vec<Change<'a>>,
    /// The position at which the next page begins. The caller has all changes so far when the revision of this position
    /// is above the revision of the store, or above the query's `through`.
    pub next: Position,
}

/// A put or a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Change<'a> {
    /// The state of the key after the change.
    #[serde(borrow)]
    pub pair: Pair<'a>,
    /// The state of the key before the change, if the key existed and the query asked for previous versions.
    #[serde(borrow)]
    pub previous: Option<Pair<'a>>,
}

/// A dry run: asks which branches a transaction would take now. The answer reports 0 changed keys, whatever the
/// transaction would change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Check<'a>(#[serde(borrow)] pub Txn<'a>);

/// Asks for a page of lease ids, in ascending order from this id on. An empty answer means that there are no more.
/// While authentication is on, send it with `As`, or the answer is always empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Leases(pub i64);

/// Asks for a page of the keys of a lease, in ascending order. An empty answer means that there are no more. While
/// authentication is on, send it with `As`, or the answer is always empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Attached<'a>(
    /// The id of the lease.
    pub i64,
    /// Keys before this key are skipped.
    #[serde(serialize_with = "whole")]
    pub &'a [u8],
);

/// Asks for the status of the store: its revision, its size, and its numbers of keys and leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Status;

/// The status of a store, which is the answer to [`Status`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Standing {
    /// The id of the store. It is chosen at random when the store is first used, or given by an import. A restored
    /// store keeps its id.
    pub id: u64,
    /// The revision of the store.
    pub revision: u64,
    /// The oldest revision whose state a new request can read. It is 0 if no revision was ever compacted or skipped.
    pub compacted: u64,
    /// The size of keys, history and leases, as it counts towards the limit.
    pub bytes: u64,
    /// The part of `bytes` that compaction can free.
    pub history_bytes: u64,
    /// The size limit of the store.
    pub bytes_max: u64,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
}
