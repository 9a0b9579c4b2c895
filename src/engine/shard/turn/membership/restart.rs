//! Starts the replicas that were found on disk, at startup or after a repair.
//!
//! Each replica continues from its checkpoint (snapshot) and its log. This binary may be unable to run a group's state
//! machine, or the state may not fit into memory. The replica then starts without a machine, and the rest of the shard
//! is not affected.
//!
//! A state machine runs inside a `Host`. The machine may retain log entries as part of its state, and its *live set*
//! lists those entries.
//!
//! In a *forced recovery*, an operator makes one replica *take over* its group, so that the group continues without its
//! quorum.

use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::cleaning::id_of;
use crate::shard::replica::{Group, Groups, ShardContext, disk_rollback};
use crate::shard::stored::NewReplica;
use crate::shard::stored::identity::{Description, Identity, is_tombstone};
use crate::shard::stored::recovery::{BaseState, RecoveredReplica, ReplicaError};
use crate::shard::turn::shard::Shard;
use crate::storage::payload::CreatedRecord;
use crate::storage::{EntryId, memory_left_for_group};
use margay_machine::{Host, HostError, LiveSet, Registry, Stream};
use margay_raft::Replica;
use margay_types::{GroupId, Index, Term};
use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

impl<S: Environment> Shard<S> {
    /// Adds a replica that was read from disk. The replica is not started if it is only a tombstone (the record of a
    /// removed replica), or if its creation was interrupted by a restart.
    pub(crate) fn add_recovered(&mut self, mut found: RecoveredReplica) {
        let id = found.group;
        if is_tombstone(&found.created) {
            return self.tombstones.add(NewReplica {
                group: id,
                created: found.created,
                description: found.description,
            });
        }
        let is_initial = found.description.is_first_member(found.created.replica);
        let manifest = &self.manifest.current();
        // Detect a creation that a restart interrupted. `created_up_to` is the last entry of the metadata group whose
        // creations have finished on this node. An initial replica from a later entry has normally never run. There are
        // two exceptions:
        //
        // * A forced recovery of the metadata group has moved `created_up_to` back. A nonzero term then shows that the
        //   replica has run.
        // * The replica's own group has been through a forced recovery, which may have created the replica.
        let may_have_run = manifest.created_history != 0 && found.raft.hard_state.term > Term::ZERO
            || found.created.recovery_number != 0;
        if is_initial && found.description.created > manifest.created_up_to && !may_have_run {
            self.membership.pending.on_interrupted(NewReplica {
                group: id,
                created: found.created,
                description: found.description,
            });
            return;
        }
        let (host, live) = recovered_host(&self.context, &mut found);
        let checkpoint = host.applied_index();
        let applied_configuration = found
            .raft
            .configurations
            .iter()
            .rfind(|(index, _)| *index <= checkpoint)
            .cloned()
            .unwrap_or_default();
        let number = found.created.replica;
        let options = Arc::clone(self.context.timing.options());
        let replica = Replica::new(number, options, found.raft, seed_of(&self.context, id));
        let identity = Identity::new(id, found.created, found.description);
        let mut group = Group::new(
            identity,
            replica,
            host,
            applied_configuration,
            found.log_time_max,
        );
        group
            .checkpoints
            .on_restored(checkpoint, found.checkpoint_bytes);
        group.on_live_set_loaded(&mut self.context, live);
        group.on_new_machine(&mut self.context);
        disk_rollback::on_recovered(&mut group, &mut self.context);
        self.add_group(group);
        self.builds.on_recovered(id);
        if found.is_built_later {
            self.builds.add(id, found.checkpoint_bytes);
        }
    }

    /// Adds a replica to the shard, and starts its timers and its periodic work.
    pub(super) fn add_group(&mut self, mut group: Group) {
        group.apply_seed();
        group.adopt_history();
        self.histories.forget(group.id());
        if let Some(stopped) = group.machine.host.stopped().cloned() {
            group.on_stopped(&mut self.context, stopped);
        }
        group.skip_ticks_until(self.context.alarms.tick());
        if let Some(preferred) = group.preferred_leader(&self.context) {
            group.replica.set_preferred_leader(preferred);
        }
        group.step(&mut self.context, margay_raft::Replica::enable_lineages);
        group.set_alarm(&mut self.context);
        if group.replica.commit_index() > group.machine.host.applied_index() {
            group.mark_ready(&mut self.context);
        }
        group.schedule_housekeeping(&mut self.context);
        self.context.memory.on_new_machine(&group);
        self.membership.unannounced.push(group.id());
        self.groups.insert(group.id(), Box::new(group));
    }

    /// Starts a repaired replica, which has just been read from disk again. If a forced recovery was waiting for the
    /// replica, the replica then takes over its group.
    pub(crate) fn on_repaired(
        &mut self,
        id: GroupId,
        result: Result<Box<RecoveredReplica>, ReplicaError>,
    ) {
        if !self.repairs.end_reading(id) {
            return;
        }
        let take_over = self.take_overs.pending_take_over(id);
        self.take_overs.forget(id);
        let found = match result {
            Ok(found) => found,
            Err(error) => return self.repairs.on_unreadable(id, &error),
        };
        self.repairs.forget(id);
        if take_over.is_none() {
            self.context.notices.push(Notice::of_repaired(id));
        }
        self.add_recovered(*found);
        if let Some(take_over) = take_over {
            // A refusal can be ignored here. The operator repeats the request, and receives the refusal then.
            let _ = self
                .take_overs
                .take_over(&mut self.groups, &mut self.context, id, take_over);
        } else if let Some(group) = self.groups.get_mut(&id) {
            disk_rollback::on_repaired(group, &mut self.context);
        }
        report_connected_members(&mut self.groups, &mut self.context, id);
    }
}

/// Returns the seed of a replica's random numbers. It combines the node's seed with the group id, so that the replicas
/// on one node get different seeds.
pub(super) fn seed_of<S: Environment>(context: &ShardContext<S>, group: GroupId) -> u64 {
    context.facts.seed ^ (u64::from(group.number()) << 32)
}

/// Returns the host of a recovered replica, and its live set if that can be read.
///
/// If this binary cannot run the group or the state does not fit into memory, the host has no machine. The replica then
/// still stores entries and votes, and other groups are not affected. The host also starts without a machine if a
/// background task is to build it (`found.is_built_later`).
fn recovered_host<S: Environment>(
    context: &ShardContext<S>,
    found: &mut RecoveredReplica,
) -> (Host, Option<LiveSet>) {
    let (id, host_chunks) = (found.group, found.host.take());
    let saved_chunks = host_chunks
        .as_ref()
        .filter(|_| context.log.last_kept(id).is_some())
        .cloned();
    // The memory that a state needs is not known before it is decoded. So check the free memory before each chunk of
    // the checkpoint, and cut off the input when none is left.
    let (is_cut, disk) = (
        Rc::new(Cell::new(found.is_truncated)),
        context.log.disk().clone(),
    );
    let was_cut = Rc::clone(&is_cut);
    let has_memory = move |_: &Vec<u8>| {
        is_cut.set(is_cut.get() || memory_left_for_group(&disk, id) == 0);
        !is_cut.get()
    };
    let state = host_chunks.map(|it| Stream::new(it.into_iter().take_while(has_memory)));
    let (machine, commit) = (&found.created.machine, found.raft.commit_index);
    let built = (!found.is_built_later)
        .then(|| build_host(&context.registry, &found.created, &found.description, state));
    let host = match built {
        None => Host::being_built(machine, commit),
        Some(_) if was_cut.get() => Host::without_memory(machine, commit),
        Some(Ok(host)) => {
            let live = host.live().cloned().unwrap_or_default();
            return (host, Some(live));
        }
        Some(Err(error)) => Host::refused(machine, commit, &error),
    };
    // The log must not free the entries in the live set. There is no machine to ask for that set, so read it from the
    // checkpoint.
    (
        host,
        saved_chunks.and_then(|it| LiveSet::of_checkpoint(&mut Stream::new(it.into_iter())).ok()),
    )
}

/// Builds the host of a replica from its checkpoint, or from its creation record if there is no checkpoint.
///
/// # Errors
/// Fails if this binary cannot run the group.
fn build_host(
    registry: &Registry,
    created: &CreatedRecord,
    description: &Description,
    checkpoint: Option<Stream>,
) -> Result<Host, HostError> {
    match checkpoint {
        Some(mut state) => Host::restore_from(registry, &mut state),
        None => description.host_for_replica(registry, created),
    }
}

/// Checks whether this binary can restore an undamaged group, from its checkpoint or else from its creation record. No
/// replica is started.
///
/// Returns a pair:
///
/// * The reason why the binary would refuse the group, or `None` if it would not.
/// * The log entries that the checkpoint retains as part of the state.
#[must_use]
pub fn trial_restore(
    registry: &Registry,
    group: GroupId,
    created: Option<CreatedRecord>,
    checkpoint: Option<VecDeque<Vec<u8>>>,
) -> (Option<String>, Vec<EntryId>) {
    let base = match checkpoint {
        Some(chunks) => BaseState::of_checkpoint(group, chunks),
        None => BaseState::of_creation(group, created),
    };
    let base = match base {
        Ok(base) if is_tombstone(&base.created) => return (None, Vec::new()),
        Ok(base) => base,
        Err(error) => return (Some(error.to_string()), Vec::new()),
    };
    let host_chunks = base.host.map(Arc::new);
    // The live set precedes the state in a checkpoint. Clone the chunks lazily, so that only the first ones are copied.
    let live = host_chunks.clone().and_then(|host_chunks| {
        let copies = (0..host_chunks.len()).map(move |at| host_chunks[at].clone());
        LiveSet::of_checkpoint(&mut Stream::new(copies)).ok()
    });
    let live = live.iter().flat_map(|it| it.from(Index::ZERO)).map(id_of);
    let host = build_host(
        registry,
        &base.created,
        &base.description,
        host_chunks.map(|it| Stream::new(Arc::unwrap_or_clone(it).into_iter())),
    );
    (host.err().map(|error| error.to_string()), live.collect())
}

/// Informs a replica about the members that are already connected. A replica that starts late has missed those
/// connection events.
fn report_connected_members<S: Environment>(
    groups: &mut Groups,
    context: &mut ShardContext<S>,
    id: GroupId,
) {
    let Some(group) = groups.get_mut(&id) else {
        return;
    };
    let members: Vec<_> = group.replica.configuration().members().collect();
    for member in members {
        if context.peers.is_up(member.node, id) {
            group.on_connected(context, member.number);
        }
    }
}
