//! One instance of a group's machine, with everything that lives and dies with it.
//!
//! A replica gets another instance when it installs the state of a member, or goes back to its own checkpoint. What
//! must not outlive the old one belongs in [`MachineInstance`], so that nobody has to remember to reset it.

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

/// A machine in its host, and what the replica knows about it.
///
/// The order of the fields is the memory layout. The fields that every command needs come first.
#[repr(C)]
pub(crate) struct MachineInstance {
    /// Did anything change that may make the session upkeep due earlier?
    pub(super) are_sessions_dirty: bool,
    pub(crate) triggers: CheckpointTriggers,
    pub(crate) state: MachineState,
    pub(super) backlog: Backlog,
    /// Committed entries read from disk, and the offset of the first one that is not applied.
    pub(super) loaded: Option<(Vec<u8>, usize)>,
    pub(crate) host: Host,
    /// The members according to the applied entries, with the index of that configuration. A checkpoint taken now
    /// contains them.
    pub(crate) applied_configuration: (Index, Configuration),
    pub(crate) chain: OwnChain,
    /// Entries that took too long to apply.
    pub(crate) slow: SlowEntries,
}

impl MachineInstance {
    pub(super) fn new(
        host: Host,
        applied_configuration: (Index, Configuration),
        last: Index,
    ) -> Self {
        Self {
            are_sessions_dirty: true,
            triggers: CheckpointTriggers::default(),
            state: MachineState::Running,
            backlog: Backlog::of_new_machine(host.applied_index(), last),
            host,
            applied_configuration,
            loaded: None,
            chain: OwnChain::default(),
            slow: SlowEntries::default(),
        }
    }

    /// Has it stopped? One that is only being built has not.
    pub(crate) fn has_stopped(&self) -> bool {
        !self.state.is_running() && !self.state.is_being_built()
    }

    /// The head of a response from this state.
    pub(super) fn head(&self, term: Term) -> ResponseHead {
        ResponseHead {
            term,
            index: self.host.applied_index(),
            events: 0,
        }
    }

    /// The refusal that says why a session does not exist.
    pub(super) fn no_session_refusal(&self, session: SessionId) -> Refusal {
        if self
            .host
            .listed_session(session)
            .is_some_and(|it| it.is_revoked)
        {
            return Refusal::SessionExpired;
        }
        match self.host.outcome(session, SequenceNumber::new(0)) {
            Outcome::NoSession(code) => {
                refusal_of(code, &[]).expect("a code that says why a session is missing")
            }
            Outcome::Decided { .. } | Outcome::Gone | Outcome::NotYet => Refusal::UnknownSession,
        }
    }
}

/// A leader whose machine has stopped, or replays, hands over leadership as soon as another member can take it.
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
    /// Does the replica wait for its large state to be read, after the start?
    pub(crate) fn is_being_built(&self) -> bool {
        self.machine.state.is_being_built()
    }

    /// Goes on with another host, which has not stopped.
    pub(crate) fn replace_host<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        host: Host,
        configuration: (Index, Configuration),
    ) {
        self.tail.time_max = self.tail.time_max.max(host.log_time());
        let bytes_before = self.state_bytes();
        let machine = MachineInstance::new(host, configuration, self.replica.last_index());
        let before = std::mem::replace(&mut self.machine, machine);
        self.apply_seed();
        let is_open = |session| self.machine.host.session(session).is_some();
        context.attachments.keep_open(self.id, is_open);
        self.recheck_listeners(context);
        self.skips.announce(&mut self.machine.host);
        self.replica.set_applies(ApplyStatus::Running);
        self.on_new_machine(context);
        context.memory.on_new_machine(self);
        self.sync_log_clock(context);
        context.drop_host(before.host, bytes_before);
    }

    /// The machine has stopped. All waiting requests are refused with that reason. Their entries may still be applied
    /// on other replicas; the next leader of the group knows the outcome.
    pub(crate) fn on_stopped<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        stopped: Stopped,
    ) {
        self.enter_state(context, MachineState::of(stopped));
    }

    /// The same, for a caller that knows the state.
    pub(crate) fn enter_state<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        state: MachineState,
    ) {
        if let Some(notice) = state.notice(self.id()).filter(|_| state.needs_attention()) {
            context.notices.push(notice);
        }
        self.stop_serving(context, state);
    }

    /// The same, without a line in the log.
    pub(crate) fn stop_serving<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        state: MachineState,
    ) {
        assert!(!state.is_running(), "a machine that runs serves");
        if matches!(state, MachineState::Unloaded(_)) {
            self.on_unloaded(context);
        }
        if matches!(&state, MachineState::Failed(it) if it.reason == StopReason::SkipCameLate) {
            self.cancel_checkpoint(context);
        }
        if self.machine.host.stopped().is_some() {
            context.dismantle(&mut self.machine.host);
        }
        self.machine.state = state;
        self.sync_log_clock(context);
        self.replica.set_applies(ApplyStatus::Stopped);
        if let Some(mut leader) = self.as_leader() {
            leader.refuse_all(context, &Refusal::StoppedMachine);
        }
        self.evict_listeners(context, &Refusal::StoppedMachine, |route| {
            route == EventRoute::Reader
        });
    }

    /// Committed entries cannot be read from disk. The machine stops, and `status` names the group. If the read was
    /// only given up because the node is shutting down, nothing happens.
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

    /// Transfers leadership to a replica whose machine still applies, if this one has stopped: otherwise the group
    /// could make no progress. If there is no such replica, this one keeps leading.
    pub(crate) fn hand_over_if_stopped<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        if !self.machine.state.is_running() {
            self.hand_over(context, |member| member.applies);
        }
    }
}

impl<S: Environment> ShardContext<S> {
    /// Drops a state. A frozen copy shares its data, so a large state can be freed on another thread.
    pub(crate) fn drop_host(&mut self, mut host: Host, bytes: u64) {
        let frozen =
            (bytes >= INLINE_DROP_BYTES_MAX).then(|| (host.freeze(), host.live().cloned()));
        self.dismantle(&mut host);
        drop(host);
        self.drop_in_background(frozen, bytes);
    }

    /// Drops a value of about this size, on another thread if it is large.
    pub(crate) fn drop_in_background(&self, value: impl Send + 'static, bytes: u64) {
        if bytes >= INLINE_DROP_BYTES_MAX {
            let disk = self.log.disk().clone();
            self.log.disk().spawn(Box::pin(async move {
                // Without a thread it is dropped here.
                let _ = disk.spawn_blocking(Box::new(move || drop(value))).await;
            }));
        }
    }
}
