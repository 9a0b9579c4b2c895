//! Holds one instance of a group's state machine, and handles its replacement and its failure.
//!
//! The machine runs inside a `Host`, which adds sessions, timers and events.
//!
//! A replica gets a new instance when, for example, it installs the state of another member or reloads its own
//! checkpoint. Some bookkeeping is valid for only one instance. That bookkeeping lives in [`MachineInstance`], which is
//! replaced as a whole, so that no code has to remember to reset it.

use crate::limits::INLINE_DROP_BYTES_MAX;
use crate::shard::parts::Environment;
use crate::shard::replica::checkpoint::CheckpointTriggers;
use crate::shard::replica::divergence::OwnChain;
use crate::shard::replica::group::answers::refusal_of;
use crate::shard::replica::group::applying::LoadState;
use crate::shard::replica::group::backlog::Backlog;
use crate::shard::replica::group::events::listeners::EventRoute;
use crate::shard::replica::group::machine_state::MachineState;
use crate::shard::replica::slow_machine::SlowEntries;
use crate::shard::replica::{Group, ShardContext, Task};
use crate::storage::{Disk, StorageError};
use margay_machine::{Host, Outcome, StopReason, Stopped};
use margay_raft::{ApplyStatus, Configuration};
use margay_types::{Index, SequenceNumber, SessionId, Term};
use margay_wire::client::ResponseHead;
use margay_wire::refusal::Refusal;

/// A state machine in its host, with the data that is valid only for this instance.
///
/// The order of the fields is the memory layout. The fields that every command needs come first.
#[repr(C)]
pub(crate) struct MachineInstance {
    /// Whether the next deadline of a session or a timer may have moved closer. If so, `schedule_housekeeping` must
    /// compute that deadline again.
    pub(super) are_deadlines_dirty: bool,
    /// The conditions that make the next checkpoint due.
    pub(crate) triggers: CheckpointTriggers,
    /// Whether the machine is running, and if not, why. The machine's data is in `host`.
    pub(crate) state: MachineState,
    /// The entries that the machine must apply before it can serve clients.
    pub(super) backlog: Backlog,
    /// Committed entries that were read from disk, and the byte offset of the first entry that is not applied yet.
    pub(super) loaded: Option<(Vec<u8>, usize)>,
    pub(crate) host: Host,
    /// The last applied configuration and its log index. A checkpoint of the current state contains this configuration.
    pub(crate) applied_configuration: (Index, Configuration),
    /// The state for reporting the *chain*, a hash of the machine's results. Replicas compare chains to detect a
    /// diverged machine.
    pub(crate) chain: OwnChain,
    /// Statistics of the entries that took too long to apply.
    pub(crate) slow_entries: SlowEntries,
}

impl MachineInstance {
    /// Wraps `host` as a running machine. `last_index` is the last index of the log, up to which the machine must
    /// replay.
    pub(super) fn new(
        host: Host,
        applied_configuration: (Index, Configuration),
        last_index: Index,
    ) -> Self {
        Self {
            are_deadlines_dirty: true,
            triggers: CheckpointTriggers::default(),
            state: MachineState::Running,
            backlog: Backlog::of_new_machine(host.applied_index(), last_index),
            host,
            applied_configuration,
            loaded: None,
            chain: OwnChain::default(),
            slow_entries: SlowEntries::default(),
        }
    }

    /// Returns whether the machine is not running. A machine that is still being built from its checkpoint after
    /// startup does not count as stopped.
    pub(crate) fn has_stopped(&self) -> bool {
        !self.state.is_running() && !self.state.is_being_built()
    }

    /// Returns the header for a response to a client, with `term` and the applied index.
    pub(super) fn head(&self, term: Term) -> ResponseHead {
        ResponseHead {
            term,
            index: self.host.applied_index(),
            events: 0,
        }
    }

    /// Returns the refusal that tells a client why its session is not open.
    pub(super) fn no_session_refusal(&self, session: SessionId) -> Refusal {
        if self
            .host
            .listed_session(session)
            .is_some_and(|it| it.is_revoked)
        {
            return Refusal::SessionExpired;
        }
        // The sequence number is a dummy. Only the answer about the session matters.
        match self.host.outcome(session, SequenceNumber::new(0)) {
            Outcome::NoSession(code) => {
                refusal_of(code, &[]).expect("a code that says why a session is missing")
            }
            Outcome::Decided { .. } | Outcome::Gone | Outcome::NotYet => Refusal::UnknownSession,
        }
    }
}

/// Periodically tries to keep leadership away from a replica whose machine is not running or is replaying the log.
impl Task for MachineInstance {
    fn is_due<S: Environment>(group: &Group, _: &ShardContext<S>) -> bool {
        (group.is_leading() && !group.machine.state.is_running()) || group.is_replaying()
    }

    fn run<S: Environment>(group: &mut Group, context: &mut ShardContext<S>) {
        group.hand_over_if_stopped(context);
        group.avoid_leading(context);
    }
}

impl Group {
    /// Returns whether the machine is still being built from its checkpoint. Large checkpoints are read in the
    /// background after startup.
    pub(crate) fn is_being_built(&self) -> bool {
        self.machine.state.is_being_built()
    }

    /// Replaces the machine's host by `host`, and treats the new machine as running. `configuration` is the last
    /// configuration that `host` has applied, with its index.
    pub(crate) fn replace_host<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        host: Host,
        configuration: (Index, Configuration),
    ) {
        self.tail.time_max = self.tail.time_max.max(host.log_time());
        let old_bytes = self.state_bytes();
        let machine = MachineInstance::new(host, configuration, self.replica.last_index());
        let old_machine = std::mem::replace(&mut self.machine, machine);
        // Only a group that was restored from a backup has a *seed*. Its machine is closed until an entry opens it.
        self.apply_seed();
        let is_open = |session| self.machine.host.session(session).is_some();
        context.attachments.retain_sessions(self.id, is_open);
        self.recheck_listeners(context);
        self.skips.announce(&mut self.machine.host);
        self.replica.set_apply_status(ApplyStatus::Running);
        self.on_new_machine(context);
        context.memory.on_new_machine(self);
        self.sync_log_clock(context);
        context.drop_host(old_machine.host, old_bytes);
    }

    /// Called when the machine has stopped. A leader refuses its waiting commands with `StoppedMachine`. Other replicas
    /// may still apply those commands, so a client can learn the outcome from the next leader.
    pub(crate) fn on_stopped<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        stopped: Stopped,
    ) {
        self.stop_and_report(context, MachineState::from_stopped(stopped));
    }

    /// Calls `stop_serving` with `state`, which must not be `Running`. If the state is a problem that operators should
    /// know about, also writes a line to the node's diagnostic log.
    pub(crate) fn stop_and_report<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        state: MachineState,
    ) {
        if let Some(notice) = state.notice(self.id()).filter(|_| state.needs_attention()) {
            context.notices.push(notice);
        }
        self.stop_serving(context, state);
    }

    /// Puts the machine into `state`, which must not be `Running`, and stops serving clients. Unlike `stop_and_report`,
    /// this does not report the state to operators.
    pub(crate) fn stop_serving<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        state: MachineState,
    ) {
        assert!(!state.is_running(), "a machine that runs serves");
        if matches!(state, MachineState::Unloaded(_)) {
            self.on_unloaded(context);
        }
        // The machine has applied an entry that it should have skipped, so its state must not be saved.
        if matches!(&state, MachineState::Failed(it) if it.reason == StopReason::SkipCameLate) {
            self.cancel_checkpoint(context);
        }
        if self.machine.host.stopped().is_some() {
            context.dismantle(&mut self.machine.host);
        }
        self.machine.state = state;
        self.sync_log_clock(context);
        self.replica.set_apply_status(ApplyStatus::Stopped);
        if let Some(mut leader) = self.as_leader() {
            leader.refuse_all(context, &Refusal::StoppedMachine);
        }
        self.evict_listeners(context, &Refusal::StoppedMachine, |route| {
            route == EventRoute::Reader
        });
    }

    /// Called when committed entries cannot be read from disk. Stops the machine, after which `margay status` reports
    /// the group. Does nothing if the read was only cancelled because the node is shutting down.
    pub(super) fn on_unreadable<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        error: &StorageError,
    ) {
        if error.is_cancelled() {
            return;
        }
        let stopped = Stopped {
            index: self.machine.host.applied_index().next(),
            operation: None,
            reason: StopReason::Unreadable,
            message: error.to_string(),
        };
        self.load_state = LoadState::Idle;
        self.on_stopped(context, stopped);
        self.mark_ready(context);
    }

    /// If this replica leads but its machine is not running, tries to transfer leadership to a voter whose machine is
    /// running. If no such voter is available, this replica remains the leader, although it can apply nothing.
    pub(crate) fn hand_over_if_stopped<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.machine.state.is_running() {
            self.hand_over(context, |member| member.applies);
        }
    }
}

impl<S: Environment> ShardContext<S> {
    /// Drops a host whose state takes about `bytes`, without blocking the shard for long.
    ///
    /// For a large state, this first takes a snapshot (`freeze`) that shares the host's data. Dropping the host then
    /// only releases references. The snapshot is dropped on another thread, which frees the data.
    pub(crate) fn drop_host(&mut self, mut host: Host, bytes: u64) {
        let snapshot =
            (bytes >= INLINE_DROP_BYTES_MAX).then(|| (host.freeze(), host.live().cloned()));
        self.dismantle(&mut host);
        drop(host);
        self.drop_in_background(snapshot, bytes);
    }

    /// Drops `value`, whose size is about `bytes`. A large value is dropped on another thread.
    pub(crate) fn drop_in_background(&self, value: impl Send + 'static, bytes: u64) {
        if bytes >= INLINE_DROP_BYTES_MAX {
            let disk = self.log.disk().clone();
            self.log.disk().spawn(Box::pin(async move {
                // If no thread is available, the value is dropped on this thread.
                let _ = disk.spawn_blocking(Box::new(move || drop(value))).await;
            }));
        }
    }
}
