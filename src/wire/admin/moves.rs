//! Defines the *move counts*, by which nodes distinguish a moved data directory from the original that it was copied
//! from.
//!
//! An operator may move a node to a new address by copying its data directory. Both copies then have the same id (their
//! *incarnation*), and both could claim to be the node. So the moves of each directory are counted:
//!
//! 1. The command `margay node move` increments the count in the node's row of the cluster's node table.
//! 2. The command sends `MovesConfirm` to the nodes. The process at the new address stores the count in its directory.
//! 3. The other nodes store the count too. They refuse connections from a copy that presents a lower count.

use margay_types::{BootId, Incarnation};
use serde::{Deserialize, Serialize};

/// Records that a process has answered at the new address of a moved node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfirmedMove {
    /// The id of the moved data directory, which all copies of the directory share.
    pub incarnation: Incarnation,
    /// The boot id (the random id of one process run) of the process that answered. Only that process stores the count
    /// as its own. Other copies of the directory keep their lower count.
    pub boot_id: BootId,
    /// The number of moves in the node's row of the node table.
    pub count: u32,
}

impl ConfirmedMove {
    /// Creates a confirmed move from its fields.
    #[must_use]
    pub const fn new(incarnation: Incarnation, boot_id: BootId, count: u32) -> Self {
        Self {
            incarnation,
            boot_id,
            count,
        }
    }
}

/// Notifies a node of confirmed moves of data directories. With an empty list, the request only asks for the node's
/// counts.
///
/// The node answers with its counts once the moves are on its disk. It answers `None` if the cluster's version is too
/// old to count moves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovesConfirm(pub Vec<ConfirmedMove>);

/// The greatest confirmed move count of each moved data directory, as far as one node knows.
///
/// For the node's own directory, the entry holds the count of this particular copy. Another copy of the same directory
/// may have a higher count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveCounts(Vec<(Incarnation, u32)>);

impl MoveCounts {
    /// Returns the count of a data directory, or 0 if it has confirmed no move.
    #[must_use]
    pub fn of(&self, incarnation: Incarnation) -> u32 {
        let known = self.0.iter().find(|(it, _)| *it == incarnation);
        known.map_or(0, |(_, count)| *count)
    }

    /// Stores `count` if it is greater than the known count of the data directory. Returns whether it was stored.
    pub fn raise(&mut self, incarnation: Incarnation, count: u32) -> bool {
        let is_greater = count > self.of(incarnation);
        if is_greater {
            self.0.retain(|(it, _)| *it != incarnation);
            self.0.push((incarnation, count));
        }
        is_greater
    }

    /// Returns whether no move has been confirmed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
