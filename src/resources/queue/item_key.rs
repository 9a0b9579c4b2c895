//! The identity of an item that never repeats.

use core::fmt;
use serde::{Deserialize, Serialize};

/// Names one push of an item for good. Unlike its id, it does not repeat after a restore or a recovery, or in a
/// keyspace that is created again. As text it is `ERA-ID`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "json", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ItemKey {
    /// The era of its keyspace in which it was pushed.
    pub era: u32,
    /// [`Item::id`](super::Item::id).
    pub id: u64,
}

impl fmt::Display for ItemKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.era, self.id)
    }
}
