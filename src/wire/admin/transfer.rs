//! Hands the leadership of a group to another node.

use super::members::Intent;
use margay_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// Asks the leader of a group to let a node lead. It is refused as `NotReady` while that is under way, and then as
/// `NotLeader`. So whoever repeats it ends at the new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupTransfer {
    /// The group.
    pub group: GroupId,
    /// The node that shall lead.
    pub to: NodeId,
    /// Whether to begin.
    pub intent: Intent,
}

impl GroupTransfer {
    /// This node shall lead the group.
    #[must_use]
    pub const fn new(group: GroupId, to: NodeId, intent: Intent) -> Self {
        Self { group, to, intent }
    }
}

/// The answer to a [`GroupTransfer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Transferred {
    /// The node leads.
    Done,
    /// Nothing prevents it, and this node leads now.
    Possible(NodeId),
    /// The node has no replica that votes.
    NoVoter,
    /// Its replica does not answer the leader.
    Silent,
    /// Its machine has stopped, or it forgot what it had promised.
    Unfit,
}
