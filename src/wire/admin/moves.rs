//! The counts by which nodes tell a moved data directory from the one that it was copied from.
//!
//! ```text
//!   node move ── row: count + 1 ──> MovesConfirm ──> the directory at the new address keeps the count as its own
//!                                               └──> the other nodes refuse hellos with a lower one
//! ```

use margay_types::{Incarnation, ProcessLife};
use serde::{Deserialize, Serialize};

/// A process answered at the new address of its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfirmedMove {
    /// The data directory, and all its copies.
    pub incarnation: Incarnation,
    /// The process that answered. No other copy takes the count as its own.
    pub life: ProcessLife,
    /// The count of moves in its row.
    pub count: u32,
}

impl ConfirmedMove {
    /// This process of this data directory answered after the move with this count.
    #[must_use]
    pub const fn new(incarnation: Incarnation, life: ProcessLife, count: u32) -> Self {
        Self {
            incarnation,
            life,
            count,
        }
    }
}

/// Tells a node of moves; without any, it only asks. The node answers with its counts when they are on its disk, and
/// with `None` if the rules in force do not count moves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovesConfirm(pub Vec<ConfirmedMove>);

/// The greatest count that each moved data directory has confirmed, as far as one node knows. The entry of the node's
/// own incarnation is the count of its own directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveCounts(Vec<(Incarnation, u32)>);

impl MoveCounts {
    /// The count of a data directory; 0 if it has confirmed no move.
    #[must_use]
    pub fn of(&self, incarnation: Incarnation) -> u32 {
        let known = self.0.iter().find(|(it, _)| *it == incarnation);
        known.map_or(0, |(_, count)| *count)
    }

    /// Takes a count if it is greater than the known one. Returns whether it is.
    pub fn raise(&mut self, incarnation: Incarnation, count: u32) -> bool {
        let is_greater = count > self.of(incarnation);
        if is_greater {
            self.0.retain(|(it, _)| *it != incarnation);
            self.0.push((incarnation, count));
        }
        is_greater
    }

    /// Has no move been confirmed?
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
