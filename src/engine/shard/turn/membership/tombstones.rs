//! Deletes a replica that was removed from its group, and leaves a *tombstone* in its place.
//!
//! A replica may have been down while it was removed, and silence from its group proves nothing. So the replica is
//! deleted only when a leader sends a *proof*, which states that the group's committed configuration has no member on
//! this node. A leader sends a proof when it commits the removal. It also sends one in answer to a *removal query*
//! (`Doubts`), which a replica without a leader sends to its peers.
//!
//! The tombstone is a `created` record without a state machine. It replaces the replica in one write to the log. It
//! holds the greatest replica number that the group had issued, and no replica up to that number is created here again.
//! Otherwise a late message could recreate the replica, which would not remember its earlier votes and
//! acknowledgements.
//!
//! Special cases:
//!
//! * When an operator forces a group to continue without its quorum, a new *history* of the group begins. A proof
//!   counts only if it comes from the replica's own history, or from a later history that *covers* the replica, which
//!   means that it has kept all the replica's entries.
//! * Former members that are restored from old copies of their disks can elect a leader among themselves. They would
//!   then never ask, so leaders send removal queries too, after each new connection.
//! * A replica that has committed entries which its group lacks is kept on disk, inactive.
//! * The replica of group 0, the cluster's metadata group, is not deleted in this way. The node needs it until the node
//!   has left the cluster.

use crate::codes::Code;
use crate::limits::HOUSEKEEPING_TICKS;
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
use margay_types::{GroupId, History, ReplicaNumber, Term};
use margay_wire::admin::Standing as GroupStanding;
use margay_wire::peer::{Proof, RemovalMessage, removal_message};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;

/// The number of ticks between two removal queries.
const REMOVAL_QUERY_INTERVAL_TICKS: u64 = 100;
/// Maximum number of groups in one removal query. The other groups follow in later queries. The proofs for this many
/// groups fit into one frame, however long their histories are.
const REMOVAL_QUERY_GROUPS_MAX: usize = 128;
/// After a peer has connected, each group that this shard leads is included in about this many removal queries. One is
/// not enough, because the peer may learn of the group's real leader only later.
const LEADER_QUERY_ROUNDS: usize = 5;

/// The tombstones of a shard, and the state of its removal queries.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    records: BTreeMap<GroupId, NewReplica>,
    /// The number of replicas that were deleted since this was last reported in the node's text log.
    unreported_count: usize,
    /// Whether `redirect_refusal` last returned `NotLeader` rather than `UnknownGroup`.
    last_was_not_leader: bool,
    /// How many removal queries have included this shard's leaders since a peer last connected.
    leader_query_count: usize,
}

impl Tombstones {
    pub(super) fn add(&mut self, tombstone: NewReplica) {
        self.records.insert(tombstone.group, tombstone);
    }

    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.records.contains_key(&group)
    }

    /// Returns whether a tombstone of the same group forbids the creation of `new_replica`. It does in two cases:
    ///
    /// * The tombstone has the same history, and an equal or greater replica number.
    /// * The tombstone has a later history.
    pub(super) fn forbids(&self, new_replica: &NewReplica) -> bool {
        if mutant::is(Mutant::RemovedReturns) {
            return false;
        }
        let new = &new_replica.created;
        self.records.get(&new_replica.group).is_some_and(|it| {
            let history = it.description.configuration().unwrap_or_default().history;
            let since = history.recoveries_since(History::number_of(new.recovery_number));
            let has_later_history = since.is_some_and(|since| !since.is_empty());
            let is_number_used = it.created.recovery_number == new.recovery_number
                && it.created.replica >= new.replica;
            it.description.origin() == new_replica.description.origin()
                && (is_number_used || has_later_history)
        })
    }

    /// Returns the groups that have a tombstone here, each with the greatest replica number that the group had issued.
    pub(crate) fn removed_groups(&self) -> impl Iterator<Item = (GroupId, ReplicaNumber)> {
        let tombstones = self.records.values();
        tombstones.map(|it| (it.group, it.created.replica))
    }

    /// Makes the next removal queries include the groups that this shard leads. Called when a peer has connected,
    /// because the peer may know that this node's replicas were removed.
    pub(crate) fn restart_leader_queries(&mut self) {
        self.leader_query_count = 0;
    }

    /// Returns the refusal to send for a client's query or sessionless command. If the group has a tombstone here,
    /// every second `UnknownGroup` is replaced by `NotLeader`.
    ///
    /// The client libraries that have been released need both answers to find the group. After `UnknownGroup`, they
    /// fetch a new map of the groups but ask the same node again. After `NotLeader`, they try another node but keep
    /// their old map.
    pub(crate) fn redirect_refusal(&mut self, group: GroupId, refusal: Refusal) -> Refusal {
        if refusal != Refusal::UnknownGroup || !self.has(group) {
            return refusal;
        }
        self.last_was_not_leader ^= true;
        let (leader, term) = (None, Term::default());
        match self.last_was_not_leader {
            true => Refusal::NotLeader { leader, term },
            false => refusal,
        }
    }

    /// Sends a removal query for the groups whose local replicas are damaged or know no leader. After a new connection,
    /// the query also includes the groups that this shard leads. Group 0 is left out. Called periodically.
    ///
    /// The query also goes to nodes that a replica does not know as members, because all the members that it knows may
    /// have been removed too. A leader does not ask the members of its own configuration.
    pub(crate) fn ask_about_removals<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        repairs: &Repairs,
    ) {
        let tick = context.alarms.tick();
        let is_regular = tick.is_multiple_of(REMOVAL_QUERY_INTERVAL_TICKS);
        // A sole voter that has just restarted must learn of its removal before it stops listening and leads.
        let interval_ticks = match context.rollback.listening().is_empty() {
            true => REMOVAL_QUERY_INTERVAL_TICKS,
            false => HOUSEKEEPING_TICKS,
        };
        if !tick.is_multiple_of(interval_ticks) {
            return;
        }
        self.report_removed(context);
        let query_count = &mut self.leader_query_count;
        let query_count_max =
            LEADER_QUERY_ROUNDS * groups.keys().count().div_ceil(REMOVAL_QUERY_GROUPS_MAX);
        let do_leaders_ask = is_regular && *query_count < query_count_max;
        *query_count += usize::from(do_leaders_ask);
        let doubtful = groups.iter().filter(|(_, it)| {
            it.replica.leader().is_none() || do_leaders_ask && it.replica.is_leader()
        });
        let damaged = repairs.damaged().iter().map(|it| it.group);
        let mut queried: Vec<GroupId> = doubtful.map(|(id, _)| id).chain(damaged).collect();
        queried.retain(|id| *id != GroupId::SYSTEM);
        if queried.is_empty() {
            return;
        }
        // Rotate the list, so that every group is queried even if the first groups never get an answer.
        let round = usize::try_from(tick / interval_ticks).unwrap_or(0);
        let first = round.wrapping_mul(REMOVAL_QUERY_GROUPS_MAX) % queried.len();
        queried.rotate_left(first);
        queried.truncate(REMOVAL_QUERY_GROUPS_MAX);
        for peer in context.peers.connected() {
            let should_ask = |id: &GroupId| {
                let is_own_follower = groups.get(id).is_some_and(|it| {
                    let mut members = it.replica.configuration().members();
                    it.replica.is_leader() && members.any(|it| it.node == peer.node)
                });
                !is_own_follower && context.peers.peer_of(peer.node, *id) == peer
            };
            let to_ask: Vec<GroupId> = queried.iter().copied().filter(should_ask).collect();
            if !to_ask.is_empty() {
                send_removal_message(context, peer, &RemovalMessage::Doubts(to_ask));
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

    /// Replaces a group's records in the log by `tombstone`. Returns whether the log had space. The write helps to free
    /// old segments, so it may use the log's reserve of space.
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

    /// Writes the `created` record of a new replica, which replaces any earlier replica or tombstone of its group in
    /// the log.
    pub(crate) fn log_replica<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        new_replica: &NewReplica,
    ) -> Result<Sequence, StorageError> {
        let (group, created) = (new_replica.group, &new_replica.created);
        self.records.remove(&group);
        context.log.replace_group(group, created)
    }

    /// Writes a group's tombstone again at the end of the log, so that the segment file with the old record can be
    /// freed.
    pub(crate) fn rewrite<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        group: GroupId,
    ) {
        if let Some(tombstone) = self.records.get(&group) {
            self.try_write(context, tombstone.clone());
        }
    }

    /// Removes the tombstones of deleted groups. They are not needed, because no replica of a deleted group is created.
    /// Returns whether the log had space for all removal records.
    pub(super) fn drop_for_deleted_groups<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
    ) -> bool {
        let mut had_space = true;
        self.records.retain(|id, it| {
            if context.inventory.status_of(*id, it.description.origin())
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
    /// Handles a peer's removal query, or the proofs that a peer has sent.
    pub(crate) fn on_removal_message(&mut self, peer: PeerId, body: &[u8]) {
        match removal_message(body) {
            Ok(RemovalMessage::Doubts(groups)) => {
                let proof_of = |id: &GroupId| {
                    let leader = self.groups.get_mut(id)?.as_leader()?;
                    leader.proof_for(peer.node)
                };
                let groups = groups.iter().take(REMOVAL_QUERY_GROUPS_MAX);
                let proofs: Vec<Proof> = groups.filter_map(proof_of).collect();
                if !proofs.is_empty() {
                    send_removal_message(&mut self.context, peer, &RemovalMessage::Proofs(proofs));
                }
            }
            Ok(RemovalMessage::Proofs(proofs)) => proofs.iter().for_each(|it| self.on_proof(it)),
            Ok(_) | Err(_) => {}
        }
    }

    /// Replaces the local replica by a tombstone, if `proof` applies to it and none of the special cases forbids it.
    fn on_proof(&mut self, proof: &Proof) {
        let id = proof.group;
        let is_proven = replica_to_delete(
            &self.groups,
            &self.context,
            &self.repairs,
            &self.histories,
            proof,
        )
        .is_some_and(|it| it <= proof.greatest);
        let may_delete = id != GroupId::SYSTEM && !self.membership.pending.has(id);
        if !is_proven || !may_delete {
            return;
        }
        let is_covered = self
            .histories
            .is_covered_by(&self.groups, id, &proof.history);
        if let Some(group) = self.groups.get_mut(&id)
            && !is_covered
            && group.has_diverged(proof)
        {
            group.step(&mut self.context, Replica::on_diverged_commits);
        }
        let standing = self.groups.get(&id).map(|it| it.replica.standing());
        let standing = standing.or(self.repairs.find(id).map(|it| it.logged.standing));
        // A *split* replica has a log that diverges from the group's log. Keep it, because it may hold the only copy of
        // committed entries.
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
            if let Some(removed) = self.groups.remove(&id) {
                removed.shut_down(&mut self.context);
            }
            self.tombstones.unreported_count += 1;
        }
    }
}

/// Returns the number of the local replica to which `proof` applies, or `None` if it applies to none. The caller
/// deletes the replica only if that number is at most `proof.greatest`.
///
/// In two cases the result is 0, which always passes the caller's test:
///
/// * The replica is damaged, and its number is unknown.
/// * The replica is intact, and the proof comes from a later history that covers it.
fn replica_to_delete<S: Environment>(
    groups: &Groups,
    context: &ShardContext<S>,
    repairs: &Repairs,
    histories: &OtherHistories,
    proof: &Proof,
) -> Option<ReplicaNumber> {
    if let Some(group) = groups.get(&proof.group) {
        // A later history covers this replica. The proof shows that this history has no member here, so no new replica
        // will replace this one.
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
