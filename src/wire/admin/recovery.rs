//! Defines the basic steps of a *forced recovery*, which lets a Raft group that cannot regain its quorum continue with
//! the log of one replica.
//!
//! The operator's command inspects all replicas, and chooses one to keep. It makes the other replicas stop voting, and
//! then makes the chosen replica the only voter. The command sends each step directly to the replica's node, because
//! the group has no leader that could coordinate the steps.
//!
//! `ReplicaRecover` is the older request for a step. `ballots.rs` has a newer request, which also guards against
//! concurrent recoveries.

use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Rules, Term};
use serde::{Deserialize, Serialize};

/// A request for one step of a forced recovery. It inspects or changes a node's replica of a group. This is the older
/// form of the request, which does not guard against concurrent recoveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRecover {
    /// The group of the replica.
    pub group: GroupId,
    /// The step to perform.
    pub step: RecoverStep,
}

/// A step that a forced recovery asks a replica to perform.
///
/// Do not add variants to this enum or to [`ReplicaRecovered`]. For a new step, add a separate request to
/// [`OperatorRequest`](super::OperatorRequest), with its own answer type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoverStep {
    /// Only asks for a description of the replica, and changes nothing.
    Look,
    /// Makes the replica stop voting for good, because the group continues with the log of another replica.
    StandAside {
        /// The replica whose log is kept.
        kept: ReplicaNumber,
    },
    /// Makes the group continue with the log of this replica. The step is safe to repeat until the replica is the
    /// leader.
    TakeOver {
        /// The last entry of the replica's log, as the operator has seen it. The step is refused if the log ends
        /// elsewhere.
        last: LogEnd,
        /// The greatest replica number that any node knows for this group. New replicas get greater numbers.
        greatest: ReplicaNumber,
    },
}

/// The last entry of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The term of the entry.
    pub term: Term,
    /// The index of the entry.
    pub index: Index,
}

/// The answer to [`ReplicaRecover`]. Despite the name, it may also be a description or a refusal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaRecovered {
    /// The description of the node's replica.
    Found(ReplicaState),
    /// The node has no replica of the group. A replica does not count if group 0 (the metadata group) does not know its
    /// group.
    NoReplica,
    /// The replica has performed the step.
    Done,
    /// The step was refused, because the group has a leader. Nothing was changed.
    Led,
    /// The replica's log no longer ends at the entry that the operator has seen. Nothing was changed.
    Changed(ReplicaState),
    /// The replica has lost too much data for the group to continue with it.
    TooDamaged,
    /// The group cannot continue with this replica, for one of two reasons:
    ///
    /// * The replica may lack any part of the log. `ReplicaRecover` assumes this unless the replica is a voter in its
    ///   own configuration. For the newer request, `RecoveryStep`, it is enough to be a member.
    /// * The group is being restored from a backup, and the replica has not received the restored state yet.
    NoVote,
    /// The cluster version is too old for a forced recovery. The value is the version that is required.
    RulesNeeded(Rules),
}

/// The description of a node's replica, for a forced recovery: how much of the group's data remains in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaState {
    /// The node that has the replica.
    pub node: NodeId,
    /// The number of the replica, if it is known.
    pub replica: Option<ReplicaNumber>,
    /// Whether the replica is intact.
    pub state: ReplicaCondition,
    /// The end of the log, as far as it can be read without a gap.
    pub last: LogEnd,
    /// The index of the last entry that is known to be committed.
    pub committed: Index,
    /// The leader of the group, if the replica knows of one.
    pub leader: Option<ReplicaNumber>,
    /// The voters with their nodes, according to this replica.
    pub voters: Vec<(ReplicaNumber, NodeId)>,
    /// The old voters, while the group is in a joint configuration. The group then needs a majority of these voters
    /// too.
    pub outgoing: Vec<(ReplicaNumber, NodeId)>,
    /// The greatest replica number that this replica knows.
    pub greatest: ReplicaNumber,
    /// A description of the replica's problem, if it has one.
    pub reason: Option<String>,
}

/// The condition of a replica, which determines whether its group can rely on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaCondition {
    /// The replica is intact: it has all votes and entries that it has acknowledged.
    Whole,
    /// The replica may have forgotten a vote or an acknowledged entry, and therefore counts towards no quorum.
    Forgot,
    /// The replica has split off from its group. Either its committed entries differ from those of another replica, or
    /// an operator has let the group continue without it.
    Split,
    /// Some of the replica's data cannot be read.
    Damaged,
}
