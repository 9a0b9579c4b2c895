//! Decides what a replica does when another replica of its group has a different *history*.
//!
//! In a forced recovery, an operator lets a group continue without its quorum, which can lose committed entries. A
//! group's history is the list of its forced recoveries. Replicas with different histories may have conflicting logs,
//! so they must not exchange Raft messages. A history that extends another one is its *descendant*, and wins over it:
//!
//! ```text
//!   the peer's history is      consequence
//!   the same                   Raft messages are exchanged
//!   a prefix of the local one  no messages; the peer learns of the newer history
//!   a descendant               this replica stands aside (stops voting), and a new replica replaces it. If it
//!                              has entries that the descendant lacks, it stays until an operator drops it
//!   none of these (a fork)     no messages; `margay health` names both histories
//! ```
//!
//! The list of recoveries is part of the Raft configuration, so a new replica gets it only with the log. To bridge that
//! time, each history is also identified by a number, which a replica gets when it is created.
//!
//! A leader adds a replica by sending an *invitation* to a node. If that node already has a replica of the group, this
//! file decides whether the invited replica may replace it.
//!
//! Older cluster versions record no history, only a count of the group's recoveries. Under those versions, a *rival* is
//! a node on which the group was recovered independently of the local replica.

use super::survivors::survivor_of_damaged;
use super::take_over::stand_aside;
use crate::codes::Code;
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::repair::forced_recovery::Replicas;
use crate::shard::replica::{Groups, ShardContext};
use crate::shard::stored::NewReplica;
use margay_raft::{Lineage, Position, Standing};
use margay_types::{GroupId, History, Index, NodeId, Recovery, ReplicaNumber};
use margay_wire::admin::LogEnd;
use margay_wire::peer::HistoryMessage;
use std::collections::{BTreeMap, BTreeSet};

/// The conflicts between the replicas of a shard and other histories of their groups.
#[derive(Debug, Default)]
pub(crate) struct OtherHistories {
    conflicts: BTreeMap<GroupId, HistoryConflict>,
    /// For each group with a rival: the rival node, and the time at which this record expires.
    rivals: BTreeMap<GroupId, (NodeId, u64)>,
    /// The groups that have removed the local replica while its log contradicted the group's log. Such a replica stays
    /// on disk, because it may have entries that the group lacks.
    removed: BTreeSet<GroupId>,
}

/// How long a rival is remembered after its last invitation. A rival repeats its invitations, with pauses of
/// `INVITATION_PAUSE_NS`.
const RIVAL_TTL_NS: u64 = 5_000_000_000;

/// A history of another replica that is not a prefix of the local history.
#[derive(Debug)]
struct HistoryConflict {
    /// The node that reported the history.
    node: NodeId,
    history: History,
    /// The number of the local history when the conflict was found. The conflict no longer applies once that number
    /// changes.
    own_number: u32,
    outcome: ConflictOutcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConflictOutcome {
    /// The other history is a descendant, and has kept all entries of the local replica. The replica may be replaced.
    Replaceable,
    /// The other history is a descendant that lacks entries of the local replica. Its recovery kept the log up to this
    /// index. The local log is either longer than that, or has different entries.
    LacksEntries(Index),
    /// Neither history is a prefix of the other.
    Fork,
}

impl OtherHistories {
    /// Records that the group has removed the local replica, whose log contradicts the group's.
    pub(crate) fn on_removed(&mut self, group: GroupId) {
        self.removed.insert(group);
    }

    /// Forgets the conflicts of a group. Called when its local replica is deleted, and when a replica of it starts.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.conflicts.remove(&group);
        self.rivals.remove(&group);
        self.removed.remove(&group);
    }

    /// Compares the history that `node` reports for a group with that of the local replica, and records any conflict.
    /// If the reported history is a descendant, the local replica stands aside. `remote` is the node's report.
    pub(crate) fn compare<S: Environment>(
        &mut self,
        replicas: &mut Replicas<'_, S>,
        node: NodeId,
        remote: &HistoryMessage,
    ) {
        let id = remote.group;
        let Some(own) = local_history(replicas.groups, replicas.context, replicas.repairs, id)
        else {
            return;
        };
        if own.number == remote.number {
            // The histories are equal. So if that node reported a fork earlier, the fork no longer exists.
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
            // An operator may choose this side of the fork. In preparation, make the leader report the group's members
            // to the cluster's metadata group.
            group.on_members_changed(replicas.context);
        }
        let known = self.conflict_of(replicas.groups, id);
        // A known conflict is overwritten only by a descendant that is newer than the known history. A fork never
        // overwrites one, because a descendant may replace the replica regardless of any forks.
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

    /// Returns the recorded conflict of a group, unless the local history has changed since it was recorded.
    fn conflict_of(&self, groups: &Groups, id: GroupId) -> Option<&HistoryConflict> {
        let conflict = self.conflicts.get(&id)?;
        let own = groups.get(&id).map(|group| group.history_number());
        own.is_none_or(|own| own == conflict.own_number)
            .then_some(conflict)
    }

    /// Returns whether the local replica is retained because it may have entries that another history of its group
    /// lacks.
    pub(crate) fn is_retained_after_conflict<S: Environment>(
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

    /// Returns whether `history` is a known descendant that has kept all entries of the local replica.
    pub(crate) fn is_covered_by(&self, groups: &Groups, id: GroupId, history: &History) -> bool {
        let conflict = self.conflict_of(groups, id);
        conflict
            .is_some_and(|it| it.outcome == ConflictOutcome::Replaceable && it.history == *history)
    }

    /// Decides from the histories whether the replica `invited` may replace the local replica. `inviter` is the node
    /// whose leader has sent the invitation.
    ///
    /// If the invitation reveals a rival, or that the group has removed the local replica, records that fact.
    pub(crate) fn check_invitation<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        repairs: &Repairs,
        inviter: NodeId,
        invited: &NewReplica,
    ) -> Succession {
        let (id, number) = (invited.group(), invited.created().recovery_number);
        if History::number_of(number) == 0
            && self.refuses_legacy_invitation(groups, context, inviter, id, number)
        {
            return Succession::Forbidden;
        }
        let own = local_history(groups, context, repairs, id).map(|own| own.number);
        if own.is_none_or(|own| own == History::number_of(number)) {
            if !is_split_and_abandoned(groups, id, number) {
                return Succession::SameHistory;
            }
            self.removed.insert(id);
            return Succession::Forbidden;
        }
        let conflict = self.conflict_of(groups, id);
        match conflict.filter(|it| it.history.number() == number) {
            Some(conflict) if conflict.outcome == ConflictOutcome::Replaceable => {
                let local_number = groups.get(&id).map(|it| it.replica.number());
                match local_number == Some(invited.created().replica) {
                    true => Succession::SameReplicaNumber,
                    false => Succession::Descendant,
                }
            }
            Some(_) => Succession::Forbidden,
            None => Succession::Unknown,
        }
    }

    /// Returns whether an invitation from `node` must be refused under an older cluster version. `count` is the number
    /// of recoveries that the group has had on that node.
    ///
    /// There are two reasons to refuse:
    ///
    /// * The node is a rival, and is then recorded as one. Neither side may delete the other's replica.
    /// * The node has had fewer recoveries than the local replica.
    ///
    /// Both apply only if the local replica is running, is not `Standing::Split`, and has had at least one recovery and
    /// no fewer than the node.
    fn refuses_legacy_invitation<S: Environment>(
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
            let rival = (node, context.now_ns + RIVAL_TTL_NS);
            if self.rivals.insert(id, rival).is_none() {
                context.notices.push(rival_notice(id, node));
            }
            return true;
        }
        own > count
    }

    /// Returns a notice for `margay health` for each replica that is retained despite a conflict.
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

    /// Asserts that each conflict concerns a replica that exists here or is invited, and that forks and descendants are
    /// classified correctly.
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

/// The facts about the local replica, intact or damaged, that are compared with another history.
struct LocalHistory {
    number: u32,
    history: History,
    /// The terms of the entries in the replica's log.
    lineage: Lineage,
    last: LogEnd,
}

impl LocalHistory {
    /// Classifies a peer's history, whose number differs from the local one. Returns `None` if it is a prefix of the
    /// local history. Also returns `None` if the relation is unknown, because one side lacks its full list of
    /// recoveries.
    fn classify(&self, remote: &HistoryMessage) -> Option<ConflictOutcome> {
        let Some(since) = remote.history.recoveries_since(self.number) else {
            let is_prefix = self.history.recoveries_since(remote.number).is_some();
            let are_both_complete =
                self.history.number() == self.number && remote.history.number() == remote.number;
            return (are_both_complete && !is_prefix).then_some(ConflictOutcome::Fork);
        };
        let end_of = |it: &Recovery| LogEnd {
            term: it.term,
            index: it.kept,
        };
        let kept = since.iter().map(end_of).min_by_key(|it| it.index)?;
        // Compare the whole local log, including uncommitted entries. The nodes that were lost may have committed those
        // entries without this replica learning of it.
        let remote_lineage = Lineage::decode(&remote.lineage).unwrap_or_default();
        let lacks_local_entries = self.last.index > kept.index
            || self.last.term > kept.term
            || remote_lineage.find_divergence(&self.lineage).is_some();
        Some(match lacks_local_entries {
            true => ConflictOutcome::LacksEntries(kept.index),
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
            last: group.position_at(group.replica.last_index()),
        });
    }
    let damaged = survivor_of_damaged(context, repairs, id)?;
    // Use the last entry in the damaged log, even if it follows a gap or the replica has lost its snapshot. Such an
    // entry can still be read.
    let Position { term, index } = repairs.find(id)?.logged.last;
    Some(LocalHistory {
        number: damaged.history.number(),
        history: damaged.history,
        lineage: Lineage::default(),
        last: LogEnd { term, index }.max(damaged.committed),
    })
}

/// Returns whether the local replica is *split*, and the group has continued without it. A split replica has a log that
/// contradicts the group's log.
///
/// No operator has agreed to give up the entries of such a replica. The result is `false` for a split replica that an
/// operator is replacing, because that replica still has a leader.
fn is_split_and_abandoned(groups: &Groups, id: GroupId, recovery_number: u32) -> bool {
    groups.get(&id).is_some_and(|group| {
        group.replica.standing() == Standing::Split
            && group.replica.leader().is_none()
            && group.recovery_number() == recovery_number
    })
}

/// Says whether the histories allow an invited replica to replace the node's existing replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Succession {
    /// Both replicas belong to the same history, so their replica numbers decide.
    SameHistory,
    /// The new replica belongs to a descendant, and may replace the existing one. Replica numbers of different
    /// histories are not comparable.
    Descendant,
    /// The new replica may replace the existing one, but both have the same replica number. Results of background I/O
    /// are delivered by that number, so the existing replica must be deleted first. The leader then repeats its
    /// invitation.
    SameReplicaNumber,
    /// The history of the inviting node is not known yet, and must be requested. That node then repeats its invitation.
    Unknown,
    /// The new replica must not replace the existing one.
    Forbidden,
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
            ConflictOutcome::LacksEntries(kept) => (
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
