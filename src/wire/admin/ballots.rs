//! A recovery that is decided once: each run has a ballot, and nodes obey only the greatest that they have promised.
//!
//! ```text
//!   RecoveryPromise to all nodes ──> RecoveryStep: look at all ──> the others stand aside ──> one takes over
//! ```

use super::recovery::{LogEnd, RecoverStep, Remains, ReplicaRecovered};
use super::system::{SystemCommand, SystemQuery};
use margay_raft::Lineage;
use margay_types::{Ballot, ClusterId, GroupId, History, Index, OperationId, Stamp};
use serde::{Deserialize, Serialize};

/// One run of a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Run {
    /// The cluster that it is for.
    pub cluster: ClusterId,
    /// Its ballot. The default one only looks.
    pub ballot: Ballot,
}

impl Run {
    /// The run with this ballot in this cluster.
    #[must_use]
    pub const fn new(cluster: ClusterId, ballot: Ballot) -> Self {
        Self { cluster, ballot }
    }
}

/// Asks a node to obey no run with a lower ballot. The answer is the greatest ballot that the node has promised, and
/// comes when that is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPromise(pub Run);

/// Asks a node what its replica of a group has, or tells that replica what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryStep {
    /// The run that asks.
    pub run: Run,
    /// The group of the replica.
    pub group: GroupId,
    /// The stamp of the group, as the run has seen it. A look does not compare it.
    pub stamp: Stamp,
    /// What it is told.
    pub action: RecoveryAction,
}

impl RecoveryStep {
    /// Tells the replica of this group something.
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

/// What a replica is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RecoveryAction {
    /// A step that needs no ballot in older versions.
    Step(RecoverStep),
    /// It is deleted, if it is set aside.
    Drop,
    /// A step of a recovery that gives up kept entries, of which this is the first. It is taken although the group has
    /// a leader, unless the replica knows who still has that entry or its effect. Since protocol 8.
    StepWithout(Index, RecoverStep),
}

/// The answer to [`RecoveryStep`] and [`RecoveryRestart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RecoveryAnswer {
    /// What the node has of the group.
    Found(Box<Survivor>),
    /// An answer that older versions have, too.
    Step(ReplicaRecovered),
    /// The node has promised this greater ballot. Nothing was changed.
    Outvoted(Ballot),
    /// The node has another group by this number. Nothing was changed.
    OtherGroup,
    /// The node has a replica that is not set aside. Nothing was changed.
    InUse,
    /// The group has had as many recoveries as a history holds. Nothing was changed.
    HistoryFull,
    /// The entry that was to be given up is not known to be lost. Nothing was changed.
    NotLost,
}

/// What a node has of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survivor {
    /// What older versions tell, too.
    pub remains: Remains,
    /// The stamp of its group, if it is known.
    pub stamp: Option<Stamp>,
    /// The history that it belongs to, as far as it knows it.
    pub history: History,
    /// The last entry that is known to be committed.
    pub committed: LogEnd,
    /// The encoded [`Lineage`] of its log.
    pub lineage: Vec<u8>,
    /// The same up to the last committed entry.
    pub committed_lineage: Vec<u8>,
    /// It has the entry that made it a member, and so all that was committed before.
    pub is_filled: bool,
    /// It has accepted to continue the group alone, and that is not committed yet.
    pub is_taking_over: bool,
    /// Group 0 knows no such group.
    pub is_unknown: bool,
    /// It only keeps its data, and may be dropped.
    pub is_aside: bool,
}

impl Survivor {
    /// The reason in [`Remains`] of a member of a restored group that has no state yet. The form of the answer is
    /// released, so there is no field for it.
    pub const NO_FIRST_STATE: &str = "waits for `margay restore`";

    /// Does it wait for the state that its group begins with? Then it cannot lead.
    #[must_use]
    pub fn lacks_first_state(&self) -> bool {
        self.remains.reason.as_deref() == Some(Self::NO_FIRST_STATE)
    }

    /// Has the other replica committed an entry that this one lacks?
    #[must_use]
    pub fn lacks_committed_of(&self, other: &Self) -> bool {
        let lineage = |bytes: &[u8]| Lineage::decode(bytes).unwrap_or_default();
        let contradiction =
            lineage(&self.lineage).contradiction(&lineage(&other.committed_lineage));
        let last = self.remains.last;
        other.committed.index > last.index
            || other.committed.term > last.term
            || contradiction.is_some()
    }
}

impl From<Remains> for Survivor {
    /// With nothing but what older versions tell.
    fn from(remains: Remains) -> Self {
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

/// Gives up a group of which no replica is left: it starts again on this node, empty, in a new history. Safe to repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRestart(pub Run, pub GroupId);

/// Group 0 was recovered, and may have forgotten groups up to this one. New ones get greater numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsCountOn(pub ClusterId, pub GroupId);

impl SystemCommand for GroupsCountOn {
    const OPERATION: OperationId = OperationId::new(30);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// Asks for the greatest number that group 0 has given to a group, or must not give again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastGroup;

impl SystemQuery for LastGroup {
    const OPERATION: OperationId = OperationId::new(30);
    type Output = GroupId;
}
