//! Defines the request with which an operator transfers the leadership of a group to another node.

use super::members::Intent;
use margay_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// Asks the leader of a group to transfer its leadership to a given node.
///
/// The old leader refuses the request as `NotReady` while the transfer is in progress, and as `NotLeader` afterwards. A
/// requester that keeps retrying therefore ends up at the new leader, which answers `Done`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupTransfer {
    /// The group whose leadership is transferred.
    pub group: GroupId,
    /// The node that is to lead the group.
    pub to: NodeId,
    /// Whether to begin the transfer, or only to check whether it is possible.
    pub intent: Intent,
}

impl GroupTransfer {
    /// Creates a request from its fields.
    #[must_use]
    pub const fn new(group: GroupId, to: NodeId, intent: Intent) -> Self {
        Self { group, to, intent }
    }
}

/// The answer to a [`GroupTransfer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Transferred {
    /// The target node is the leader.
    Done,
    /// A dry run has found that the transfer is possible. The value is the node of the current leader.
    Possible(NodeId),
    /// The target node has no voting replica of the group.
    NoVoter,
    /// The target's replica does not answer the leader.
    Silent,
    /// The target's state machine is not applying entries, or its replica may have lost votes or acknowledged entries.
    Unfit,
}
