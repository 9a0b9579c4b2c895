//! What happens to groups. The same thing in many groups is one line.
//!
//! Every replica tells who leads, because a leader that dies cannot. Members and versions are told by the leader alone,
//! when it applies an entry that its log did not have at its start. So neither a restart nor a replica that catches up
//! tells them again.

use crate::codes::Code;
use crate::limits::JOURNAL_SUMMARIES_MAX;
use crate::shard::parts::Environment;
use crate::shard::replica::journal::wording::listed;
use crate::shard::replica::journal::{FlushMode, Journal};
use crate::shard::replica::{Group, Groups, ShardContext};
use margay_raft::{Configuration, Member, Replica};
use margay_types::{GroupId, Index, NodeId, Term};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

const SECOND_NS: u64 = 1_000_000_000;
/// After a line about groups, what happens next is gathered for this long.
const GATHERING_NS: u64 = SECOND_NS;
/// A group that has no leader for this long gets a line.
const LEADERLESS_NS: u64 = 3 * SECOND_NS;

/// What the journal knows of one replica.
#[derive(Debug)]
pub(crate) struct GroupJournal {
    /// The last leader that was told.
    leader: Option<(NodeId, Term)>,
    /// Entries up to this one are old history.
    last_at_start: Index,
}

impl GroupJournal {
    pub(crate) fn new(replica: &Replica) -> Self {
        Self {
            leader: None,
            last_at_start: replica.last_index(),
        }
    }
}

/// One thing that has happened to some groups.
#[derive(Debug)]
struct Summary {
    code: Code,
    text: String,
    /// Each with the term in which it happened.
    groups: BTreeMap<GroupId, Term>,
}

/// What has happened since the last lines, in the order in which it began.
#[derive(Debug, Default)]
pub(super) struct Summaries {
    open: Vec<Summary>,
    due_ns: u64,
}

/// The groups whose replicas here know no leader.
#[derive(Debug, Default)]
pub(super) struct LeaderlessGroups {
    since_ns: BTreeMap<GroupId, u64>,
    /// Those that have not had their line.
    unreported: BTreeSet<GroupId>,
}

impl Journal {
    fn add(&mut self, code: Code, text: String, group: &Group) {
        let (id, term, open) = (group.id(), group.replica.term(), &mut self.summaries.open);
        // What happens to one group stays in its order.
        let last_position = open.iter().rposition(|it| it.groups.contains_key(&id));
        let mut later = open.iter_mut().skip(last_position.map_or(0, |it| it + 1));
        if let Some(summary) = later.find(|it| it.code == code && it.text == text) {
            summary.groups.insert(id, term);
        } else if open.len() < JOURNAL_SUMMARIES_MAX {
            let groups = BTreeMap::from([(id, term)]);
            open.push(Summary { code, text, groups });
        } else {
            self.lines.leave_out(code);
        }
    }
}

impl Group {
    /// The role, the term or the known leader may have changed.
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
        let since_ns = leaderless.since_ns.remove(&id);
        if let Some(since_ns) = since_ns.filter(|_| !leaderless.unreported.remove(&id)) {
            let seconds = (context.now_ns - since_ns) / SECOND_NS;
            journal.add(
                Code::LeaderAgain,
                format!("a leader again, after {seconds} s without"),
                self,
            );
        }
        // A new replica hears its leader before it knows the members.
        let Some(node) = self.routing().leader_node() else {
            return;
        };
        let now = (node, self.replica.term());
        let text = match self.journal.leader.replace(now) {
            Some(before) if before == now => return,
            Some((before, _)) if before == node => format!("node {node} is elected again"),
            Some((before, _)) => format!("node {node} leads now, after node {before}"),
            None => format!("node {node} leads"),
        };
        journal.add(Code::LeaderChanged, text, self);
    }

    /// The entry at `index` has other members, and is being applied.
    pub(crate) fn note_members<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        index: Index,
        now: &Configuration,
    ) {
        let before = &self.machine.applied_configuration.1;
        let is_same =
            !before.is_joint() && before.voters == now.voters && before.learners == now.learners;
        if !self.must_journal(index) || now.is_joint() || is_same {
            return;
        }
        let nodes = |members: &[Member]| {
            let mut nodes: Vec<NodeId> = members.iter().map(|it| it.node).collect();
            nodes.sort_unstable();
            listed("node", nodes.into_iter())
        };
        let mut text = format!("the members change: voters on {}", nodes(&now.voters));
        if !now.learners.is_empty() {
            text += &format!(", without a vote on {}", nodes(&now.learners));
        }
        context.journal.add(Code::MembersChanged, text, self);
    }

    /// The entry at `index` has put settings in force. New options have the line of the operator who asked for them.
    pub(crate) fn note_versions<S: Environment>(
        &self,
        context: &mut ShardContext<S>,
        index: Index,
    ) {
        if self.must_journal(index) && self.machine.host.was_raised_at(index) {
            let (rules, (machine, version)) =
                (self.machine.host.rules(), self.machine.host.machine());
            let text =
                format!("rules {rules} and version {version} of machine {machine} are in force");
            context.journal.add(Code::VersionsRaised, text, self);
        }
    }

    fn must_journal(&self, index: Index) -> bool {
        self.is_leading() && index > self.journal.last_at_start
    }
}

/// Finds the groups that have been without a leader for a while, and forgets those that are gone.
pub(super) fn check_leaderless<S: Environment>(groups: &Groups, context: &mut ShardContext<S>) {
    let (journal, now_ns) = (&mut context.journal, context.now_ns);
    let LeaderlessGroups {
        since_ns,
        unreported,
    } = &mut journal.leaderless;
    let here = |id: &GroupId| groups.get(id).filter(|it| !it.is_set_aside());
    since_ns.retain(|id, _| {
        here(id).is_some_and(|it| it.replica.leader().is_none() && !it.awaits_backup())
    });
    let is_over = |id: &GroupId| {
        since_ns
            .get(id)
            .is_none_or(|it| now_ns - it >= LEADERLESS_NS)
    };
    let over = unreported.extract_if(.., is_over);
    let over: Vec<GroupId> = over.filter(|id| since_ns.contains_key(id)).collect();
    for group in over.iter().filter_map(here) {
        let text = format!(
            "this node has known no leader for {} s",
            LEADERLESS_NS / SECOND_NS
        );
        journal.add(Code::LeaderMissing, text, group);
    }
}

pub(super) fn write_summaries<S: Environment>(context: &mut ShardContext<S>, mode: FlushMode) {
    let Journal {
        summaries, lines, ..
    } = &mut context.journal;
    if summaries.open.is_empty()
        || (context.now_ns < summaries.due_ns && mode == FlushMode::Periodic)
    {
        return;
    }
    summaries.due_ns = context.now_ns + GATHERING_NS;
    for Summary { code, text, groups } in summaries.open.drain(..) {
        let named = listed("group", groups.keys());
        let only = groups.first_key_value().filter(|_| groups.len() == 1);
        let term = only
            .map(|(_, term)| format!(" (term {term})"))
            .unwrap_or_default();
        let text = format!("{named}: {text}{term}");
        lines.write(code, only.map(|(id, _)| *id), &text, &mut context.notices);
    }
}
