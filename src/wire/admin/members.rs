//! Defines the request that replaces a replica of a Raft group by a new replica on the same node, for example because
//! the old one is lost or damaged. The new replica catches up with the leader. If the old one is a voter, the new one
//! then becomes a voter in its place.

use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules};
use serde::{Deserialize, Serialize};

/// Asks the leader of a group to replace the replica on a node by a new one. The request is safe to repeat, and each
/// answer reports the progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReplace {
    /// The group of the replica.
    pub group: GroupId,
    /// The node that has the replica.
    pub node: NodeId,
    /// The number of the replica to replace, or `None` for the node's current replica. If the node already has a
    /// replica with a higher number, the replacement counts as done.
    pub replica: Option<ReplicaNumber>,
    /// Whether to begin the replacement, or only to check whether it is possible.
    pub intent: Intent,
}

/// Whether a request is a dry run, or is to be carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    /// A dry run: the request only reports what would be done.
    Plan,
    /// The request is to be carried out.
    Begin,
}

/// The progress of the replacement of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    /// The replacement has not begun, and nothing prevents it.
    Possible {
        /// The replica that would be replaced.
        old: ReplicaNumber,
        /// The number that the new replica would get.
        new: ReplicaNumber,
    },
    /// The new replica is a member of the group, but has not replaced the old replica yet.
    UnderWay {
        /// The replica that is being replaced.
        old: ReplicaNumber,
        /// The new replica.
        new: ReplicaNumber,
        /// The current step of the replacement.
        step: ReplaceStep,
        /// The highest index that is known to be on the disk of the new replica.
        match_index: Index,
        /// The commit index of the group.
        commit: Index,
    },
    /// The replacement is complete: the node has a newer replica than the one that the request names.
    Done {
        /// The number of that replica.
        replica: ReplicaNumber,
    },
    /// The replica cannot be replaced now, and nothing was changed.
    Refused(ReplaceRefusal),
}

/// The steps of a replacement, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplaceStep {
    /// Step 1: the new replica is being created, and does not answer the leader yet.
    Creating,
    /// Step 2: the new replica is catching up with the group's log.
    Filling,
    /// Step 3: the new replica has caught up, and the group is making it a voter in place of the old replica.
    Voters,
}

/// The reason why a replica cannot be replaced now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplaceRefusal {
    /// The node has no replica of the group.
    NoReplica,
    /// Without this replica, the voters that answer and are up to date would not be a quorum.
    QuorumLost {
        /// The number of other voters that answer and are up to date.
        others: u16,
        /// The number of voters that the group needs.
        needed: u16,
    },
    /// Another membership change of the group is in progress.
    ChangeUnderWay,
    /// The cluster version is too old for a replacement. The value is the version that is required. Finalize the
    /// upgrade first.
    RulesNeeded(Rules),
    /// The group has used up all replica numbers, or has too many members.
    TooManyMembers,
}
