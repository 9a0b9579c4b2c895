//! Drops a replica's state machine when its state does not fit into memory, and loads the state again when it may fit.
//!
//! An *unloaded* replica still votes and stores entries, but applies nothing. Its group can still be moved or deleted,
//! and the other groups of the node can use the memory.
//!
//! A replica may be unloaded when the node's memory is exhausted, or when its state does not fit at startup or on
//! arrival from the leader. It may also be unloaded to free memory for a state that it is about to receive. It gets a
//! state again in one of two ways:
//!
//! * It reads its own checkpoint, once enough memory is free.
//! * It receives a state that the leader offers, if that state fits.
//!
//! The memory that a state needs is known only after decoding it, because small keys take many times their encoded
//! size. So a replica tries to load the state, and gives up if memory becomes exhausted. It tries again after a backoff
//! that grows with each attempt, or sooner if clearly more memory is free relative to the state's encoded size.

use crate::codes::Code;
use crate::limits::RELOAD_PAUSE_NS;
use crate::shard::capacity::load_attempt::LoadAttempt;
use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::checkpoint::{DecodeFailure, DecodedState};
use crate::shard::replica::group::machine_state::MachineState;
use crate::shard::replica::{ColdResult, Group, ShardContext, Task};
use crate::storage::memory_left_for_group;
use margay_machine::Host;
use margay_raft::Configuration;
use margay_types::Index;

/// Tracks a replica's attempts to load a state that it has dropped.
#[derive(Debug, Default)]
pub(crate) struct ReloadState {
    /// Set when the replica is unloaded, or at the first recorded attempt to load a state. Cleared once the replica has
    /// caught up again.
    attempts: Option<Box<ReloadAttempts>>,
}

impl ReloadState {
    /// Returns whether the replica was unloaded or has recorded an attempt to load a state, and has not caught up
    /// since.
    pub(crate) fn has_attempts(&self) -> bool {
        self.attempts.is_some()
    }

    /// Records an attempt to load a state that was sent to this replica. `free_bytes` is the memory that was free for
    /// it, or `u64::MAX` if there is no limit. A transfer that neither installs the state nor finds it too large says
    /// nothing about memory, and is not recorded.
    pub(crate) fn on_offer_tried(
        &mut self,
        outcome: OfferOutcome,
        state_bytes: u64,
        free_bytes: u64,
        at_ns: u64,
    ) {
        if free_bytes < u64::MAX {
            let attempts = self.attempts.get_or_insert_default();
            LoadAttempt::new(state_bytes, free_bytes, at_ns)
                .replace_previous(&mut attempts.offered);
            attempts.was_offered_installed = outcome == OfferOutcome::Installed;
        }
    }

    /// Forgets the attempts that have succeeded. Call it while the replica's state runs and fits. That state is at
    /// least as new as the replica's own checkpoint, and as any offered state that was installed. A member that is only
    /// too slow would otherwise wait before each further load, for ever longer pauses.
    ///
    /// A load of the replica's own checkpoint has succeeded only if the log `is_replayed`, because the replay may need
    /// more memory.
    pub(crate) fn on_state_fits(&mut self, is_replayed: bool) {
        if let Some(attempts) = &mut self.attempts {
            attempts.own.take_if(|_| is_replayed);
            attempts.offered.take_if(|_| attempts.was_offered_installed);
        }
    }
}

/// How an attempt to load an offered state has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OfferOutcome {
    /// The state was installed. It may still prove too large afterwards.
    Installed,
    TooLarge,
}

/// A replica's latest attempts to load a state.
#[derive(Debug, Default)]
struct ReloadAttempts {
    /// The latest attempt with the replica's own checkpoint.
    own: Option<LoadAttempt>,
    /// The latest attempt with a state that the leader offered.
    offered: Option<LoadAttempt>,
    /// Whether the state of `offered` was installed.
    was_offered_installed: bool,
    /// The earliest time at which the replica may read its own checkpoint again.
    retry_ns: u64,
    /// Whether the replica's own checkpoint is being read.
    is_reading: bool,
}

/// An unloaded replica reads its own checkpoint when the state may fit. A replica that has caught up again forgets its
/// attempts.
impl Task for ReloadState {
    const PREVENTS_QUIESCENCE: bool = false;

    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        group.reload_state.attempts.is_some()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        if group.reload_state.attempts.is_none() || group.is_receiving_state() {
            return;
        }
        if group.is_unloaded() {
            return group.reload(context);
        }
        let commit = group.replica.commit_index();
        let has_caught_up = group.machine.host.applied_index() == commit
            && commit >= group.leader_commit()
            && group.replica.leader().is_some();
        if has_caught_up && group.does_state_fit(context) {
            group.reload_state.attempts = None;
        }
    }
}

impl Group {
    pub(crate) fn is_unloaded(&self) -> bool {
        matches!(self.machine.state, MachineState::Unloaded(_))
    }

    /// Returns whether this replica has dropped its state, or has failed to load its first one.
    pub(crate) fn lacks_memory(&self) -> bool {
        self.is_unloaded()
            || (self.reload_state.attempts.is_some()
                && matches!(self.machine.state, MachineState::AwaitingState(_)))
    }

    /// Returns whether the machine runs with its whole state, and leaves the node some memory.
    pub(crate) fn does_state_fit<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        self.machine.state.is_running() && !self.is_rebuilding() && !context.memory.is_exhausted()
    }

    /// Drops the machine to free its memory, and returns `true`. Does nothing and returns `false` while log entries are
    /// being read from disk for the machine. Reporting the event is left to the caller.
    pub(crate) fn unload<S: Environment>(&mut self, context: &mut ShardContext<S>) -> bool {
        if self.is_loading() {
            return false;
        }
        let host = Host::without_memory(
            &self.identity.created().machine,
            self.machine.host.applied_index(),
        );
        self.drop_machine(context, host);
        true
    }

    /// Drops the machine, so that it is built again from the newest checkpoint, as after a restart.
    pub(crate) fn drop_for_rebuild<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        assert!(
            !self.is_leading() && !self.is_writing_checkpoint(),
            "group {} needs its machine",
            self.id()
        );
        let host = Host::being_built(&self.identity.created().machine, self.checkpoints.index());
        self.drop_machine(context, host);
        self.mark_ready(context);
    }

    /// Replaces the machine with `host`, a placeholder that has no state, and stops serving.
    fn drop_machine<S: Environment>(&mut self, context: &mut ShardContext<S>, host: Host) {
        let stopped = host.stopped().cloned().expect("it has no machine");
        // A checkpoint in progress shares data with the state, and would keep that data in memory.
        self.cancel_checkpoint(context);
        self.refuse_all_reads(context);
        self.replace_host(context, host, self.machine.applied_configuration.clone());
        self.stop_serving(context, MachineState::from_stopped(stopped));
    }

    /// Schedules the first attempt to reload. Called when the replica is left without a machine for lack of memory.
    pub(crate) fn on_unloaded<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        self.reload_state.attempts.get_or_insert_default().retry_ns =
            context.now_ns + RELOAD_PAUSE_NS;
        self.schedule_visit(context);
    }

    /// Returns whether a state that the leader offers may fit into memory, so that its transfer is worthwhile.
    pub(crate) fn may_offered_state_fit<S: Environment>(
        &self,
        context: &ShardContext<S>,
        state_bytes: u64,
    ) -> bool {
        self.new_attempt(context, state_bytes).is_worth_trying(
            self.reload_state
                .attempts
                .as_ref()
                .and_then(|it| it.offered),
        )
    }

    /// Returns whether the replica's own checkpoint may fit into memory, or is already being read.
    pub(crate) fn may_own_state_fit<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        let (attempt, previous) = (
            self.new_attempt(context, self.state_bytes_at_checkpoint()),
            self.reload_state.attempts.as_ref(),
        );
        previous.is_some_and(|it| it.is_reading)
            || attempt.is_worth_trying(previous.and_then(|it| it.own))
    }

    /// Postpones the next read of the replica's own checkpoint. Called after each such read. Also called when another
    /// member offers a state that will replace this replica's log, so that a read does not interfere with the transfer.
    pub(crate) fn delay_reload<S: Environment>(&mut self, context: &ShardContext<S>) {
        if let Some(attempts) = &mut self.reload_state.attempts {
            attempts.retry_ns = context.now_ns + RELOAD_PAUSE_NS;
        }
    }

    fn new_attempt<S: Environment>(
        &self,
        context: &ShardContext<S>,
        state_bytes: u64,
    ) -> LoadAttempt {
        LoadAttempt::new(
            state_bytes,
            memory_left_for_group(context.log.disk(), self.id()),
            context.now_ns,
        )
    }

    /// Starts to load the replica's own checkpoint, if a retry is due and the state may fit. A replica without a
    /// checkpoint gets the group's initial state instead.
    fn reload<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let attempt = self.new_attempt(context, self.state_bytes_at_checkpoint());
        let is_writing = self.is_writing_checkpoint();
        let attempts = self.reload_state.attempts.get_or_insert_default();
        if is_writing
            || attempts.is_reading
            || context.now_ns < attempts.retry_ns
            || !attempt.is_worth_trying(attempts.own)
        {
            return;
        }
        let (group, replica) = (self.identity.group(), self.replica.number());
        if self.checkpoints.index() == Index::ZERO {
            attempt.replace_previous(&mut attempts.own);
            let description = self.identity.description();
            let host = description
                .host_for_replica(&context.registry, self.identity.created())
                .ok();
            let initial_config = description.configuration().map(|it| (Index::ZERO, it));
            self.load_host(context, host.zip(initial_config));
        } else if let Some(chunks) = context.log.read_newest_checkpoint(group) {
            attempt.replace_previous(&mut attempts.own);
            attempts.is_reading = true;
            context.decode_checkpoint(group, chunks, move |result| ColdResult::Reloaded {
                group,
                replica,
                result,
            });
        }
    }

    /// Handles the result of decoding the replica's own checkpoint. The result is discarded if a state from the leader
    /// has been installed in the meantime.
    pub(crate) fn on_reloaded<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        result: Result<Box<DecodedState>, DecodeFailure>,
    ) {
        if let Some(attempts) = &mut self.reload_state.attempts {
            attempts.is_reading = false;
        }
        self.delay_reload(context);
        let base = match result {
            Ok(state) if state.is_at(self.checkpoints.index()) => state
                .restore(&context.registry)
                .map_err(|it| it.to_string()),
            Err(DecodeFailure::Unreadable(reason)) => Err(reason),
            Err(DecodeFailure::Unsupported(error)) => Err(error.to_string()),
            Err(DecodeFailure::NoMemory) => return,
            Ok(_) | Err(DecodeFailure::Cancelled) => {
                return self.reload_state.attempts.get_or_insert_default().own = None;
            }
        };
        match base {
            Ok(base) if self.is_unloaded() && !self.is_set_aside() => {
                self.load_host(context, Some(base))
            }
            Ok((host, _)) => context.drop_host(host, self.state_bytes()),
            Err(reason) => context.notices.push(Notice::of_unusable_state(
                self.id(),
                "the checkpoint in this node's own log",
                &reason,
            )),
        }
    }

    /// Installs a machine to replay the log from. `base` has the machine (in its `Host`), and the Raft configuration at
    /// that state with its index. Does nothing if `base` is `None`, or if that machine has stopped.
    pub(crate) fn load_host<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        base: Option<(Host, (Index, Configuration))>,
    ) {
        let Some((host, configuration)) = base.filter(|(host, _)| host.stopped().is_none()) else {
            return;
        };
        // A state may refer to old log entries, its *live set*. Record that set now, because it is still unknown if
        // startup did not decode the checkpoint.
        self.on_live_set_loaded(context, Some(host.live().cloned().unwrap_or_default()));
        self.replace_host(context, host, configuration);
        self.resume_log_time(context);
        if let Some(mut leader) = self.as_leader() {
            leader.block_until_replayed();
        }
        self.mark_ready(context);
    }

    /// Returns a warning for operators if this replica has no machine for lack of memory.
    pub(crate) fn unloaded_notice<S: Environment>(
        &self,
        context: &ShardContext<S>,
    ) -> Option<Notice> {
        let (keyspace, usage) = (
            self.identity.description().keyspace(),
            context.memory.usage_text(),
        );
        let (code, text) = match self.is_receiving_state() {
            true => (
                Code::MemberBehind,
                "it receives the state of its leader".to_owned(),
            ),
            false => (
                Code::StateDoesNotFit,
                format!(
                    "its replica of keyspace {keyspace} votes and stores, but does not apply; \
                     without that state {usage}"
                ),
            ),
        };
        self.lacks_memory().then(|| Notice {
            code,
            group: Some(self.id()),
            text,
        })
    }
}
