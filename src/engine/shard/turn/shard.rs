//! A shard: finds the group of an event, steps it, and ends the turn in the only correct order.
//!
//! ```text
//!   begin_turn   sets one time for all events of the turn; takes the results of cold tasks
//!   on_*         frames and completed writes: each steps one group and executes its effects at once; when many groups
//!                wait for the end of the turn, steps 1 and 3 are done for them early
//!   end_turn     0 ticks go to the groups that are due
//!                1 appends go to followers            2 the open batch is submitted
//!                3 committed entries are applied, answers are sent
//!                4 steps 1 and 2 again, for what step 3 made possible; the collected messages for peers are sent
//! ```

use crate::shard::control::access::Access;
use crate::shard::control::audit::Audit;
use crate::shard::control::boot::RecoveredShard;
use crate::shard::control::bootstrap::Founding;
use crate::shard::control::nodes::Departure;
use crate::shard::control::recovery::promised_ballot::PromisedBallot;
use crate::shard::control::timeouts::Timeouts;
use crate::shard::control::twins::Twins;
use crate::shard::control::{Changes, Manifest, NodeTableCopy, SystemGroup, upgrade};
use crate::shard::parts::error::ShardError;
use crate::shard::parts::facts::NodeFacts;
use crate::shard::parts::requests::requester_kind::OperatorConnections;
use crate::shard::parts::{Environment, Notice, SiblingPayload};
use crate::shard::repair::Repairs;
use crate::shard::repair::forced_recovery::{OtherHistories, TakeOvers};
use crate::shard::replica::cold::LoadPurpose;
use crate::shard::replica::leader_balance::{self, Balancer};
use crate::shard::replica::pressure::repacking::Repacker;
use crate::shard::replica::pressure::space::SpaceStatus;
use crate::shard::replica::{
    ColdResult, Group, Groups, ShardContext, catch_up, checkpoint, cleaning, disk_rollback,
    schedule,
};
use crate::shard::turn::health::Health;
use crate::shard::turn::input::forwarding::Siblings;
use crate::shard::turn::map_fallback::MapFallback;
use crate::shard::turn::membership::{Membership, Tombstones};
use crate::shard::turn::stop::{RewriteStatus, StopPhase};
use crate::storage::{LoadedEntries, StorageError, WriteToken};
use margay_machine::Registry;
use margay_types::{GroupId, ReplicaNumber};
use margay_wire::refusal::Refusal;
use std::io;

/// All replicas of one core.
//
// A field whose type belongs to a subject is that subject's state, and only it can look inside.
pub struct Shard<S: Environment> {
    pub(crate) groups: Groups,
    pub(crate) context: ShardContext<S>,

    // `control`
    pub(crate) manifest: Manifest<S::Disk>,
    pub(crate) founding: Founding,
    pub(crate) nodes: NodeTableCopy<S::Disk>,
    pub(crate) leaving: Departure,
    pub(crate) changes: Changes,
    pub(crate) audit: Audit,
    pub(crate) timeouts: Timeouts,
    // `forced_recovery`
    pub(crate) recovery_ballot: PromisedBallot,
    pub(crate) take_overs: TakeOvers,
    pub(crate) histories: OtherHistories,
    // The other subjects
    pub(crate) membership: Membership,
    pub(crate) tombstones: Tombstones,
    pub(crate) repairs: Repairs,
    pub(crate) builds: checkpoint::MachineBuilds,
    pub(crate) repacking: Repacker,
    pub(crate) health: Health,
    pub(crate) twins: Twins,
    pub(crate) balancer: Balancer,
    pub(crate) space: SpaceStatus,
    pub(crate) operators: OperatorConnections,
    pub(crate) access: Access,
    pub(crate) siblings: Siblings,
    pub(crate) map_fallback: MapFallback,
    pub(crate) turns: u64,
    pub(crate) requests: u64,
    /// Ticks of this turn that the groups have not received yet.
    pub(crate) pending_ticks: u64,

    /// Group 0 has applied entries in this turn and may have created groups.
    has_system_applied: bool,
    pub(crate) stop: StopPhase,
}

impl<S: Environment> Shard<S> {
    /// Creates a shard with the replicas that recovery found. If this binary cannot run the machine of a replica, that
    /// machine does not apply, and the status names the group.
    pub fn new(
        facts: NodeFacts,
        registry: Registry,
        recovered: RecoveredShard<S::Disk>,
        outbox: S::Outbox,
        clock: S::Clock,
    ) -> Self {
        let context = ShardContext::new(
            facts,
            &recovered.manifest,
            recovered.log,
            outbox,
            clock,
            registry,
        );
        let mut shard = Self {
            groups: Groups::default(),
            membership: Membership::new(recovered.manifest.created_up_to),
            recovery_ballot: PromisedBallot::new(recovered.manifest.promised_ballot),
            manifest: Manifest::new(recovered.manifest, recovered.manifest_files),
            founding: Founding::default(),
            nodes: recovered.nodes,
            leaving: Departure::default(),
            take_overs: TakeOvers::default(),
            histories: OtherHistories::default(),
            tombstones: Tombstones::default(),
            changes: Changes::default(),
            repairs: Repairs::new(recovered.found.damaged),
            builds: checkpoint::MachineBuilds::default(),
            repacking: Repacker::default(),
            health: Health::new(context.now_ns),
            context,
            balancer: Balancer::default(),
            space: SpaceStatus::default(),
            twins: Twins::default(),
            operators: OperatorConnections::default(),
            access: Access::default(),
            audit: Audit::default(),
            timeouts: Timeouts::default(),
            siblings: Siblings::default(),
            map_fallback: MapFallback::default(),
            turns: 0,
            requests: 0,
            pending_ticks: 0,

            // The first turn learns the versions and continues creations. The log writes nothing before that.
            has_system_applied: true,
            stop: StopPhase::Running,
        };
        for damaged in shard.repairs.damaged() {
            shard.context.notices.push(Notice::of_damaged(damaged));
        }
        shard.restart_replicas(recovered.found.intact);
        shard.context.notify_siblings(|| SiblingPayload::Ready);
        disk_rollback::resume(&shard.groups, &mut shard.context);
        shard.follow_format();
        shard.resume_bootstrap();
        let system = &mut SystemGroup::of(&mut shard.groups, &mut shard.context);
        shard.manifest.persist_peers(system);
        shard
            .nodes
            .update_peers(system, &shard.manifest, &shard.repairs);
        shard.nodes.end_if_gone(&mut shard.context);
        shard
    }

    /// Returns a group together with the means that all groups share. The group first catches up with the time, which
    /// may already send messages.
    pub(crate) fn enter(
        &mut self,
        id: GroupId,
    ) -> Result<(&mut Group, &mut ShardContext<S>), Refusal> {
        self.groups.for_request(&mut self.context, id)
    }

    /// Lends group 0 with the context.
    pub(crate) fn system(&mut self) -> SystemGroup<'_, S> {
        SystemGroup::of(&mut self.groups, &mut self.context)
    }

    /// Begins a turn. All its events have the same time.
    pub fn begin_turn(&mut self) {
        self.turns += 1;
        self.context.begin_turn();
        while let Some(done) = self.context.next_cold_result() {
            self.on_cold_done(done);
        }
    }

    fn on_cold_done(&mut self, done: ColdResult<S::Disk>) {
        let (groups, context, builds) = (&mut self.groups, &mut self.context, &mut self.builds);
        let repairs = &mut self.repairs;
        match done {
            ColdResult::Loaded {
                group,
                replica,
                purpose,
                result,
            } => self.on_entries_loaded(group, replica, purpose, result),
            ColdResult::Encoded {
                group,
                replica,
                piece,
            } => self.with_replica(group, replica, |it, context| {
                it.on_encoded_piece(context, piece)
            }),
            ColdResult::StreamDecoded {
                group,
                replica,
                stream,
                result,
            } => self.with_replica(group, replica, |it, context| {
                it.on_stream_decoded(context, stream, result)
            }),
            ColdResult::ReloadedForSkip {
                group,
                replica,
                result,
            } => self.with_replica(group, replica, |it, context| {
                it.on_reloaded_for_skip(context, result)
            }),
            ColdResult::LoadedForPeer {
                peer,
                missing,
                result,
            } => repairs.on_loaded_for_peer(context, peer, &missing, result),
            ColdResult::Repaired { group, result } => self.on_repaired(group, result),
            ColdResult::Scrubbed { segment, is_intact } => {
                repairs.on_scrubbed(context, segment, is_intact)
            }
            ColdResult::NodeTableWritten { files, result } => {
                self.nodes.on_written(context, files, result)
            }
            ColdResult::BackupRead { key, to, read } => {
                checkpoint::on_read_for_backup(context, key, to, read)
            }
            ColdResult::Cleaning(done) => cleaning::on_cleaning_result(groups, context, done),
            ColdResult::Reloaded {
                group: id,
                replica,
                result,
            } => self.with_replica(id, replica, |it, context| it.on_reloaded(context, result)),
            ColdResult::Built { group, result } => builds.on_read(groups, context, group, result),
            ColdResult::SegmentsGone(segments) => {
                repairs.on_segments_gone(context, &segments);
                self.stop.advance(groups, context, repairs);
            }
            ColdResult::DiskSpace(to, bytes) => {
                let query = self.health.on_disk_space(bytes);
                self.gather_for(vec![to], query);
            }
            ColdResult::FreeBytes(bytes) => self.health.on_free_bytes(&mut context.log, bytes),
            ColdResult::CatchUpsDue => catch_up::on_catch_ups_due(groups, context),
            ColdResult::WriteDue => {}
            ColdResult::ManifestWritten {
                files,
                manifest,
                result,
            } => self.on_manifest_written(files, manifest, result),
        }
    }

    /// Passes the result of a read from the log to its replica, and gives the freed read slot to a waiting group.
    fn on_entries_loaded(
        &mut self,
        group: GroupId,
        replica: ReplicaNumber,
        purpose: LoadPurpose,
        result: Result<LoadedEntries, StorageError>,
    ) {
        schedule::give_load_slots(&mut self.groups, &mut self.context);
        let result = result.inspect_err(|error| self.context.on_read_error(error));
        self.with_replica(group, replica, |it, context| {
            it.on_loaded(context, purpose, result)
        });
    }

    /// Hands a result to the replica that asked for it, unless that was replaced or deleted meanwhile.
    fn with_replica(
        &mut self,
        id: GroupId,
        replica: ReplicaNumber,
        take: impl FnOnce(&mut Group, &mut ShardContext<S>),
    ) {
        let group = self.groups.get_mut(&id);
        if let Some(group) = group.filter(|it| it.replica.number() == replica) {
            take(group, &mut self.context);
        }
    }

    /// A write of the log has completed.
    pub fn on_written(&mut self, token: WriteToken, result: io::Result<usize>) {
        let durable = match self.context.log.on_written(token, result) {
            Ok(durable) => durable.to_vec(),
            Err(error) => {
                self.context.fail(error.into());
                return;
            }
        };
        for (at, (id, write)) in durable.iter().enumerate() {
            if let Some((later, _)) = durable.get(at + 2) {
                self.groups.prefetch_for_step(*later);
            }
            if let Some(group) = self.groups.get_mut(id) {
                group.on_written(&mut self.context, *write);
                self.serve_if_many();
            }
        }
        let log_durable = self.context.on_write_completed();
        self.on_records_durable(log_durable);
        self.repairs.start_repaired(&mut self.context);
        self.start_invited();
    }

    /// Ends a turn: sends and applies what its events made possible, in the only correct order.
    pub fn end_turn(&mut self) {
        if self.context.has_failed() {
            return;
        }
        self.announce_started();
        if self.context.rollback.must_fence() {
            disk_rollback::fence_all(&mut self.groups, &mut self.context);
        }
        self.run_ticks();
        if let Some(error) = self.context.log_failure.take() {
            // The refused write is not in the log, so nothing of this turn may be sent or applied.
            self.context.fail(error.into());
            return;
        }
        schedule::flush_groups(&mut self.groups, &mut self.context);
        self.context.submit();
        self.has_system_applied |= schedule::apply_groups(&mut self.groups, &mut self.context);
        if std::mem::take(&mut self.has_system_applied) {
            let (groups, context) = (&mut self.groups, &mut self.context);
            upgrade::learn(groups, context, &self.space, &self.repairs);
            self.access.learn(groups, context);
            leader_balance::refresh_policies(groups, context);
            self.follow_system();
        }
        self.answer_maps();
        self.flush_steps();
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        upgrade::raise_format(system, &mut self.manifest);
        schedule::flush_groups(&mut self.groups, &mut self.context);
        self.context.submit();
        self.siblings.acknowledge(&mut self.context);
        self.context.flush_peers();
        if let Some(error) = self.context.log_failure.take() {
            self.context.fail(error.into());
        }
    }

    /// Called after each input. Normally the end of the turn sends and applies. When many groups are waiting, they are
    /// served now, while their data is still in the processor's caches.
    pub(crate) fn serve_if_many(&mut self) {
        self.has_system_applied |= schedule::serve_if_many(&mut self.groups, &mut self.context);
    }

    /// Is there more work although no new input has come? Then the next turn should follow at once.
    pub fn has_more(&self) -> bool {
        self.context.has_work()
    }

    /// The process should end. The shard hands over its leaderships and accepts no new ones.
    pub fn request_stop(&mut self) {
        self.stop.begin(self.context.alarms.tick());
        self.repairs.check_files(&self.context);
        self.stop
            .advance(&mut self.groups, &mut self.context, &self.repairs);
    }

    /// Was the process asked to end?
    pub(crate) fn is_stopping(&self) -> bool {
        self.stop != StopPhase::Running
    }

    /// The rewrite of lost segments that its stop waits for, or has given up.
    pub fn unfinished_rewrite(&self) -> Option<RewriteStatus> {
        self.stop.rewrite()
    }

    /// Has the shard handed over all leaderships and its records of the audit, or has the time for that passed?
    pub fn is_ready_to_stop(&self) -> bool {
        let StopPhase::HandingOver { until_tick, .. } = self.stop else {
            return false;
        };
        let is_shared_leader = |group: &Group| {
            group.replica.is_leader()
                && group.replica.configuration().voters.len() > 1
                && !group.is_set_aside()
        };
        self.context.alarms.tick() >= until_tick
            || !(self.audit.has_to_send(&self.context)
                || self.groups.values().any(|it| is_shared_leader(it)))
    }

    /// Returns once why this shard cannot continue.
    pub fn take_failure(&mut self) -> Option<ShardError> {
        self.context.take_shard_error()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.context.has_failed() || self.context.log_failure.is_some()
    }
}
