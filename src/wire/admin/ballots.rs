//! Defines the requests of a *forced recovery*, in which an operator lets a Raft group continue without its quorum.
//!
//! If two recoveries ran at the same time, each could choose a different replica to continue the group. So each *run*
//! (one execution of the recovery command) has a unique number, its *ballot*. As in Paxos, a node *promises* a ballot,
//! and then refuses to let a run with a lower ballot recover a group. A run takes these steps:
//!
//! 1. It sends `RecoveryPromise` to all nodes, which promise its ballot.
//! 2. It sends the step `Look` to all replicas. They report what they have, and the run chooses one of them.
//! 3. It sends the step `StandAside` to the other replicas, which then never vote again.
//! 4. It sends the step `TakeOver` to the chosen replica, which becomes the only voter.
//!
//! These steps are the variants of `RecoverStep`, and are sent inside a `RecoveryStep` request. The ballot is then
//! added to the group's *history*, which is the list of its forced recoveries.
//!
//! `recovery.rs` defines the older protocol, which has the same steps but no ballots.

use super::recovery::{LogEnd, RecoverStep, ReplicaRecovered, ReplicaState};
use super::system::{SystemCommand, SystemQuery};
use margay_raft::Lineage;
use margay_types::{Ballot, ClusterId, GroupId, History, Index, OperationId, Stamp};
use serde::{Deserialize, Serialize};

/// Identifies one run of a forced recovery, in which an operator lets a group continue without its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Run {
    /// The cluster that is being recovered.
    pub cluster: ClusterId,
    /// The unique number of the run. A run that only inspects replicas uses the default ballot.
    pub ballot: Ballot,
}

impl Run {
    /// Creates a run from its fields.
    #[must_use]
    pub const fn new(cluster: ClusterId, ballot: Ballot) -> Self {
        Self { cluster, ballot }
    }
}

/// Asks a node to promise this run's ballot: from then on, the node refuses forced recoveries with a lower ballot. Once
/// the promise is durable, the node answers with the greatest ballot that it has promised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPromise(pub Run);

/// A request for one step of a forced recovery. It inspects or changes a node's replica of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryStep {
    /// The run that sends the request.
    pub run: Run,
    /// The group of the replica.
    pub group: GroupId,
    /// The stamp of the group that the run means. A stamp distinguishes different groups that were given the same id.
    /// The step `Look` ignores this field.
    pub stamp: Stamp,
    /// The step to perform.
    pub action: RecoveryAction,
}

impl RecoveryStep {
    /// Creates a request that the replica of `group` perform `action`.
    #[must_use]
    pub const fn new(run: Run, (group, stamp): (GroupId, Stamp), action: RecoveryAction) -> Self {
        Self {
            run,
            group,
            stamp,
            action,
        }
    }
}

/// A step that a forced recovery asks a replica to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RecoveryAction {
    /// Performs one of the steps `Look`, `StandAside` and `TakeOver`, which the older protocol without ballots also
    /// has.
    Step(RecoverStep),
    /// Deletes a replica whose `Survivor::is_aside` is true. This is done even if the node has promised a greater
    /// ballot than the run's.
    Drop,
    /// Like `Step`, for a recovery that abandons lost *kept entries* (log entries that are part of the state machine's
    /// state). The index is that of the first lost entry. Exists since protocol version 8.
    ///
    /// Unlike `Step`, this action can succeed while the group has a leader. The leader itself may perform any step, and
    /// a follower may perform `StandAside`.
    ///
    /// The action is refused with `NotLost` in these cases:
    ///
    /// * The replica still has the entry, or its state includes the entry's effect.
    /// * The replica is the leader, and a member that answers may have the entry or its effect.
    /// * The step is `TakeOver`, and the replica has not yet tried and failed to get the entry from the other members.
    StepWithout(Index, RecoverStep),
}

/// The answer to [`RecoveryStep`] and [`RecoveryRestart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RecoveryAnswer {
    /// The description of the node's replica.
    Found(Box<Survivor>),
    /// The result of a step, in the form that the older protocol without ballots also uses.
    Step(ReplicaRecovered),
    /// The node has promised this greater ballot to another run. Nothing was changed.
    Outvoted(Ballot),
    /// The node's replica belongs to a different group with the same id. Nothing was changed.
    OtherGroup,
    /// The replica cannot be dropped, because its `Survivor::is_aside` is false. Nothing was changed.
    InUse,
    /// The group has reached the maximum number of forced recoveries. Nothing was changed.
    HistoryFull,
    /// The entry that `StepWithout` was to abandon is not known to be lost. Nothing was changed.
    NotLost,
}

/// The description of a node's replica of a group. A forced recovery uses it to choose the replica to keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survivor {
    /// The basic facts about the replica, such as the end of its log. The older protocol without ballots reports only
    /// these.
    pub remains: ReplicaState,
    /// The group's stamp, which distinguishes groups with the same id. `None` if it is not known.
    pub stamp: Option<Stamp>,
    /// The replica's history (the list of the group's forced recoveries), as far as the replica knows it.
    pub history: History,
    /// The last entry that is known to be committed.
    pub committed: LogEnd,
    /// The encoded [`Lineage`] of the replica's log, which lists the terms of its entries.
    pub lineage: Vec<u8>,
    /// The encoded lineage of the log up to the last committed entry.
    pub committed_lineage: Vec<u8>,
    /// Whether the replica has caught up to the entry that made it a member. If so, it also has all entries that were
    /// committed before that entry.
    pub is_filled: bool,
    /// Whether the replica has agreed to continue the group alone, and that change is not committed yet.
    pub is_taking_over: bool,
    /// Whether group 0 (the metadata group) does not know this group.
    pub is_unknown: bool,
    /// Whether the operator may drop the replica. That holds in these cases:
    ///
    /// * Group 0 does not know the group.
    /// * The replica is new, has not caught up, and has no leader to catch up from.
    /// * The replica has lost data, and nothing is known about its log.
    /// * The replica conflicts with a forced recovery on another node, and may have entries that the recovered group
    ///   lacks. Dropping the replica loses those entries.
    pub is_aside: bool,
}

impl Survivor {
    /// The text in the `reason` of [`ReplicaState`] if the replica still waits for its initial state from a backup. A
    /// text is used because a new field would break older decoders.
    pub const NO_FIRST_STATE: &str = "waits for `margay restore`";

    /// Returns whether the replica still waits for its initial state from a backup. Such a replica cannot become the
    /// leader.
    #[must_use]
    pub fn lacks_first_state(&self) -> bool {
        self.remains.reason.as_deref() == Some(Self::NO_FIRST_STATE)
    }

    /// Returns whether the replica `other` knows an entry to be committed that this replica lacks.
    #[must_use]
    pub fn lacks_committed_of(&self, other: &Self) -> bool {
        let lineage = |bytes: &[u8]| Lineage::decode(bytes).unwrap_or_default();
        let contradiction =
            lineage(&self.lineage).find_divergence(&lineage(&other.committed_lineage));
        let last = self.remains.last;
        other.committed.index > last.index
            || other.committed.term > last.term
            || contradiction.is_some()
    }
}

impl From<ReplicaState> for Survivor {
    /// Converts an answer of the older protocol. The fields that it does not report get default values.
    fn from(remains: ReplicaState) -> Self {
        Self {
            stamp: None,
            history: History::FIRST,
            committed: LogEnd {
                index: remains.committed,
                ..LogEnd::default()
            },
            lineage: Vec::new(),
            committed_lineage: Vec::new(),
            is_filled: false,
            is_taking_over: false,
            is_unknown: false,
            is_aside: false,
            remains,
        }
    }
}

/// A request to give up the data of a group that has no replica left. The group restarts empty on the node that
/// receives the request, and the restart is added to the group's history. The request is safe to repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRestart(pub Run, pub GroupId);

/// A request that makes group 0 (the metadata group) continue counting group ids after the given id, so that new groups
/// get higher ids.
///
/// It is sent after a forced recovery of group 0. That recovery may have lost the entries that created some groups, and
/// their ids must not be assigned again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsCountOn(pub ClusterId, pub GroupId);

impl SystemCommand for GroupsCountOn {
    const OPERATION: OperationId = OperationId::new(30);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// A query that asks group 0 (the metadata group) for the greatest group id that it has assigned, or has skipped
/// because of `GroupsCountOn`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastGroup;

impl SystemQuery for LastGroup {
    const OPERATION: OperationId = OperationId::new(30);
    type Output = GroupId;
}
