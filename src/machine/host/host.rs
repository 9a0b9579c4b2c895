//! Defines `Host`, which runs the state machine of one Raft group. It applies committed entries one by one, and returns
//! the answers for the clients.
//!
//! The host also holds the replicated state that every machine needs:
//!
//! * The client sessions, which ensure that a retried command is applied only once.
//! * The timers, and *log time*, which is a replicated clock that advances with the timestamps of the entries.
//! * The *effect chain*, a running hash of all results, which replicas compare to detect divergence.
//! * The settings, including the *rules* (the cluster version, which determines Margay's own behaviour).
//!
//! The main methods are:
//!
//! * `check_command` validates a command before it is appended, and `apply` applies it once it is committed.
//! * `answer` answers a query.
//! * `freeze` copies the state for a checkpoint (a snapshot), and `restore` creates a host from a checkpoint.
//!
//! If a call into the machine panics, an operator can get past it with a *skip entry* that names the call (see
//! `callbacks.rs`). A second form of skip entry names a whole log entry, which must then be passed to `apply_skipped`
//! instead of `apply`. Margay's server does not use the second form.
//!
//! Invariants:
//! * Entries are applied one by one, in index order, and log time never goes back.
//! * Two hosts of a group that applied the same entries have the same replicated state, provided that the machine is
//!   deterministic. This holds even if one of them was restored from a checkpoint in between.
//! * If the machine panics while an entry is applied, the machine is dropped. The host reports the panic and applies
//!   nothing more.

use crate::entries::input::Input;
use crate::entries::limits::Limits;
use crate::entries::settings::OutputLimit;
use crate::guard::Guard;
use crate::host::any_machine::AnyMachine;
use crate::host::handles::KeptState;
use crate::host::host_error::HostError;
use crate::host::pause::PausedCallback;
use crate::host::registry::{MachineType, Registry};
use crate::host::skips::Skips;
use crate::host::stopped::{AWAITS_STATE, LACKS_MEMORY, StopReason, Stopped};
use crate::host::type_state::TypeState;
use crate::interface::context::Place;
use crate::interface::timers::Timers;
use crate::results::answers::Answers;
use crate::results::code::Code;
use crate::results::effect_chain::EffectChain;
use crate::results::effects::Origin;
use crate::sessions::expiry_queue::ExpiryQueue;
use crate::sessions::session_table::SessionTable;
use crate::shared;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use margay_types::{Index, LogTime, OperationId, Rules, SessionId, Term};
use xxhash_rust::xxh3::xxh3_64;

/// The runner of one group's state machine. It applies committed entries, and provides the machine with sessions,
/// exactly-once commands, timers and events.
///
/// The fields are laid out in declaration order, so that those which every entry needs come first and share a few cache
/// lines.
#[repr(C, align(64))]
pub struct Host {
    pub(crate) chain: EffectChain,
    pub(crate) stopped: Option<Box<Stopped>>,
    pub(crate) applied_index: Index,
    pub(crate) log_time: LogTime,
    pub(crate) term: Term,
    /// The function through which the machine is called, so that its panics can be caught.
    pub(crate) guard: Guard,
    /// Tracks the log entries that the machine keeps as part of its state. `None` if the machine has no command that
    /// keeps its entry. This field is dropped before `machine`, so that dropping the machine releases no entries.
    pub(crate) kept_state: Option<Box<KeptState>>,
    pub(crate) machine: Option<Box<dyn AnyMachine>>,
    pub(crate) machine_type: &'static MachineType,
    pub(crate) limits: Limits,
    /// The maximum output size of each command according to the group's settings. `None` if this binary declares the
    /// same sizes.
    pub(crate) output_limits: Option<Box<[OutputLimit]>>,
    pub(crate) rules: Rules,
    /// The version of the state machine that the group uses.
    pub(crate) version: u32,
    /// The machine's timers. `None` until it sets its first timer.
    pub(crate) timers: Option<Box<Timers>>,
    /// The call into the machine that has paused in the middle of an entry. `None` between entries.
    pub(crate) pause: Option<Box<PausedCallback>>,
    /// The individual calls into the machine that have failed or that a skip entry names. `None` until there is such a
    /// call.
    pub(crate) skips: Option<Box<Skips>>,
    /// The base that [`Context::serial`](crate::Context::serial) adds to an index to get a serial number. It grows when
    /// indexes may have gone back, for example after a restore from a backup.
    pub(crate) serial_base: u64,
    /// The index of the last entry that changed the rules or the machine's version. Zero if this host has applied no
    /// such entry.
    pub(crate) upgraded_at: Index,
    /// The lowest `serial_base` at which the group serves clients. It keeps a group that was restored from a backup
    /// closed until its serial numbers have moved to a new range.
    pub(crate) serving_serial_base_min: u64,
    pub(crate) sessions: SessionTable,
    pub(crate) expiry: ExpiryQueue,
    /// The indexes of the entries that were passed to `apply_skipped`. An index is removed when the skip entry that
    /// names it is applied.
    pub(crate) skipped: shared::Map<u64, ()>,
    /// The name under which the machine is registered.
    pub(crate) name: Arc<str>,
    pub(crate) options: Arc<[u8]>,
    /// The result of comparing the machine's data types in this binary with the description of them that the group has
    /// stored.
    pub(crate) type_state: TypeState,
}

/// The entry that is being applied.
#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) index: Index,
    pub(crate) time: LogTime,
    pub(crate) term: Term,
    pub(crate) mode: ApplyMode,
}

impl Entry {
    /// Returns the index, time and session with which a command in this entry is passed to the machine.
    pub(crate) fn place(self, session: Option<SessionId>) -> Place {
        Place {
            index: self.index,
            time: self.time,
            session,
        }
    }

    /// Returns the data that distinguishes this entry from others with the same index. The effect chain hashes it.
    fn origin(self, input: &Input<'_>) -> Origin {
        let digest = if let Input::Command(command) = input {
            xxh3_64(command.bytes)
        } else {
            0
        };
        Origin {
            time: self.time.number(),
            term: self.term.number(),
            digest,
        }
    }
}

/// Whether an entry is applied normally, or skipped because a later skip entry names it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ApplyMode {
    Apply,
    Skip,
}

impl Host {
    /// Creates the host of a group that has applied no entries, with the newest version of the named state machine and
    /// the first cluster version (`Rules::FIRST`).
    ///
    /// # Errors
    /// Returns a [`HostError`] if the machine is unknown, the options or limits are invalid, or the machine's
    /// constructor panics.
    pub fn new(
        registry: &Registry,
        machine: &str,
        options: &[u8],
        limits: Limits,
    ) -> Result<Self, HostError> {
        let newest = registry.lookup(machine)?.version;
        Self::of_version(registry, (machine, newest), options, limits)
    }

    /// Creates the host of a group that has applied no entries, with the given version of the named state machine.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::new`].
    pub fn of_version(
        registry: &Registry,
        (machine, version): (&str, u32),
        options: &[u8],
        limits: Limits,
    ) -> Result<Self, HostError> {
        let machine_type = registry.lookup(machine)?;
        if !limits.is_legal() {
            return Err(HostError::Limits);
        }
        let mut constructed = None;
        (registry.guard)(&mut || constructed = Some((machine_type.new)(version, options)))
            .map_err(|message| HostError::Panicked { message })?;
        let constructed = constructed
            .expect("a guard calls what it is given")
            .map_err(|_| HostError::Options)?;
        let mut host = Self::for_registered_type(registry, machine)?;
        host.machine = Some(constructed);
        host.version = version;
        host.options = Arc::from(options);
        host.limits = limits;
        Ok(host)
    }

    /// Creates a stopped host in place of one that could not be created or restored, for example because this binary
    /// cannot run the group. The host applies nothing, and only reports `applied` and `reason`.
    #[must_use]
    pub fn refused(machine: &str, applied: Index, reason: &HostError) -> Self {
        static ABSENT: MachineType = MachineType::absent();
        let mut host = Self::without_machine(machine, &ABSENT, crate::guard::call);
        host.applied_index = applied;
        host.stopped = Some(Box::new(Stopped {
            index: applied.next(),
            operation: None,
            reason: StopReason::Refused,
            message: reason.to_string(),
        }));
        host
    }

    /// Creates a stopped host as a placeholder for a replica that has yet to receive the group's state.
    #[must_use]
    pub fn without_state(machine: &str) -> Self {
        Self::placeholder(machine, Index::ZERO, AWAITS_STATE)
    }

    /// Creates a stopped host as a placeholder for a replica whose state does not fit into the node's memory.
    #[must_use]
    pub fn without_memory(machine: &str, applied: Index) -> Self {
        Self::placeholder(machine, applied, LACKS_MEMORY)
    }

    /// Creates a stopped host as a placeholder for a replica whose checkpoint is still being read.
    #[must_use]
    pub fn being_built(machine: &str, applied: Index) -> Self {
        Self::placeholder(machine, applied, Stopped::BEING_BUILT)
    }

    fn placeholder(machine: &str, applied: Index, message: &str) -> Self {
        let mut host = Self::refused(machine, applied, &HostError::Checkpoint);
        if let Some(stopped) = &mut host.stopped {
            stopped.message = message.to_string();
        }
        host
    }

    /// Creates a host for the registered machine type `name`, but does not create the machine itself.
    pub(crate) fn for_registered_type(registry: &Registry, name: &str) -> Result<Self, HostError> {
        let mut host = Self::without_machine(name, registry.lookup(name)?, registry.guard);
        host.type_state = TypeState::new(registry.types(name).cloned());
        Ok(host)
    }

    fn without_machine(name: &str, machine_type: &'static MachineType, guard: Guard) -> Self {
        Self {
            name: Arc::from(name),
            machine_type,
            options: Arc::from([]),
            type_state: TypeState::default(),
            limits: Limits::default(),
            output_limits: None,
            rules: Rules::FIRST,
            version: machine_type.version,
            guard,
            kept_state: machine_type.has_kept_commands.then(Box::default),
            machine: None,
            stopped: None,
            timers: None,
            pause: None,
            skips: None,
            serial_base: 0,
            upgraded_at: Index::ZERO,
            serving_serial_base_min: 0,
            sessions: SessionTable::default(),
            expiry: ExpiryQueue::default(),
            chain: EffectChain::new(),
            skipped: shared::Map::new(),
            applied_index: Index::ZERO,
            log_time: LogTime::ZERO,
            term: Term::ZERO,
        }
    }

    /// Applies the committed entry at `index`, and adds the results to `answers`.
    ///
    /// # Errors
    /// Fails if the host has stopped, at this entry or before. The entry then counts as not applied.
    ///
    /// # Panics
    /// Panics if `index` does not directly follow the applied index, which is a bug in the caller.
    pub fn apply(
        &mut self,
        index: Index,
        log_time: LogTime,
        term: Term,
        input: Input<'_>,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        let entry = self.begin_entry(index, log_time, term, ApplyMode::Apply)?;
        self.apply_entry(entry, input, answers)?;
        match self.is_paused() {
            true => self.resume_to_end(entry, input, answers),
            false => Ok(()),
        }
    }

    /// Skips the committed entry at `index`, because a later committed skip entry names it. A skipped command uses up
    /// its sequence number, and its result is the error `Skipped`. For an entry that cannot be decoded, pass
    /// `Input::Tick`.
    ///
    /// Due timers still fire. In cluster versions after `Rules::FIRST`, a skipped entry that closes or expires sessions
    /// still ends them, but the state machine is not notified.
    ///
    /// # Errors
    /// Fails if the host has stopped before, or stops at this entry, for example because a timer panics.
    ///
    /// # Panics
    /// Panics if `index` does not directly follow the applied index, or if the entry is already partly applied.
    pub fn apply_skipped(
        &mut self,
        index: Index,
        log_time: LogTime,
        term: Term,
        input: Input<'_>,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        let entry = self.begin_entry(index, log_time, term, ApplyMode::Skip)?;
        assert!(
            !self.is_paused(),
            "entry {index} is skipped after it has begun"
        );
        self.skipped.insert(index.number(), ());
        self.apply_entry(entry, input, answers)?;
        // Timers fire at a skipped entry, too.
        self.resume_to_end(entry, input, answers)
    }

    /// Checks that the entry may be applied next, and returns its description. Stops the host if the entry's time or
    /// term is lower than that of the previous entry.
    #[inline(always)]
    pub(super) fn begin_entry(
        &mut self,
        index: Index,
        time: LogTime,
        term: Term,
        mode: ApplyMode,
    ) -> Result<Entry, Stopped> {
        if let Some(stopped) = &self.stopped {
            return Err((**stopped).clone());
        }
        assert!(
            index == self.applied_index.next(),
            "entry {index} does not follow {}",
            self.applied_index
        );
        if time < self.log_time || term < self.term {
            let message = format!(
                "from time {} and term {} to {time} and {term}",
                self.log_time, self.term
            );
            return Err(self.stop(index, None, StopReason::WentBack, message));
        }
        Ok(Entry {
            index,
            time,
            term,
            mode,
        })
    }

    /// Applies an entry: fires the due timers, applies `input`, and advances the effect chain and the applied index.
    ///
    /// Returns early if the machine pauses. Calling this again with the same entry resumes the work.
    pub(super) fn apply_entry(
        &mut self,
        entry: Entry,
        input: Input<'_>,
        answers: &mut Answers,
    ) -> Result<(), Stopped> {
        if self.pause.is_some() {
            self.resume(entry, answers)?;
        } else {
            self.chain.begin(entry.index, &mut answers.effects);
            if self.timers.is_some() {
                self.fire_timers(entry, &mut answers.effects)?;
            }
        }
        if self.pause.is_some() {
            return Ok(());
        }
        let code = if let Input::Command(command) = &input {
            self.apply_command(entry, command, answers)?
        } else {
            self.apply_non_command(entry, input, answers)?
        };
        if self.pause.is_some() {
            return Ok(());
        }
        let origin = (self.rules >= Rules::HEALING).then(|| entry.origin(&input));
        if answers.effects.side.may_be_nonempty {
            self.end_overflowed(entry, answers)?;
        }
        if self.kept_state.is_some() {
            self.apply_kept_changes(entry, &mut answers.effects.side)?;
        }
        self.chain
            .finish(entry.index, code, origin.as_ref(), &mut answers.effects);
        self.applied_index = entry.index;
        self.log_time = entry.time;
        self.term = entry.term;
        assert!(
            self.sessions.floors().refreshed <= self.log_time,
            "all sessions were heard from at {}, and {} was applied at {}",
            self.sessions.floors().refreshed,
            entry.index,
            self.log_time
        );
        Ok(())
    }

    /// Applies an entry that is not a command. Returns `Code::Output` for plain success, even if there is no output.
    #[cold]
    #[inline(never)]
    fn apply_non_command(
        &mut self,
        entry: Entry,
        input: Input<'_>,
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        Ok(match input {
            Input::Command(_) => unreachable!("commands have a path of their own"),
            Input::NoOp => self.apply_new_term(entry),
            Input::Open(_) | Input::Refresh(_) | Input::Settings(_) | Input::Raise(_)
                if entry.mode == ApplyMode::Skip =>
            {
                Code::Skipped
            }
            Input::Close(_) | Input::Expire(_)
                if entry.mode == ApplyMode::Skip && self.rules == Rules::FIRST =>
            {
                Code::Skipped
            }
            Input::Open(open) => self.apply_open(entry, open, answers)?,
            Input::Close(session) => self.apply_close(entry, session, answers)?,
            Input::Expire(sessions) => self.apply_expire(entry, sessions, answers)?,
            Input::Refresh(refreshes) => self.apply_refresh(entry, refreshes, answers),
            Input::Settings(limits) => {
                self.limits = limits;
                Code::Output
            }
            Input::Raise(settings) => self.apply_settings(entry, &settings, answers)?,
            Input::Skip(skipped) => self.apply_skip(entry, skipped)?,
            Input::SkipCallback(callback) => self.apply_callback_skip(entry, callback)?,
            Input::Configuration | Input::Tick | Input::Checkpoint => Code::Output,
        })
    }

    /// Applies a skip entry that names the entry at `skipped`. If the host has already applied that entry normally, it
    /// stops with `SkipCameLate`.
    fn apply_skip(&mut self, entry: Entry, skipped: Index) -> Result<Code, Stopped> {
        if skipped >= entry.index || self.skipped.remove(&skipped.number()) {
            return Ok(Code::Skipped);
        }
        Err(self.stop(entry.index, None, StopReason::SkipCameLate, String::new()))
    }

    /// Stops the host because this binary cannot decode the entry at `index`.
    pub fn stop_unfit(&mut self, index: Index) -> Stopped {
        self.stop(index, None, StopReason::Unfit, String::new())
    }

    /// Stops the host for a reason that the caller has detected, such as a divergence from the other replicas.
    pub fn stop_by(&mut self, reason: StopReason, message: String) -> Stopped {
        self.stop(self.applied_index, None, reason, message)
    }

    /// Stops the host, so that it applies no more entries. The machine is dropped inside the panic guard, because the
    /// destructors of a machine that has panicked may panic too.
    #[cold]
    pub(crate) fn stop(
        &mut self,
        index: Index,
        operation: Option<OperationId>,
        reason: StopReason,
        message: String,
    ) -> Stopped {
        assert!(
            self.stopped.is_none(),
            "{reason} at {index}, and before: {:?}",
            self.stopped
        );
        self.pause = None;
        let mut machine = self.machine.take();
        match &mut self.kept_state {
            Some(kept_state) => kept_state.tear_down(self.guard, machine),
            None => drop((self.guard)(&mut || drop(machine.take()))),
        }
        let stopped = Stopped {
            index,
            operation,
            reason,
            message,
        };
        self.stopped = Some(Box::new(stopped.clone()));
        stopped
    }
}
