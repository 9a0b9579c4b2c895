//! Replaces a replica of a group by a new one on the same node.

use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules};
use serde::{Deserialize, Serialize};

/// Asks the leader of a group to replace the replica on a node. Safe to repeat: the answer says how far it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaReplace {
    /// The group of the replica.
    pub group: GroupId,
    /// The node that has it.
    pub node: NodeId,
    /// The replica to replace. If the node has a later one, the request is done. `None` means the one that it has now.
    pub replica: Option<ReplicaNumber>,
    /// Whether to begin.
    pub intent: Intent,
}

/// Whether a request changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    /// It only asks what would be done.
    Plan,
    /// It asks to do it.
    Begin,
}

/// How far the replacement of a replica is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    /// Nothing has begun, and nothing prevents it.
    Possible {
        /// The replica that would be replaced.
        old: ReplicaNumber,
        /// The number of the one that would take its place.
        new: ReplicaNumber,
    },
    /// The new replica exists in the group, and has not taken the place of the old one.
    UnderWay {
        /// The replica that is being replaced.
        old: ReplicaNumber,
        /// The one that takes its place.
        new: ReplicaNumber,
        /// The step that the group is at.
        step: ReplaceStep,
        /// The highest index that is known to be on the disk of the new one.
        match_index: Index,
        /// The commit index of the group.
        commit: Index,
    },
    /// The node has this replica, which votes.
    Done {
        /// Its number.
        replica: ReplicaNumber,
    },
    /// The replica cannot be replaced now, and nothing was changed.
    Refused(ReplaceRefusal),
}

/// The steps of a replacement, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplaceStep {
    /// The node does not answer as the new replica yet.
    Birth,
    /// The new replica receives the log of the group.
    Filling,
    /// The voters change.
    Voters,
}

/// Why a replica cannot be replaced now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplaceRefusal {
    /// The node has no replica of the group.
    NoReplica,
    /// Without this replica, too few voters answer and are up to date.
    QuorumLost {
        /// The number of other voters that are.
        others: u16,
        /// The number of voters that the group needs.
        needed: u16,
    },
    /// Other members of the group are changing.
    ChangeUnderWay,
    /// The rules in force are too old. Raise them first.
    RulesNeeded(Rules),
    /// All numbers for replicas of this group are used up, or it has too many members.
    TooManyMembers,
}
