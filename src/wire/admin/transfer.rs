//! Defines the request with which an operator transfers the leadership of a group to another node.

use super::members::Intent;
use margay_types::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// Asks the leader of a group to transfer its leadership to a given node.
///
/// The sender should retry until it gets an answer. The old leader refuses the request as `NotReady` while the transfer
/// is in progress, and as `NotLeader` afterwards. The retries then go to the new leader, which answers `Done`.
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

/// The answer to a [`GroupTransfer`]: success, the result of a dry run, or the reason for a refusal.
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
    /// The target is unfit to lead. Either its state machine is not applying entries, or its replica may have lost
    /// votes or acknowledged entries.
    Unfit,
}
