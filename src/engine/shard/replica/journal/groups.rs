//! Writes lines to the node's text log about changes in Raft groups: their leaders, members and versions.
//!
//! One failure can affect thousands of groups. So lines are written in batches, one second apart, and the same change
//! in many groups becomes one line.
//!
//! Every replica reports changes of leader, because a crashed leader cannot report that it is gone. Only the leader
//! reports changes of members and versions, so that a follower that catches up does not repeat them. The leader skips
//! the entries that its Raft log already had at startup, so that a restart does not repeat them either.

use crate::codes::Code;
use crate::limits::JOURNAL_SUMMARIES_MAX;
use crate::shard::parts::Environment;
use crate::shard::replica::journal::wording::format_list;
use crate::shard::replica::journal::{FlushMode, Journal};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_raft::{Configuration, Member, Replica};
use margay_types::{GroupId, Index, NodeId, Term};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

const SECOND_NS: u64 = 1_000_000_000;
/// The minimum time between two batches of lines, except at shutdown.
const BATCH_INTERVAL_NS: u64 = SECOND_NS;
/// How long a replica must be without a known leader before its group is reported as leaderless.
const LEADERLESS_NS: u64 = 3 * SECOND_NS;

/// The state that decides which changes of one replica are reported.
#[derive(Debug)]
pub(crate) struct GroupJournal {
    /// The node and term of the last leader that was reported.
    leader: Option<(NodeId, Term)>,
    /// The last index of the Raft log when the replica started. Entries up to this index are not reported.
    last_index_at_start: Index,
}

impl GroupJournal {
    pub(crate) fn new(replica: &Replica) -> Self {
        Self {
            leader: None,
            last_index_at_start: replica.last_index(),
        }
    }
}

/// One change that has happened in one or more groups. It becomes one line.
#[derive(Debug)]
struct Summary {
    code: Code,
    text: String,
    /// The affected groups, each with its term at the time of the change.
    groups: BTreeMap<GroupId, Term>,
}

/// The changes whose lines have not been written yet, in the order of their first occurrence.
#[derive(Debug, Default)]
pub(super) struct Summaries {
    pending: Vec<Summary>,
    /// The earliest time at which the next batch of lines may be written.
    due_ns: u64,
}

/// The groups whose replicas on this shard know no leader, and since when.
#[derive(Debug, Default)]
pub(super) struct LeaderlessGroups {
    since_ns: BTreeMap<GroupId, u64>,
    /// The leaderless groups that have not been reported yet.
    unreported: BTreeSet<GroupId>,
}

impl Journal {
    /// Queues a change of `group` for the next batch of lines. Merges it with the same change in other groups if
    /// possible. A change that cannot be merged is dropped if the queue is full.
    fn add(&mut self, code: Code, text: String, group: &Group) {
        let (id, term, pending) = (
            group.id(),
            group.replica.term(),
            &mut self.summaries.pending,
        );
        // Keep the lines about each group in order: merge only into a summary that comes after the last summary that
        // mentions this group.
        let last_position = pending.iter().rposition(|it| it.groups.contains_key(&id));
        let mut later = pending
            .iter_mut()
            .skip(last_position.map_or(0, |it| it + 1));
        if let Some(summary) = later.find(|it| it.code == code && it.text == text) {
            summary.groups.insert(id, term);
        } else if pending.len() < JOURNAL_SUMMARIES_MAX {
            let groups = BTreeMap::from([(id, term)]);
            pending.push(Summary { code, text, groups });
        } else {
            self.lines.count_dropped(code);
        }
    }
}

impl Group {
    /// Reports a new leader, or records the time at which the replica lost its leader. Called when the role, the term
    /// or the known leader may have changed.
    #[cold]
    pub(crate) fn note_leader<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let (id, journal) = (self.id(), &mut context.journal);
        let leaderless = &mut journal.leaderless;
        if self.replica.leader().is_none() {
            if let Entry::Vacant(slot) = leaderless.since_ns.entry(id) {
                slot.insert(context.now_ns);
                leaderless.unreported.insert(id);
            }
            return;
        }
        // Report the end of a time without a leader only if its start was reported.
        let since_ns = leaderless.since_ns.remove(&id);
        if let Some(since_ns) = since_ns.filter(|_| !leaderless.unreported.remove(&id)) {
            let seconds = (context.now_ns - since_ns) / SECOND_NS;
            journal.add(
                Code::LeaderAgain,
                format!("a leader again, after {seconds} s without"),
                self,
            );
        }
        // A new replica can hear from its leader before it knows the members. It then cannot tell which node the leader
        // is on.
        let Some(node) = self.routing().leader_node() else {
            return;
        };
        let current = (node, self.replica.term());
        let text = match self.journal.leader.replace(current) {
            Some(before) if before == current => return,
            Some((before, _)) if before == node => format!("node {node} is elected again"),
            Some((before, _)) => format!("node {node} leads now, after node {before}"),
            None => format!("node {node} leads"),
        };
        journal.add(Code::LeaderChanged, text, self);
    }

    /// Called when the configuration entry at `index` is applied. The leader reports the new members, unless they are
    /// unchanged or the configuration is joint. Entries that were in the log at startup are not reported.
    pub(crate) fn note_members<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        index: Index,
        current: &Configuration,
    ) {
        let before = &self.machine.applied_configuration.1;
        let is_same = !before.is_joint()
            && before.voters == current.voters
            && before.learners == current.learners;
        if !self.must_report(index) || current.is_joint() || is_same {
            return;
        }
        let nodes = |members: &[Member]| {
            let mut nodes: Vec<NodeId> = members.iter().map(|it| it.node).collect();
            nodes.sort_unstable();
            format_list("node", nodes.into_iter())
        };
        let mut text = format!("the members change: voters on {}", nodes(&current.voters));
        if !current.learners.is_empty() {
            text += &format!(", without a vote on {}", nodes(&current.learners));
        }
        context.journal.add(Code::MembersChanged, text, self);
    }

    /// Called when the entry at `index`, which changes the group's settings, is applied. The leader reports a raised
    /// version of the state machine, or of Margay's own behaviour (the *rules*). Entries that were in the log at
    /// startup are not reported. Nor is an entry that only changes options, because the operator's command has its own
    /// line.
    pub(crate) fn note_versions<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        index: Index,
    ) {
        if self.must_report(index) && self.machine.host.was_raised_at(index) {
            let (rules, (machine, version)) =
                (self.machine.host.rules(), self.machine.host.machine());
            let text =
                format!("rules {rules} and version {version} of machine {machine} are in force");
            context.journal.add(Code::VersionsRaised, text, self);
        }
    }

    /// Returns whether this replica is the one that must report the entry at `index`.
    fn must_report(&self, index: Index) -> bool {
        self.is_leading() && index > self.journal.last_index_at_start
    }
}

/// Reports the groups that have had no leader for `LEADERLESS_NS`. Stops tracking a group if it has a leader again, is
/// gone from this shard, is set aside (quarantined), or is waiting to be restored from a backup.
pub(super) fn check_leaderless<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let (journal, now_ns) = (&mut context.journal, context.now_ns);
    let LeaderlessGroups {
        since_ns,
        unreported,
    } = &mut journal.leaderless;
    let active_group = |id: &GroupId| groups.get(id).filter(|it| !it.is_set_aside());
    since_ns.retain(|id, _| {
        active_group(id).is_some_and(|it| it.replica.leader().is_none() && !it.awaits_backup())
    });
    let is_due_or_untracked = |id: &GroupId| {
        since_ns
            .get(id)
            .is_none_or(|it| now_ns - it >= LEADERLESS_NS)
    };
    let overdue = unreported.extract_if(.., is_due_or_untracked);
    let overdue: Vec<GroupId> = overdue.filter(|id| since_ns.contains_key(id)).collect();
    for group in overdue.iter().filter_map(active_group) {
        let text = format!(
            "this node has known no leader for {} s",
            LEADERLESS_NS / SECOND_NS
        );
        journal.add(Code::LeaderMissing, text, group);
    }
}

/// Writes one line for each summary, if the next batch is due or `mode` is `Final`.
pub(super) fn write_summaries<S: Environment>(context: &mut ShardContext<S>, mode: FlushMode) {
    let Journal {
        summaries, lines, ..
    } = &mut context.journal;
    if summaries.pending.is_empty()
        || (context.now_ns < summaries.due_ns && mode == FlushMode::Periodic)
    {
        return;
    }
    summaries.due_ns = context.now_ns + BATCH_INTERVAL_NS;
    for Summary { code, text, groups } in summaries.pending.drain(..) {
        let group_list = format_list("group", groups.keys());
        let sole_group = groups.first_key_value().filter(|_| groups.len() == 1);
        let term = sole_group
            .map(|(_, term)| format!(" (term {term})"))
            .unwrap_or_default();
        let text = format!("{group_list}: {text}{term}");
        lines.write(
            code,
            sole_group.map(|(id, _)| *id),
            &text,
            &mut context.notices,
        );
    }
}
