//! A replica that was removed from its group ends, and leaves a tombstone.
//!
//! ```text
//!   leader: the removal is committed ──────────────────┐
//!   a replica without a leader asks all peers ──> leader ──> proof ──> the replica ends, the tombstone begins
//!                                                                      └──────── one batch has both ───────┘
//! ```
//!
//! Silence proves nothing, so a replica that was away stays until a leader of its own history says that the node has no
//! member. The tombstone is a `created` record without a machine. It has the greatest number that the group had given,
//! and no replica up to that number is created here again: it would not know what its namesake has promised.
//!
//! Older copies of disks can form a quorum of former members, who miss no leader. So leaders ask, too, after each new
//! connection. A replica that has committed what its group lacks is set aside, and does not end.
//!
//! The replica of group 0 does not end in this way. The node needs it until it has left.

use crate::codes::Code;
use crate::shard::parts::{Environment, Notice, PeerId};
use crate::shard::repair::Repairs;
use crate::shard::repair::forced_recovery::{self, OtherHistories};
use crate::shard::replica::members::removal_proofs::send_removal_message;
use crate::shard::replica::{Groups, ShardContext};
use crate::shard::stored::NewReplica;
use crate::shard::turn::shard::Shard;
use crate::storage::{Sequence, StorageError, record};
use margay_raft::{Replica, Standing};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, History, ReplicaNumber, Rules, Term};
use margay_wire::admin::Standing as GroupStanding;
use margay_wire::peer::{Proof, RemovalWord, removal_word};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

/// Ticks between two questions whether replicas without a leader are still members.
const REMOVAL_QUERY_PAUSE_TICKS: u64 = 100;
/// Most replicas of a shard in one such question. The others have their turn after these. Their
/// proofs fit in a frame, however long their histories are.
const REMOVAL_QUERY_GROUPS_MAX: usize = 128;
/// How often leaders ask about each group after a peer has connected. The true leader may be elected only then.
const LEADER_QUERY_ROUNDS: usize = 5;

/// The groups whose replicas have left this shard.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    records: BTreeMap<GroupId, NewReplica>,
    /// Replicas that have ended since the log of the process last said so.
    unreported_count: usize,
    /// Did the last client that knows no session get a hint?
    has_hinted: bool,
    /// Questions that groups with a leader have been part of since a peer last connected.
    leader_query_count: usize,
}

impl Tombstones {
    pub(super) fn add(&mut self, tombstone: NewReplica) {
        self.records.insert(tombstone.group, tombstone);
    }

    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.records.contains_key(&group)
    }

    /// Has this replica ended here, or a later one, or one of a later history?
    pub(super) fn forbids(&self, new_replica: &NewReplica) -> bool {
        if mutant::is(Mutant::RemovedReturns) {
            return false;
        }
        let new = &new_replica.created;
        self.records.get(&new_replica.group).is_some_and(|it| {
            let history = it.description.configuration().unwrap_or_default().history;
            let since = history.recoveries_since(History::number_of(new.recovery_number));
            let is_of_prefix = since.is_some_and(|since| !since.is_empty());
            let has_ended = it.created.recovery_number == new.recovery_number
                && it.created.replica >= new.replica;
            it.description.origin() == new_replica.description.origin()
                && (has_ended || is_of_prefix)
        })
    }

    /// The groups that have removed their replicas here, each with the greatest number that it had given.
    pub(crate) fn left_groups(&self) -> impl Iterator<Item = (GroupId, ReplicaNumber)> {
        let tombstones = self.records.values();
        tombstones.map(|it| (it.group, it.created.replica))
    }

    /// A peer has connected, which may know that groups have left this node.
    pub(crate) fn restart_leader_queries(&mut self) {
        self.leader_query_count = 0;
    }

    /// The answer to a client without a session, instead of `refusal`. After `UnknownGroup`, released clients get a new
    /// map but ask the same node again. After `NotLeader` it is the other way round. So they get both in turns.
    pub(crate) fn redirect_refusal(&mut self, group: GroupId, refusal: Refusal) -> Refusal {
        if refusal != Refusal::UnknownGroup || !self.has(group) {
            return refusal;
        }
        self.has_hinted ^= true;
        let (leader, term) = (None, Term::default());
        match self.has_hinted {
            true => Refusal::NotLeader { leader, term },
            false => refusal,
        }
    }

    /// Periodic: asks whether the replicas that hear no leader are still members. All peers are asked, because all
    /// members that a replica knows may have moved, too.
    pub(crate) fn ask_about_removals<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        repairs: &Repairs,
    ) {
        let tick = context.alarms.tick();
        if !tick.is_multiple_of(REMOVAL_QUERY_PAUSE_TICKS) || context.rules() < Rules::MEMBERS {
            return;
        }
        self.report_removed(context);
        let query_count = &mut self.leader_query_count;
        let do_leaders_ask = *query_count
            < LEADER_QUERY_ROUNDS * groups.keys().count().div_ceil(REMOVAL_QUERY_GROUPS_MAX);
        *query_count += usize::from(do_leaders_ask);
        let uncertain = groups.iter().filter(|(_, it)| {
            it.replica.leader().is_none() || do_leaders_ask && it.replica.is_leader()
        });
        let damaged = repairs.damaged().iter().map(|it| it.group);
        let mut queried: Vec<GroupId> = uncertain.map(|(id, _)| id).chain(damaged).collect();
        queried.retain(|id| *id != GroupId::SYSTEM);
        if queried.is_empty() {
            return;
        }
        // All have their turn, also if the first ones get no answer.
        let turn = usize::try_from(tick / REMOVAL_QUERY_PAUSE_TICKS).unwrap_or(0);
        let first = turn.wrapping_mul(REMOVAL_QUERY_GROUPS_MAX) % queried.len();
        queried.rotate_left(first);
        queried.truncate(REMOVAL_QUERY_GROUPS_MAX);
        for peer in context.peers.connected() {
            let is_there = |id: &GroupId| {
                let follows = groups.get(id).is_some_and(|it| {
                    let mut members = it.replica.configuration().members();
                    it.replica.is_leader() && members.any(|it| it.node == peer.node)
                });
                !follows && context.peers.peer_of(peer.node, *id) == peer
            };
            let there: Vec<GroupId> = queried.iter().copied().filter(is_there).collect();
            if !there.is_empty() {
                send_removal_message(context, peer, &RemovalWord::Doubts(there));
            }
        }
    }

    fn report_removed<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let count = std::mem::take(&mut self.unreported_count);
        if count > 0 {
            context.notices.push(Notice {
                code: Code::ReplicasLeft,
                group: None,
                text: format!("replicas that left their groups and were removed here: {count}"),
            });
        }
    }

    /// It frees more than it takes, so it may use the reserve.
    fn try_write<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        tombstone: NewReplica,
    ) -> bool {
        let bytes = record::record_bytes(tombstone.created.encode().len());
        let log = &mut context.log;
        let has_space = log.make_space_using_reserve(record::record_bytes(0) + bytes);
        if has_space {
            let written = log.replace_group(tombstone.group, &tombstone.created);
            context.fail_on_error(written);
            self.add(tombstone);
        }
        has_space
    }

    /// Writes the record that creates a replica, in the place of whatever the log has of its group.
    pub(crate) fn log_replica<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        new_replica: &NewReplica,
    ) -> Result<Sequence, StorageError> {
        let (group, created) = (new_replica.group, &new_replica.created);
        self.records.remove(&group);
        context.log.replace_group(group, created)
    }

    /// A tombstone keeps the log from freeing a segment, so it is written again.
    pub(crate) fn rewrite<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        group: GroupId,
    ) {
        if let Some(tombstone) = self.records.get(&group) {
            self.try_write(context, tombstone.clone());
        }
    }

    /// Nobody creates a replica of a deleted group. Returns whether the log had room for all removals.
    pub(super) fn drop_those_of_deleted<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> bool {
        let mut had_space = true;
        self.records.retain(|id, it| {
            if context.inventory.standing_of(*id, it.description.origin())
                != Some(GroupStanding::Deleted)
            {
                return true;
            }
            let has_space = context
                .log
                .make_space_using_reserve(record::record_bytes(0));
            had_space &= has_space;
            if has_space {
                let written = context.log.remove_group(*id);
                context.fail_on_error(written);
            }
            !has_space
        });
        had_space
    }
}

impl<S: Environment> Shard<S> {
    /// A peer asks about its replicas, or answers.
    pub(crate) fn on_removal_message(&mut self, peer: PeerId, body: &[u8]) {
        match removal_word(body) {
            Ok(RemovalWord::Doubts(groups)) => {
                let proof_of = |id: &GroupId| {
                    let leader = self.groups.get_mut(id)?.as_leader()?;
                    leader.proof_for(peer.node)
                };
                let groups = groups.iter().take(REMOVAL_QUERY_GROUPS_MAX);
                let proofs: Vec<Proof> = groups.filter_map(proof_of).collect();
                if !proofs.is_empty() {
                    send_removal_message(&mut self.context, peer, &RemovalWord::Proofs(proofs));
                }
            }
            Ok(RemovalWord::Proofs(proofs)) => proofs.iter().for_each(|it| self.on_proof(it)),
            Ok(_) | Err(_) => {}
        }
    }

    fn on_proof(&mut self, proof: &Proof) {
        let id = proof.group;
        let is_proven = number_to_end(
            &self.groups,
            &self.context,
            &self.repairs,
            &self.histories,
            proof,
        )
        .is_some_and(|it| it <= proof.greatest);
        let is_possible = id != GroupId::SYSTEM && !self.membership.pending.has(id);
        if !is_proven || !is_possible || !self.context.format.request(Rules::MEMBERS) {
            return;
        }
        let is_covered = self
            .histories
            .is_covered_by(&self.groups, id, &proof.history);
        if let Some(group) = self.groups.get_mut(&id)
            && !is_covered
            && group.has_committed_separately(proof)
        {
            group.step(&mut self.context, Replica::on_mixed_histories);
        }
        let standing = self.groups.get(&id).map(|it| it.replica.standing());
        let standing = standing.or(self.repairs.find(id).map(|it| it.logged.standing));
        // It may have the only copy of committed entries.
        if standing == Some(Standing::Split) && !is_covered {
            self.histories.on_removed(id);
            return;
        }
        let (node, incarnation) = (self.context.node, self.context.facts.incarnation);
        if NewReplica::tombstone(proof, node, incarnation)
            .is_some_and(|it| self.tombstones.try_write(&mut self.context, it))
        {
            self.repairs.on_replaced(id);
            self.take_overs.forget(id);
            self.histories.forget(id);
            if let Some(ended) = self.groups.remove(&id) {
                ended.end(&mut self.context);
            }
            self.tombstones.unreported_count += 1;
        }
    }
}

/// The number of the replica here, if it is of the same group and history as the proof. 0 if it is unknown, or of
/// an earlier history.
fn number_to_end<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    repairs: &Repairs,
    histories: &OtherHistories,
    proof: &Proof,
) -> Option<ReplicaNumber> {
    if let Some(group) = groups.get(&proof.group) {
        // A recovery has left it behind, and no successor comes to take its place.
        if histories.is_covered_by(groups, proof.group, &proof.history) {
            return (group.identity.description().origin() == proof.origin)
                .then(ReplicaNumber::default);
        }
        let is_same = group.identity.description().origin() == proof.origin
            && group.recovery_number() == proof.recovery_number
            && *group.history() <= proof.history;
        return (is_same && !group.is_set_aside()).then(|| group.replica.number());
    }
    let damaged = repairs.find(proof.group)?;
    let history = forced_recovery::survivor_of_damaged(context, repairs, proof.group)?.history;
    let is_same = damaged.origin.is_none_or(|origin| origin == proof.origin)
        && (history.number() == proof.history.number()
            || histories.is_covered_by(groups, proof.group, &proof.history));
    is_same.then(|| damaged.replica.unwrap_or_default())
}
