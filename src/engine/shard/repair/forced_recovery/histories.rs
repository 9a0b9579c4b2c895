//! What a replica does when it meets another history of its group.
//!
//! ```text
//!   the peer's history is   the same       messages pass
//!                           a prefix       nothing passes; the peer learns of this one
//!                           a descendant   the replica stands aside. A new one takes its place, unless it has entries
//!                                          that the descendant lacks: then it stays until an operator drops it
//!                           a fork         nothing passes, and `health` names both
//! ```
//!
//! A replica has the number of its history from its creation or its own take-over on, and the list of recoveries in
//! its configuration. So a new replica, whose log is still short, can be told apart before it knows the list.

use super::survivors::survivor_of_damaged;
use super::take_over::stand_aside;
use crate::codes::Code;
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::repair::forced_recovery::Replicas;
use crate::shard::replica::{Groups, ShardContext};
use crate::shard::stored::NewReplica;
use margay_raft::{Lineage, Position, Standing};
use margay_types::{GroupId, History, Index, NodeId, Recovery, ReplicaNumber, Rules};
use margay_wire::admin::LogEnd;
use margay_wire::peer::HistoryWord;
use std::collections::{BTreeMap, BTreeSet};

/// What the replicas of a shard have learned about other histories of their groups.
#[derive(Debug, Default)]
pub(crate) struct OtherHistories {
    conflicts: BTreeMap<GroupId, HistoryConflict>,
    /// Under older rules: the node that was recovered beside the replica here, and until when that is believed.
    rivals: BTreeMap<GroupId, (NodeId, u64)>,
    /// Groups that have removed a replica here which contradicts them.
    removed: BTreeSet<GroupId>,
}

/// How long after its last invitation a rival is named. It repeats them several times a second.
const RIVAL_NS: u64 = 5_000_000_000;

/// A replica has met a history that is no prefix of its own.
#[derive(Debug)]
struct HistoryConflict {
    /// The node that has it.
    node: NodeId,
    history: History,
    /// The number of the own history then. The meeting is void when that changes.
    own_number: u32,
    outcome: ConflictOutcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConflictOutcome {
    /// The other one is a descendant, and has all that matters of this replica.
    Replaceable,
    /// The other one is a descendant that kept the log only up to this entry, or lacks one before it.
    SetAside(Index),
    Fork,
}

impl OtherHistories {
    /// The group has removed the replica here, which contradicts it.
    pub(crate) fn on_removed(&mut self, group: GroupId) {
        self.removed.insert(group);
    }

    /// The replica has ended.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.conflicts.remove(&group);
        self.rivals.remove(&group);
        self.removed.remove(&group);
    }

    /// A peer has the same group as this shard, and says to which history its replica belongs.
    pub(crate) fn compare<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        node: NodeId,
        remote: &HistoryWord,
    ) {
        let id = remote.group;
        let Some(own) = local_history(replicas.groups, replicas.context, replicas.repairs, id)
        else {
            return;
        };
        if own.number == remote.number {
            // An operator has dropped the fork there.
            let conflicts = &mut self.conflicts;
            conflicts.retain(|group, it| {
                (*group, it.node, it.outcome) != (id, node, ConflictOutcome::Fork)
            });
            return;
        }
        let Some(outcome) = own.classify(remote) else {
            return;
        };
        if outcome != ConflictOutcome::Fork {
            stand_aside(replicas, id, ReplicaNumber::default());
        } else if let Some(group) = replicas.groups.get_mut(&id) {
            // Its leader reports from now on, in case that an operator keeps this fork.
            group.on_members_changed(replicas.context);
        }
        let known = self.conflict_of(replicas.groups, id);
        // A descendant may replace the replica, whatever forks there are.
        if known.is_some_and(|known| {
            outcome == ConflictOutcome::Fork || known.history >= remote.history
        }) {
            return;
        }
        let conflict = HistoryConflict {
            node,
            history: remote.history.clone(),
            own_number: own.number,
            outcome,
        };
        if let Some(notice) = conflict.notice(id, &own) {
            replicas.context.notices.push(notice);
        }
        self.conflicts.insert(id, conflict);
    }

    fn conflict_of(&self, groups: &Groups, id: GroupId) -> Option<&HistoryConflict> {
        let conflict = self.conflicts.get(&id)?;
        let own = groups.get(&id).map(|group| group.history_number());
        own.is_none_or(|own| own == conflict.own_number)
            .then_some(conflict)
    }

    /// Does the replica here only keep entries that another history lacks?
    pub(crate) fn is_kept_for_its_entries<S: Environment>(
        &self,
        groups: &Groups,
        context: &ShardContext<S>,
        id: GroupId,
    ) -> bool {
        let conflict = self.conflict_of(groups, id);
        conflict.is_some_and(|it| it.outcome != ConflictOutcome::Replaceable)
            || self.rival_of(context, id).is_some()
            || self.removed.contains(&id)
    }

    fn rival_of<S: Environment>(&self, context: &ShardContext<S>, id: GroupId) -> Option<NodeId> {
        let (node, until_ns) = self.rivals.get(&id)?;
        (context.now_ns < *until_ns).then_some(*node)
    }

    /// Is this history a descendant that has all that matters of the replica here?
    pub(crate) fn is_covered_by(&self, groups: &Groups, id: GroupId, history: &History) -> bool {
        let conflict = self.conflict_of(groups, id);
        conflict
            .is_some_and(|it| it.outcome == ConflictOutcome::Replaceable && it.history == *history)
    }

    /// How the history of an invited replica stands to that of the replica here.
    pub(crate) fn succession_of<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        repairs: &Repairs,
        inviter: NodeId,
        invited: &NewReplica,
    ) -> Succession {
        let (id, number) = (invited.group(), invited.created().recovery_number);
        if History::number_of(number) == 0 && self.note_rival(groups, context, inviter, id, number)
        {
            return Succession::Barred;
        }
        let own = local_history(groups, context, repairs, id).map(|own| own.number);
        if own.is_none_or(|own| own == History::number_of(number)) {
            if !is_split_and_abandoned(groups, context, id, number) {
                return Succession::Same;
            }
            self.removed.insert(id);
            return Succession::Barred;
        }
        let conflict = self.conflict_of(groups, id);
        match conflict.filter(|it| it.history.number() == number) {
            Some(conflict) if conflict.outcome == ConflictOutcome::Replaceable => {
                let here = groups.get(&id).map(|it| it.replica.number());
                match here == Some(invited.created().replica) {
                    true => Succession::SameReplicaNumber,
                    false => Succession::Descendant,
                }
            }
            Some(_) => Succession::Barred,
            None => Succession::Unknown,
        }
    }

    /// Under older rules there are only counts. Returns whether a node with this count was recovered beside the replica
    /// here. Then neither may end the other.
    fn note_rival<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        node: NodeId,
        id: GroupId,
        count: u32,
    ) -> bool {
        let Some(group) = groups.get(&id).filter(|it| it.history_number() == 0) else {
            return false;
        };
        let (replica, own) = (&group.replica, group.recovery_number());
        if own < count.max(1) || replica.standing() == Standing::Split {
            return false;
        }
        let is_member = replica
            .configuration()
            .voters
            .iter()
            .any(|it| it.node == node);
        let is_outsider = !is_member && group.routing().leader_node() != Some(node);
        if is_outsider && replica.configuration().is_voter(replica.number()) {
            let rival = (node, context.now_ns + RIVAL_NS);
            if self.rivals.insert(id, rival).is_none() {
                context.notices.push(rival_notice(id, node));
            }
            return true;
        }
        own > count
    }

    /// The replicas that are kept beside another history, for `health`.
    pub(crate) fn problems<S: Environment>(
        &self,
        groups: &Groups,
        context: &ShardContext<S>,
        repairs: &Repairs,
    ) -> impl Iterator<Item = Notice> {
        let conflicting = self.conflicts.keys().filter_map(|id| {
            self.conflict_of(groups, *id)?
                .notice(*id, &local_history(groups, context, repairs, *id)?)
        });
        let rivals = self.rivals.keys();
        let rivals = rivals.filter_map(|id| Some(rival_notice(*id, self.rival_of(context, *id)?)));
        let removed = self.removed.iter().map(|id| Notice {
            code: Code::EntriesSetAside,
            group: Some(*id),
            text: "the group has removed this replica, which has entries that it may lack"
                .to_owned(),
        });
        conflicting.chain(rivals).chain(removed)
    }

    /// What is known of other histories is about replicas that are here.
    pub(crate) fn check_invariants(
        &self,
        groups: &Groups,
        repairs: &Repairs,
        is_invited: impl Fn(GroupId) -> bool,
    ) {
        for (id, conflict) in &self.conflicts {
            assert!(
                groups.contains_key(id) || repairs.is_damaged(*id) || is_invited(*id),
                "group {id} has met another history, and has no replica here"
            );
            let since = conflict.history.recoveries_since(conflict.own_number);
            assert!(
                since.is_none() == (conflict.outcome == ConflictOutcome::Fork),
                "group {id} takes a descendant for a fork, or a fork for a descendant: {conflict:?}"
            );
        }
    }
}

/// What is compared of a replica, whether it is intact or damaged.
struct LocalHistory {
    number: u32,
    history: History,
    lineage: Lineage,
    last: LogEnd,
}

impl LocalHistory {
    /// What follows from the word of a peer with another history. `None` if that is a prefix, or not known yet.
    fn classify(&self, remote: &HistoryWord) -> Option<ConflictOutcome> {
        let Some(since) = remote.history.recoveries_since(self.number) else {
            let is_prefix = self.history.recoveries_since(remote.number).is_some();
            let are_known =
                self.history.number() == self.number && remote.history.number() == remote.number;
            return (are_known && !is_prefix).then_some(ConflictOutcome::Fork);
        };
        let end_of = |it: &Recovery| LogEnd {
            term: it.term,
            index: it.kept,
        };
        let kept = since.iter().map(end_of).min_by_key(|it| it.index)?;
        // An entry that is not known to be committed may have been, with the nodes that are lost.
        let winner = Lineage::decode(&remote.lineage).unwrap_or_default();
        let is_lacking = self.last.index > kept.index
            || self.last.term > kept.term
            || winner.contradiction(&self.lineage).is_some();
        Some(match is_lacking {
            true => ConflictOutcome::SetAside(kept.index),
            false => ConflictOutcome::Replaceable,
        })
    }
}

fn local_history<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    repairs: &Repairs,
    id: GroupId,
) -> Option<LocalHistory> {
    if let Some(group) = groups.get(&id) {
        return Some(LocalHistory {
            number: group.history_number(),
            history: group.history().clone(),
            lineage: group.replica.lineage(),
            last: group.entry_at(group.replica.last_index()),
        });
    }
    let damaged = survivor_of_damaged(context, repairs, id)?;
    // Entries behind a gap can still be read, and so can those of a replica that lacks its state.
    let Position { term, index } = repairs.find(id)?.logged.last;
    Some(LocalHistory {
        number: damaged.history.number(),
        history: damaged.history,
        lineage: Lineage::default(),
        last: LogEnd { term, index }.max(damaged.committed),
    })
}

/// Does the replica here contradict its group, which goes on without it? Nobody has asked to give up its entries
/// then. One that an operator has replaced still hears its leader.
fn is_split_and_abandoned<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    id: GroupId,
    recovery_number: u32,
) -> bool {
    let is_abandoned = groups.get(&id).is_some_and(|group| {
        group.replica.standing() == Standing::Split
            && group.replica.leader().is_none()
            && group.recovery_number() == recovery_number
    });
    is_abandoned && context.format.knows(Rules::MEMBERS)
}

/// Whether an invited replica may end the one that a node has, as far as their histories say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Succession {
    /// Both belong to one history, so their numbers decide.
    Same,
    /// It may. The numbers of two histories say nothing.
    Descendant,
    /// It may, but it has the same number. Results of cold work find their replica by its number, so the one here must
    /// end first. The leader invites again.
    SameReplicaNumber,
    /// The inviter must be asked for its history, and invites again.
    Unknown,
    /// It may not.
    Barred,
}

fn rival_notice(group: GroupId, node: NodeId) -> Notice {
    Notice {
        code: Code::GroupForked,
        group: Some(group),
        text: format!("the group was recovered twice: node {node} leads another history of it"),
    }
}

impl HistoryConflict {
    fn notice(&self, group: GroupId, own: &LocalHistory) -> Option<Notice> {
        let Self { node, history, .. } = self;
        let (code, text) = match self.outcome {
            ConflictOutcome::Replaceable => return None,
            ConflictOutcome::SetAside(kept) => (
                Code::EntriesSetAside,
                format!(
                    "the group was recovered with a log up to entry {kept}, which lacks entries of this replica; it \
                     keeps its log up to {}",
                    own.last.index
                ),
            ),
            ConflictOutcome::Fork => (
                Code::GroupForked,
                format!(
                    "the group was recovered twice: node {node} has the history [{history}], and this one has [{}]",
                    own.history
                ),
            ),
        };
        let group = Some(group);
        Some(Notice { code, group, text })
    }
}
