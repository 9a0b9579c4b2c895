//! Defines `Shard`, which runs all replicas of one core, and the order of its work.
//!
//! The runtime drives a shard in *turns*. A turn first handles the inputs that have arrived. It then sends, writes and
//! applies for all groups together, so that they share one disk write. A turn never blocks: slow work runs as a *cold
//! task* in the background, and its result is an input of a later turn.
//!
//! A turn begins with `begin_turn`, which reads the clock and handles the results of cold tasks. The runtime then calls
//! an `on_*` method for each frame or completed write. These methods run the Raft core of each affected group. Finally,
//! `end_turn` does the following:
//!
//! 1. Passes the ticks to the groups whose timers are due.
//! 2. Sends appends to followers.
//! 3. Submits the new log records of all groups to the disk, in one batch. The batch may instead wait for a later turn,
//!    for example while earlier writes are in flight.
//! 4. Applies committed entries, and sends the responses.
//! 5. Repeats steps 2 and 3 for the work that step 4 caused, and flushes the messages for peers.
//!
//! If many groups have work waiting, steps 2 and 4 also run earlier in the turn (see `serve_if_many`).
//!
//! *Group 0* (`SystemGroup`) is the Raft group that stores the cluster's metadata. Its replica is on shard 0.

use crate::shard::control::access::Access;
use crate::shard::control::audit::Audit;
use crate::shard::control::boot::RecoveredShard;
use crate::shard::control::bootstrap::BootstrapState;
use crate::shard::control::cluster_map::MapCache;
use crate::shard::control::nodes::Departure;
use crate::shard::control::recovery::promised_ballot::PromisedBallot;
use crate::shard::control::timeouts::Timeouts;
use crate::shard::control::twins::Twins;
use crate::shard::control::{Changes, Manifest, NodeTableCopy, SystemGroup, upgrade};
use crate::shard::parts::error::ShardError;
use crate::shard::parts::facts::NodeFacts;
use crate::shard::parts::requests::requester_kind::OperatorConnections;
use crate::shard::parts::{Environment, Notice, Requester, SiblingPayload};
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

/// A shard: all replicas that run on one core, with their shared log and connections.
// Most fields hold the state of one component of the shard.
pub struct Shard<S: Environment> {
    pub(crate) groups: Groups,
    pub(crate) context: ShardContext<S>,

    // Components of the `control` layer, which manages the node and the cluster
    pub(crate) manifest: Manifest<S::Disk>,
    /// Handles the requests that form a new cluster.
    pub(crate) founding: BootstrapState,
    /// This node's copy of the table that lists the cluster's nodes.
    pub(crate) nodes: NodeTableCopy<S::Disk>,
    /// Tracks this node's removal from the cluster.
    pub(crate) leaving: Departure,
    /// Drives the changes to the membership of groups.
    pub(crate) changes: Changes,
    pub(crate) audit: Audit,
    /// Coordinates changes of the election timeout.
    pub(crate) timeouts: Timeouts,
    // Forced recovery of groups that have lost their quorum
    pub(crate) recovery_ballot: PromisedBallot,
    /// The progress of the recovery requests that operators have sent to the replicas.
    pub(crate) take_overs: TakeOvers,
    /// The conflicts between local replicas and other versions of their groups, which recoveries have created.
    pub(crate) histories: OtherHistories,
    // Other components
    pub(crate) membership: Membership,
    pub(crate) tombstones: Tombstones,
    pub(crate) repairs: Repairs,
    /// Decodes checkpoints into state machines in the background.
    pub(crate) builds: checkpoint::MachineBuilds,
    pub(crate) repacking: Repacker,
    pub(crate) health: Health,
    /// Detects two processes that claim to be the same node.
    pub(crate) twins: Twins,
    /// Spreads the leaders of the groups over the nodes.
    pub(crate) balancer: Balancer,
    /// Whether the shard had log space and memory at the last check.
    pub(crate) space: SpaceStatus,
    pub(crate) operators: OperatorConnections,
    pub(crate) access: Access,
    /// The state for forwarding requests between the shards of this node.
    pub(crate) siblings: Siblings,
    pub(crate) map_fallback: MapFallback,
    pub(crate) map_cache: MapCache,
    pub(crate) turns: u64,
    pub(crate) requests: u64,
    /// The number of ticks in this turn that have not been processed yet.
    pub(crate) pending_ticks: u64,

    /// Whether group 0 has applied entries in this turn. They may have created groups or changed other metadata.
    has_system_applied: bool,
    pub(crate) stop: StopPhase,
}

impl<S: Environment> Shard<S> {
    /// Creates a shard with the replicas that were recovered from disk. If this binary cannot run the state machine of
    /// a replica, that replica applies no entries, and the status reports its group.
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
            founding: BootstrapState::default(),
            nodes: recovered.nodes,
            leaving: Departure::default(),
            take_overs: TakeOvers::default(),
            histories: OtherHistories::default(),
            tombstones: Tombstones::default(),
            changes: Changes::default(),
            repairs: Repairs::new(recovered.replicas.damaged),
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
            map_cache: MapCache::default(),
            turns: 0,
            requests: 0,
            pending_ticks: 0,

            // Starts as `true`, so that the first turn reads the cluster's versions from group 0 and resumes unfinished
            // creations of replicas.
            has_system_applied: true,
            stop: StopPhase::Running,
        };
        for damaged in shard.repairs.damaged() {
            shard.context.notices.push(Notice::of_damaged(damaged));
        }
        shard.restart_replicas(recovered.replicas.intact);
        shard.context.notify_siblings(|| SiblingPayload::Ready);
        disk_rollback::on_shard_start(&shard.groups, &mut shard.context);
        shard.announce_format();
        shard.resume_bootstrap();
        let system = &mut SystemGroup::of(&mut shard.groups, &mut shard.context);
        shard.manifest.persist_peers(system);
        shard
            .nodes
            .update_peers(system, &shard.manifest, &shard.repairs);
        shard.nodes.stop_if_gone(&mut shard.context);
        shard
    }

    /// Returns the group for a request, together with the context that all groups share. A group receives ticks only
    /// when it needs them, so it first catches up with the clock, which may send messages.
    ///
    /// Fails if the node belongs to no cluster, or if this shard has no active replica of the group.
    pub(crate) fn group_for_request(
        &mut self,
        id: GroupId,
    ) -> Result<(&mut Group, &mut ShardContext<S>), Refusal> {
        self.groups.for_request(&mut self.context, id)
    }

    /// Returns a handle for using group 0 together with the shard's context.
    pub(crate) fn system(&mut self) -> SystemGroup<'_, S> {
        SystemGroup::of(&mut self.groups, &mut self.context)
    }

    /// Begins a turn (one iteration of the event loop), and handles the results of background tasks. Reads the clock,
    /// and stores the result as the time of the turn. Code that needs a more exact time, such as the check of a lease,
    /// reads the clock again.
    pub fn begin_turn(&mut self) {
        self.turns += 1;
        self.context.begin_turn();
        while let Some(done) = self.context.next_cold_result() {
            self.on_cold_result(done);
        }
    }

    /// Passes the result of a cold task to the component that started the task.
    fn on_cold_result(&mut self, done: ColdResult<S::Disk>) {
        let (groups, context, builds) = (&mut self.groups, &mut self.context, &mut self.builds);
        let (repairs, members) = (&mut self.repairs, &mut self.membership);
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
            ColdResult::Decoded { group, result } => builds.on_read(groups, context, group, result),
            ColdResult::SegmentsGone(segments) => {
                repairs.on_segments_gone(context, &segments);
                self.stop.advance(groups, context, repairs);
            }
            ColdResult::DiskSpace(to, bytes) => self.answer_usage(to, bytes),
            ColdResult::RoomMeasured(to, bytes) => members.report_room(groups, context, to, bytes),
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

    /// Gathers the answer to a request about resource usage, now that the free space of the disk is known.
    fn answer_usage(&mut self, to: Requester, free_bytes: u64) {
        let query = self.health.on_disk_space(free_bytes);
        self.gather_or_refuse(vec![to], query);
    }

    /// Passes the result of a background read from the log to its replica. The number of concurrent reads is limited,
    /// so this also lets a waiting group start its read.
    fn on_entries_loaded(
        &mut self,
        group: GroupId,
        replica: ReplicaNumber,
        purpose: LoadPurpose,
        result: Result<LoadedEntries, StorageError>,
    ) {
        schedule::on_disk_read_done(&mut self.groups, &mut self.context);
        let result = result.inspect_err(|error| self.context.on_read_error(error));
        self.with_replica(group, replica, |it, context| {
            it.on_loaded(context, purpose, result)
        });
    }

    /// Calls `handle` with the replica that started a cold task. Does nothing if that replica has been replaced or
    /// deleted meanwhile.
    fn with_replica(
        &mut self,
        id: GroupId,
        replica: ReplicaNumber,
        handle: impl FnOnce(&mut Group, &mut ShardContext<S>),
    ) {
        let group = self.groups.get_mut(&id);
        if let Some(group) = group.filter(|it| it.replica.number() == replica) {
            handle(group, &mut self.context);
        }
    }

    /// Handles the completion of a write to the log. A failed write stops the shard.
    pub fn on_written(&mut self, token: WriteToken, result: io::Result<usize>) {
        let durable = match self.context.log.on_written(token, result) {
            Ok(durable) => durable.to_vec(),
            Err(error) => {
                self.context.fail(error.into());
                return;
            }
        };
        for (at, (id, write)) in durable.iter().enumerate() {
            // Load the group that is two places ahead into the CPU cache.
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

    /// Ends a turn: processes its ticks, sends appends, submits the log's write, and applies committed entries, in that
    /// order.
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
            // The log rejected a record in this turn. Fail now, before anything more is sent or applied.
            self.context.fail(error.into());
            return;
        }
        schedule::flush_groups(&mut self.groups, &mut self.context);
        self.context.submit();
        self.has_system_applied |= schedule::apply_groups(&mut self.groups, &mut self.context);
        if std::mem::take(&mut self.has_system_applied) {
            let (groups, context) = (&mut self.groups, &mut self.context);
            upgrade::learn_versions(groups, context);
            self.access.refresh_grants(groups, context);
            leader_balance::refresh_policies(groups, context);
            self.apply_system_changes();
        }
        self.gather_for_maps();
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

    /// Sends appends and applies entries before the end of the turn, if many groups have such work waiting. Doing the
    /// work early is faster, because the groups' data is still in the CPU caches. Called after inputs that may have
    /// given a group work.
    pub(crate) fn serve_if_many(&mut self) {
        self.has_system_applied |=
            schedule::serve_early_if_many(&mut self.groups, &mut self.context);
    }

    /// Returns whether the shard has work to do even without new input. If so, the next turn should begin immediately.
    pub fn has_pending_work(&self) -> bool {
        self.context.has_work()
    }

    /// Begins a graceful shutdown. From now on, the shard hands over its leaderships, including any that it gains
    /// later. The handover pauses while the shutdown waits for damaged or deleted log segments to be rewritten.
    /// `is_ready_to_stop` says when the process may exit.
    pub fn request_stop(&mut self) {
        self.stop.begin(self.context.alarms.tick());
        self.repairs.check_files(&self.context);
        self.stop
            .advance(&mut self.groups, &mut self.context, &self.repairs);
    }

    /// Returns whether a shutdown has been requested.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stop != StopPhase::Running
    }

    /// Returns whether a shutdown is affected by an unfinished rewrite of damaged or deleted log segments:
    ///
    /// * `Some(Awaited)` if the shutdown is waiting for the rewrite.
    /// * `Some(GivenUp)` if that wait has timed out.
    /// * `None` otherwise.
    pub fn unfinished_rewrite(&self) -> Option<RewriteStatus> {
        self.stop.rewrite_status()
    }

    /// Returns whether a requested shutdown may complete. That is the case once the shard has handed over its
    /// leaderships and delivered its audit records, or once the timeout for that has passed. Groups with a single voter
    /// and quarantined groups need no handover.
    pub fn is_ready_to_stop(&self) -> bool {
        let StopPhase::HandingOver { until_tick, .. } = self.stop else {
            return false;
        };
        let must_hand_over = |group: &Group| {
            group.replica.is_leader()
                && group.replica.configuration().voters.len() > 1
                && !group.is_set_aside()
        };
        self.context.alarms.tick() >= until_tick
            || !(self.audit.has_pending(&self.context)
                || self.groups.values().any(|it| must_hand_over(it)))
    }

    /// Takes the error that prevents this shard from continuing, if there is any. Each error is returned only once.
    pub fn take_failure(&mut self) -> Option<ShardError> {
        self.context.take_shard_error()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.context.has_failed() || self.context.log_failure.is_some()
    }
}
