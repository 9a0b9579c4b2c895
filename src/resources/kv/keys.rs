//! Sets of keys, and places in their history.

use crate::shared_bytes::whole;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Keys that follow each other in the order of their bytes.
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
    /// The keys from the first one to before the second.
    Between(
        #[serde(serialize_with = "whole")] &'a [u8],
        #[serde(serialize_with = "whole")] &'a [u8],
    ),
}

impl<'a> Keys<'a> {
    /// The keys that etcd means by a key and an end: one key if the end is empty, and all later ones if it is a zero.
    #[must_use]
    pub const fn of_range(key: &'a [u8], range_end: &'a [u8]) -> Self {
        match range_end {
            [] => Self::One(key),
            [0] => Self::From(key),
            end => Self::Between(key, end),
        }
    }

    /// The first key after the set, unless it has no end.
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

    /// No key of the set is before this one.
    #[must_use]
    pub const fn start(self) -> &'a [u8] {
        match self {
            Self::One(start)
            | Self::Prefix(start)
            | Self::From(start)
            | Self::Between(start, _) => start,
        }
    }

    /// Whether the key is in the set.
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

/// The place of a change in the history of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Position {
    /// The revision that made the change.
    pub revision: u64,
    /// The changes of that revision before it.
    pub change: u32,
}

impl Position {
    /// The place of a revision's change, counted from 0.
    #[must_use]
    pub const fn new(revision: u64, change: u32) -> Self {
        Self { revision, change }
    }

    /// The first place after all changes of a revision.
    #[must_use]
    pub const fn after(revision: u64) -> Self {
        Self::new(revision.saturating_add(1), 0)
    }
}
