//! A recovery that is decided once: each run has a ballot, and nodes obey only the greatest that they have promised.
//!
//! ```text
//!   RecoveryPromise to all nodes ──> RecoveryStep: look at all ──> the others stand aside ──> one takes over
//! ```

use super::recovery::{LogEnd, RecoverStep, Remains, ReplicaRecovered};
use super::system::SystemCommand;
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
    /// The terms of its log.
    pub terms: Terms,
    /// It has the entry that made it a member, and so all that was committed before.
    pub is_filled: bool,
    /// It has accepted to continue the group alone, and that is not committed yet.
    pub is_taking_over: bool,
    /// Group 0 knows no such group.
    pub is_unknown: bool,
    /// It only keeps its data, and may be dropped.
    pub is_aside: bool,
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
            terms: Terms::default(),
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

/// The first known entry of each term of a log, oldest first. The oldest terms may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms(Vec<LogEnd>);

impl FromIterator<LogEnd> for Terms {
    fn from_iter<T: IntoIterator<Item = LogEnd>>(firsts: T) -> Self {
        Self(firsts.into_iter().collect())
    }
}

impl Terms {
    /// Does a log with these terms, which ends at `last`, lack this entry, as far as can be known?
    #[must_use]
    pub fn lack(&self, last: LogEnd, entry: LogEnd) -> bool {
        let run = self.0.iter().rfind(|first| first.index <= entry.index);
        entry.index > Index::ZERO
            && (entry.index > last.index
                || entry.term > last.term
                || run.is_some_and(|run| run.term != entry.term))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Term;

    #[test]
    fn a_log_lacks_what_is_behind_its_end_or_has_another_term() {
        let at = |term, index| LogEnd {
            term: Term::new(term),
            index: Index::new(index),
        };
        let terms: Terms = [at(2, 5), at(4, 8)].into_iter().collect();
        for (entry, lacks) in [
            (at(0, 0), false),
            (at(1, 3), false),
            (at(5, 3), true),
            (at(2, 7), false),
            (at(3, 7), true),
            (at(2, 8), true),
            (at(4, 9), false),
            (at(4, 10), true),
        ] {
            assert_eq!(terms.lack(at(4, 9), entry), lacks, "{entry:?}");
        }
    }
}
