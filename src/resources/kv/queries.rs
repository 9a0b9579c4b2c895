//! The queries of `kv`, and their answers. Long answers come in pages.

use super::commands::Txn;
use super::keys::{Keys, Position};
use crate::shared_bytes::{whole, whole_or_none};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Which state a query reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum At {
    /// The newest.
    Now,
    /// That after a revision which is not compacted.
    Revision(u64),
    /// That before a change. This is for reads that are under way: it works for ten more seconds after a compaction.
    Before(Position),
}

/// Asks for keys and their values, in the order of the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Range<'a> {
    /// The keys.
    #[serde(borrow)]
    pub keys: Keys<'a>,
    /// The state.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::now"))]
    pub at: At,
    /// Keys before this one are passed over.
    // A schema cannot have both. The bytes are the same either way.
    #[cfg_attr(not(feature = "json"), serde(serialize_with = "whole"))]
    #[cfg_attr(feature = "json", serde(default))]
    pub from: &'a [u8],
    /// Keys beyond this many are only counted.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::all"))]
    pub pairs_max: u64,
    /// Whether the pairs have their values.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::yes"))]
    pub has_values: bool,
}

impl<'a> Range<'a> {
    /// The first page of these keys, with their newest values.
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
    /// The revision of the store, whichever was read.
    pub revision: u64,
    /// The state that was read. Ask for the next page [`At::Before`] it.
    pub before: Position,
    /// The keys, up to the limit. There may be none, even if another page follows.
    #[serde(borrow)]
    pub pairs: Vec<Pair<'a>>,
    /// The keys of this page, also those beyond the limit.
    pub count: u64,
    /// [`Range::from`] of the next page, if there is one.
    #[serde(borrow, serialize_with = "whole_or_none")]
    pub next: Option<&'a [u8]>,
}

/// A key as a change has left it. After a deletion its version is 0, and it has only its key and position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Pair<'a> {
    /// The key.
    #[serde(serialize_with = "whole")]
    pub key: &'a [u8],
    /// The change.
    pub position: Position,
    /// The revision that created the key.
    pub created: u64,
    /// The number of puts since then.
    pub version: u64,
    /// The lease with which it ends, or 0.
    pub lease: i64,
    /// The value, or the beginning of a long one: at most 128 KiB, or 640 for a [`Range`] that names its caller.
    /// [`Value`] reads the rest.
    #[serde(serialize_with = "whole")]
    pub value: &'a [u8],
    /// The length of the whole value; 0 if values were not asked for.
    pub value_bytes: u64,
}

impl<'a> Pair<'a> {
    /// What a deletion leaves. For [`Import`](super::Import), set the other fields of a put.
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
    /// The change that put the value.
    pub position: Position,
    /// The bytes that the caller has.
    #[cfg_attr(feature = "json", serde(default))]
    pub offset: u64,
}

impl<'a> Value<'a> {
    /// What follows the first `offset` bytes of a pair's value.
    #[must_use]
    pub const fn of(pair: &Pair<'a>, offset: u64) -> Self {
        Self {
            key: pair.key,
            position: pair.position,
            offset,
        }
    }
}

/// Asks for the changes of some keys, in the order in which they were made. Like [`At::Before`], it works for ten more
/// seconds after a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Changes<'a> {
    /// The keys.
    #[serde(borrow)]
    pub keys: Keys<'a>,
    /// The first change.
    pub from: Position,
    /// The last revision.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::all"))]
    pub through: u64,
    /// Whether each change has what it replaced.
    #[cfg_attr(feature = "json", serde(default))]
    pub has_previous: bool,
    /// Longer values come only in part, so that a page has more changes.
    #[cfg_attr(feature = "json", serde(default = "crate::defaults::most"))]
    pub value_bytes_max: u32,
}

impl<'a> Changes<'a> {
    /// All changes from a position on.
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
    /// Where the next page begins. The caller has caught up when its revision is above that of the store.
    pub next: Position,
}

/// A put or a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Change<'a> {
    /// The key after it.
    #[serde(borrow)]
    pub pair: Pair<'a>,
    /// The key before it, if it was there and was asked for.
    #[serde(borrow)]
    pub previous: Option<Pair<'a>>,
}

/// Asks which way a transaction would take now. It makes no change, and counts none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Check<'a>(#[serde(borrow)] pub Txn<'a>);

/// Asks for the ids of leases, in ascending order from this one on. There are no more when the answer has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Leases(pub i64);

/// Asks for the keys of a lease, in their order. There are no more when the answer has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Attached<'a>(
    /// The id of the lease.
    pub i64,
    /// Keys before this one are passed over.
    #[serde(serialize_with = "whole")]
    pub &'a [u8],
);

/// Asks how the store stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
pub struct Status;

/// The answer to [`Status`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Standing {
    /// Drawn when the store was first used. A restored store keeps it.
    pub id: u64,
    /// The revision of the store.
    pub revision: u64,
    /// The oldest revision that can be read or watched; 0 before the first compaction.
    pub compacted: u64,
    /// The size of keys, history and leases, as it counts towards the limit.
    pub bytes: u64,
    /// The part of it that compacting can free.
    pub history_bytes: u64,
    /// The limit.
    pub bytes_max: u64,
    /// The number of keys.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
}
