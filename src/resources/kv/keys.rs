//! Defines `Keys`, a range of keys, and `Position`, which identifies a change in the history of a `kv` store.

use crate::shared_bytes::whole;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A contiguous range of keys. Keys are ordered by their bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub enum Keys<'a> {
    /// This key alone.
    One(#[serde(serialize_with = "whole")] &'a [u8]),
    /// The keys that begin with these bytes.
    Prefix(#[serde(serialize_with = "whole")] &'a [u8]),
    /// This key and all later ones.
    From(#[serde(serialize_with = "whole")] &'a [u8]),
    /// The keys from the first field (inclusive) to the second field (exclusive).
    Between(
        #[serde(serialize_with = "whole")] &'a [u8],
        #[serde(serialize_with = "whole")] &'a [u8],
    ),
}

impl<'a> Keys<'a> {
    /// Converts etcd's notation for a range. An empty `range_end` means `key` alone, and a single zero byte means `key`
    /// and all later keys. Any other `range_end` is the exclusive end of the range.
    #[must_use]
    pub const fn of_range(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::One(key),
            [0] => Self::From(key),
            end => Self::Between(key, end),
        }
    }

    /// Returns the first key after the range, or `None` if the range is unbounded.
    pub(super) fn end(self) -> Option<Vec<u8>> {
        match self {
            Self::One(key) => Some([key, &[0]].concat()),
            Self::Prefix(prefix) => {
                let last = prefix.iter().rposition(|it| *it < u8::MAX)?;
                Some([&prefix[..last], &[prefix[last] + 1]].concat())
            }
            Self::From(_) => None,
            Self::Between(_, end) => Some(end.to_vec()),
        }
    }

    /// Returns the inclusive lower bound of the range.
    #[must_use]
    pub const fn start(self) -> &'a [u8] {
        match self {
            Self::One(start)
            | Self::Prefix(start)
            | Self::From(start)
            | Self::Between(start, _) => start,
        }
    }

    /// Returns whether `key` is in the range.
    #[must_use]
    pub fn contains(self, key: &[u8]) -> bool {
        match self {
            Self::One(only) => key == only,
            Self::Prefix(prefix) => key.starts_with(prefix),
            Self::From(start) => start <= key,
            Self::Between(start, end) => start <= key && key < end,
        }
    }
}

/// The position of a change in the history of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Position {
    /// The revision that made the change.
    pub revision: u64,
    /// The number of the change within its revision, counted from 0.
    pub change: u32,
}

impl Position {
    /// Returns the position of a change within a revision. `change` counts from 0.
    #[must_use]
    pub const fn new(revision: u64, change: u32) -> Self {
        Self { revision, change }
    }

    /// Returns the first position after all changes of `revision`.
    #[must_use]
    pub const fn after(revision: u64) -> Self {
        Self::new(revision.saturating_add(1), 0)
    }
}
