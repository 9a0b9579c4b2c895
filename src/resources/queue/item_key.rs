//! Defines `ItemKey`, an identifier of a queue item that is never reused.

use core::fmt;
use serde::{Deserialize, Serialize};

/// Identifies a pushed item uniquely. An item's id alone can repeat: after a restore from a backup, after a forced
/// recovery from a lost quorum, or when a keyspace is deleted and created again. The key adds an *era* to tell such
/// items apart. Its text form is `ERA-ID`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ItemKey {
    /// The era in which the item was pushed. This number rises whenever item ids may start to repeat.
    pub era: u32,
    /// The item's [`Item::id`](super::Item::id).
    pub id: u64,
}

impl fmt::Display for ItemKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.era, self.id)
    }
}
