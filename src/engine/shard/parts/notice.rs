//! The messages that a shard has for operators.
//!
//! A notice describes an event, and becomes a line in the node's text log. For some lasting problems, `margay health`
//! shows the same text. This file has the texts of many notices, and the queue in which they wait for the text log.
//!
//! Terms in the texts:
//!
//! * A *machine* is the state machine of a Raft group.
//! * *Group 0* is the group that stores the cluster's metadata.
//! * *Kept entries* are log entries that a machine keeps as part of its state.
//! * A *stamp* is a number that tells apart two different groups that have the same id.

use crate::codes::Code;
use crate::shard::stored::recovery::DamagedGroup;
use crate::storage::SegmentName;
use margay_machine::{StopReason, Stopped};
use margay_raft::{Replica, Standing};
use margay_types::{GroupId, Index, NodeId, OperationId, Stamp};
use margay_wire::admin::HealthReason;
use std::collections::BTreeSet;

/// The maximum number of notices that wait for the text log. Further notices are dropped. This bounds the queue if it
/// is never read.
const NOTICES_MAX: usize = 1_024;

/// How long `margay health` shows a transient problem, such as a query that panicked. The shard logs at most one
/// transient problem in that time.
const TRANSIENT_NS: u64 = 10_000_000_000;

/// A message for operators about an event on a shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The kind of event, as a stable code.
    pub code: Code,
    /// The affected group, if the event concerns a single group.
    pub group: Option<GroupId>,
    /// The details, for operators.
    pub text: String,
}

/// Returns a text that reports lost kept entries, and lists the indexes of the first few.
pub(crate) fn describe_lost(lost: &[Index]) -> String {
    const NAMED_MAX: usize = 8;
    let named: Vec<String> = lost.iter().take(NAMED_MAX).map(Index::to_string).collect();
    let more = if lost.len() > NAMED_MAX {
        " and more"
    } else {
        ""
    };
    let named = named.join(", ");
    format!("kept entries are damaged, and no member has sent them: {named}{more}")
}

impl Notice {
    /// Returns whether the event is a normal part of running a healthy cluster, such as a change of leader.
    pub fn is_routine(&self) -> bool {
        use Code::{
            ClusterFormed, LeaderAgain, LeaderChanged, LinesLeftOut, MembersChanged, NodeChanged,
        };
        use Code::{OperatorCommand, SoleVoterListens, VersionsRaised};
        let group_events = [LeaderChanged, LeaderAgain, MembersChanged, VersionsRaised];
        let others = [ClusterFormed, NodeChanged, OperatorCommand, LinesLeftOut];
        group_events.contains(&self.code)
            || others.contains(&self.code)
            || self.code == SoleVoterListens
    }

    /// Reports that a replica's state does not fit into memory.
    pub(crate) fn of_state_not_fitting(group: GroupId) -> Self {
        Self {
            code: Code::StateDoesNotFit,
            group: Some(group),
            text: "its state is left on disk until there is memory for it, or for a newer one"
                .to_owned(),
        }
    }

    /// Reports that a group is slowed down to save memory, until its checkpoint is written.
    pub(crate) fn of_throttling(group: GroupId) -> Self {
        Self {
            code: Code::LittleMemory,
            group: Some(group),
            text: "the group is slowed until its checkpoint is written, to save memory".to_owned(),
        }
    }

    /// Reports that this node has begun to slow its clients, so that the group's member on `node` can catch up.
    pub(crate) fn of_yielding(group: GroupId, node: NodeId) -> Self {
        Self {
            code: Code::MemberBehind,
            group: Some(group),
            text: format!(
                "clients are slowed until node {node} has caught up, because they use up the disk budget"
            ),
        }
    }

    /// Reports that a replica rebuilds (*repacks*) its state in memory, because the node's memory is fragmented.
    pub(crate) fn of_repacking(group: GroupId) -> Self {
        Self {
            code: Code::MemberBehind,
            group: Some(group),
            text: "it repacks its state, because the node's memory is full of holes".to_owned(),
        }
    }

    /// Reports that a replica has dropped its state in order to receive the leader's state.
    pub(crate) fn of_state_dropped(group: GroupId) -> Self {
        Self {
            code: Code::MemberBehind,
            group: Some(group),
            text: "it drops its state, and receives that of its leader".to_owned(),
        }
    }

    /// Reports that the machine of a group has stopped applying entries.
    pub(crate) fn of_stopped(group: GroupId, stopped: &Stopped) -> Self {
        let code = match stopped.reason {
            StopReason::Panicked
            | StopReason::Unfit
            | StopReason::SkipCameLate
            | StopReason::Unkept
            | StopReason::WentBack
            | StopReason::Unreadable => Code::StoppedMachine,
            StopReason::Refused => Code::UnfitBinary,
            StopReason::Diverged => Code::ReplicaDiverged,
        };
        let (group, text) = (Some(group), stopped.to_string());
        Self { code, group, text }
    }

    /// Reports that a machine still runs, although some of its kept entries are lost.
    pub(crate) fn of_lost_entries(group: GroupId, lost: &[Index]) -> Self {
        let text = format!(
            "{}; the machine still has their effect, so do not restart this node before it has released them",
            describe_lost(lost)
        );
        let (code, group) = (Code::KeptEntriesLost, Some(group));
        Self { code, group, text }
    }

    /// Reports that a machine took a long time to apply an entry.
    pub(crate) fn of_slow_machine(
        group: GroupId,
        machine: &str,
        entry: &str,
        took_ns: u64,
    ) -> Self {
        let took_ms = took_ns / 1_000_000;
        Self {
            code: Code::SlowMachine,
            group: Some(group),
            text: format!(
                "machine {machine} took {took_ms} ms to apply entry {entry}, and blocked its core"
            ),
        }
    }

    /// Reports that a query panicked. The machine keeps running.
    pub(crate) fn of_query_panic(machine: &str, query: OperationId, message: &str) -> Self {
        let text = format!("query {query} of machine {machine} panicked: {message}");
        Self {
            code: Code::QueryPanicked,
            group: None,
            text,
        }
    }

    /// Reports that the node listens on a different address than the cluster has for it.
    pub(crate) fn of_address_mismatch(text: String) -> Self {
        let (code, group) = (Code::OtherAddress, None);
        Self { code, group, text }
    }

    /// Reports that `node` has a different group with the same id. `own` is the stamp of the local group.
    pub(crate) fn of_stamp_mismatch(
        group: GroupId,
        own: Stamp,
        (node, stamp): (NodeId, Stamp),
    ) -> Self {
        Self {
            code: Code::OtherGroup,
            group: Some(group),
            text: format!(
                "node {node} has another group by this number: its stamp is {:x}, and here it is {:x}",
                stamp.number(),
                own.number(),
            ),
        }
    }

    /// Reports that a replica is kept on disk but not run, because group 0 knows no group with its id and stamp.
    pub(crate) fn of_unknown_replica(group: GroupId) -> Self {
        Self {
            code: Code::UnknownReplica,
            group: Some(group),
            text: "group 0 knows no such group; the replica is kept as it is".to_owned(),
        }
    }

    /// Reports that the history of group 0 has changed. This node once created groups because of an entry of group 0,
    /// but that index now holds a different entry.
    pub(crate) fn of_history_mismatch(text: String) -> Self {
        Self {
            code: Code::OtherHistory,
            group: Some(GroupId::SYSTEM),
            text,
        }
    }

    /// Reports that this replica cannot use a snapshot of its machine's state. `state` describes the snapshot, and says
    /// where it came from.
    pub(crate) fn of_unusable_state(group: GroupId, state: &str, reason: &str) -> Self {
        Self {
            code: Code::MemberBehind,
            group: Some(group),
            text: format!("{state} cannot be used: {reason}"),
        }
    }

    /// Reports why a replica no longer counts towards quorums. There are two cases:
    ///
    /// * The replica is *fenced*: it may have forgotten votes or entries, or it was removed from its group.
    /// * The replica is *split*: its log has diverged from another member's, or an operator has let the group continue
    ///   without it.
    ///
    /// Returns `None` if neither applies. `by` is the node that revealed the problem.
    pub(crate) fn of_fenced_or_split(
        group: GroupId,
        replica: &Replica,
        by: Option<NodeId>,
    ) -> Option<Self> {
        let code = match replica.standing() {
            Standing::Intact => return None,
            Standing::Fenced => Code::ReplicaForgot,
            Standing::Split => Code::GroupSplit,
        };
        let by = by.map_or_else(|| "another node".to_owned(), |node| format!("node {node}"));
        let last = replica.last_index();
        let evidence = replica.evidence();
        // The evidence is what another member remembers of this replica. `highest_term` is the highest term that it
        // recorded from this replica. Zero means that this replica was removed from the group, because members keep no
        // term for a removed replica.
        let was_removed = evidence.is_some_and(|it| it.promises.highest_term.number() == 0);
        if code == Code::ReplicaForgot && was_removed {
            let (code, group) = (Code::ReplicasLeft, Some(group));
            let text = format!("{by} says that the group goes on without this replica");
            return Some(Self { code, group, text });
        }
        let has_acknowledged = evidence.is_some_and(|it| it.promises.matched.index > Index::ZERO);
        let is_outdated = evidence.is_some_and(|it| replica.is_outdated_by(it.by));
        let text = match evidence.map(|it| it.promises.committed.index) {
            Some(_) if code == Code::GroupSplit && has_acknowledged => format!(
                "{by} forgot what it had acknowledged, and the group went on without entries {} to {last}, which may \
                 have been answered; this replica keeps them, and takes no part",
                replica.commit_index().next()
            ),
            Some(Index::ZERO) if code == Code::GroupSplit => {
                "an operator lets the group continue without this replica".to_owned()
            }
            // Without evidence, for example after a restart, the exact cause is not known.
            None if code == Code::GroupSplit => format!(
                "others have other committed entries, or the group continues without this replica; it keeps its log up \
                 to {last}"
            ),
            Some(_) if code == Code::GroupSplit && is_outdated => format!(
                "this replica has led alone from an old copy of its disk, and {by} has the group's log; it keeps its \
                 own up to {last}, and takes no part until `margay group replace` gives that up (if the others are no \
                 quorum: `margay recover plan`)"
            ),
            Some(entry) if code == Code::GroupSplit => format!(
                "entry {entry} is committed here and on {by}, and is not the same; this replica keeps its log up to \
                 {last}, and the group stops"
            ),
            Some(committed) if committed > last => format!(
                "{by} remembers entry {committed} from it, and its log ends at {last}; it does not vote until it has \
                 everything again"
            ),
            None => "the disk of this node may have gone back in time; the replica does not vote until it has \
                     everything again".to_owned(),
Some(_) => format!( "{by} remembers votes or entries from it that its disk did not have; it does not vote until it has \
                 everything again"
            ),
        };
        let group = Some(group);
        Some(Self { code, group, text })
    }

    /// Reports that a machine had stopped, and that its state was replaced with that of the other replicas.
    pub(crate) fn of_replaced_state(group: GroupId, stopped_at: Index) -> Self {
        Self {
            code: Code::StateReplaced,
            group: Some(group),
            text: format!(
                "its machine had stopped at entry {stopped_at}, and got the state of the others; find out why, then \
                 `margay group acknowledge {group}`"
            ),
        }
    }

    /// Reports that the entries from index `from` on were deleted, although they may have been committed.
    pub(crate) fn of_deleted_tail(group: GroupId, from: Index) -> Self {
        Self {
            code: Code::CommandsMayBeLost,
            group: Some(group),
            text: format!(
                "its entries from {from} on may have been answered, and are gone because a member forgot what it had \
                 acknowledged; check the last commands, then `margay group acknowledge {group}`"
            ),
        }
    }

    /// Reports that a replica is damaged, and takes no part in its group.
    pub(crate) fn of_damaged(damaged: &DamagedGroup) -> Self {
        Self {
            code: Code::DamagedReplica,
            group: Some(damaged.group),
            text: damaged.reason.clone(),
        }
    }

    /// Reports that a node of the cluster has started without a replica of group 0.
    pub(crate) fn of_lost_group_0() -> Self {
        Self {
            code: Code::LostReplica,
            group: Some(GroupId::SYSTEM),
            text: "this node has no replica of group 0, and may lack others: see `margay health`"
                .to_owned(),
        }
    }

    /// Reports a forced recovery, in which an operator lets a group continue with only this node's replica.
    pub(crate) fn of_forced_recovery(group: GroupId) -> Self {
        Self {
            code: Code::GroupRecovered,
            group: Some(group),
            text: "an operator lets the group continue with the log of this replica alone"
                .to_owned(),
        }
    }

    /// Reports that a segment (a file of the shard's log) contains damaged data.
    pub(crate) fn of_damaged_segment(segment: SegmentName) -> Self {
        Self {
            code: Code::DamageFound,
            group: None,
            text: format!(
                "segment {} of the log is damaged; what it held is written again, from memory",
                segment.number
            ),
        }
    }

    /// Reports that the file of a log segment was deleted while the segment was in use.
    pub(crate) fn of_missing_segment(segment: SegmentName) -> Self {
        Self {
            text: format!(
                "the file of segment {} of the log is gone; what it held is written again, from memory",
                segment.number
            ),
            ..Self::of_damaged_segment(segment)
        }
    }

    /// Reports that a damaged replica was repaired.
    pub(crate) fn of_repaired(group: GroupId) -> Self {
        Self {
            code: Code::DamagedReplica,
            group: Some(group),
            text: "repaired: other members had the entries that were missing".to_owned(),
        }
    }
}

/// The queue of notices that have not been written to the node's text log yet.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    queue: Vec<Notice>,
    /// The codes of the lasting problems that have been logged and have not ended.
    lasting: BTreeSet<u16>,
    /// The last transient problem that was logged, and the time at which it was logged.
    transient: Option<(Notice, u64)>,
}

impl Notices {
    pub(crate) fn take(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.queue)
    }

    /// Queues a notice, or drops it if the queue is full.
    pub(crate) fn push(&mut self, notice: Notice) {
        if self.queue.len() < NOTICES_MAX {
            self.queue.push(notice);
        }
    }

    /// Queues a notice about a problem that clients can trigger at any rate. Drops the notice if another such notice
    /// was queued within `TRANSIENT_NS`.
    pub(crate) fn push_transient(&mut self, notice: Notice, now_ns: u64) {
        if self.transient(now_ns).is_none() {
            self.transient = Some((notice.clone(), now_ns));
            self.push(notice);
        }
    }

    /// Returns the last transient problem, if it was logged within `TRANSIENT_NS`.
    pub(crate) fn transient(&self, now_ns: u64) -> Option<Notice> {
        let (notice, reported_ns) = self.transient.as_ref()?;
        (now_ns.saturating_sub(*reported_ns) < TRANSIENT_NS).then(|| notice.clone())
    }

    /// Queues notices for the lasting problems that are new. The caller finds such problems by polling, and passes all
    /// current ones in `reasons`. A problem is new if its code was absent from the previous call.
    pub(crate) fn push_lasting(&mut self, reasons: &[HealthReason]) {
        let codes = reasons.iter().map(|reason| reason.code).collect();
        let previous = std::mem::replace(&mut self.lasting, codes);
        for reason in reasons.iter().filter(|it| !previous.contains(&it.code)) {
            if let Some(code) = Code::from_number(reason.code) {
                let (group, text) = (reason.group, reason.text.clone());
                self.push(Notice { code, group, text });
            }
        }
    }
}
