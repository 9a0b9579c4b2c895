//! Lets a group that cannot get its quorum back continue with the log of one replica.
//!
//! These requests go to one node each, because the group has no leader who could answer for the others.

use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules, Term};
use serde::{Deserialize, Serialize};

/// Asks a node what its replica of a group has, or tells that replica what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRecover {
    /// The group of the replica.
    pub group: GroupId,
    /// What it is told.
    pub step: RecoverStep,
}

/// What a replica is told. No step is added here, and no answer to [`ReplicaRecovered`]. A new step is a request of its
/// own in [`OperatorRequest`](super::OperatorRequest), with its own fields and its own answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoverStep {
    /// Nothing: it only says what it has.
    Look,
    /// The group continues with the log of this other replica. It must not vote again.
    StandAside {
        /// The replica that is kept.
        kept: ReplicaNumber,
    },
    /// The group continues with its log. Safe to repeat until it leads.
    TakeOver {
        /// Its last entry, as the operator has seen it.
        last: LogEnd,
        /// The greatest number of a replica that any node knows. New ones get greater numbers.
        greatest: ReplicaNumber,
    },
}

/// The last entry of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// Its term.
    pub term: Term,
    /// Its index.
    pub index: Index,
}

/// The answer to [`ReplicaRecover`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaRecovered {
    /// What the node has of the group.
    Found(Remains),
    /// It has no replica of the group.
    NoReplica,
    /// The replica does what it was told.
    Done,
    /// The group has a leader. Nothing was changed.
    Led,
    /// The log ends elsewhere by now. Nothing was changed.
    Changed(Remains),
    /// Too much of the replica is lost: the group cannot continue with it.
    TooDamaged,
    /// The replica has no vote: it may lack anything.
    NoVote,
    /// The rules in force are too old.
    RulesNeeded(Rules),
}

/// What a node has of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remains {
    /// The node.
    pub node: NodeId,
    /// The number of its replica, if it is known.
    pub replica: Option<ReplicaNumber>,
    /// Whether the others may count on it.
    pub state: RemainsState,
    /// The end of the log, as far as it can be read without a gap.
    pub last: LogEnd,
    /// The last entry that is known to be committed.
    pub committed: Index,
    /// The replica that leads the group, if there is one.
    pub leader: Option<ReplicaNumber>,
    /// The replicas that vote, and their nodes, as this one knows them.
    pub voters: Vec<(ReplicaNumber, NodeId)>,
    /// The voters of before, while the group changes its members. It needs a majority of these, too.
    pub outgoing: Vec<(ReplicaNumber, NodeId)>,
    /// The greatest number of a replica that it knows.
    pub greatest: ReplicaNumber,
    /// What is wrong with it.
    pub reason: Option<String>,
}

/// May a group count on a replica?
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemainsState {
    /// It has everything that it ever promised.
    Whole,
    /// It forgot something.
    Forgot,
    /// It has other committed entries than another replica, or an operator let the group continue without it.
    Split,
    /// Something of it cannot be read.
    Damaged,
}
