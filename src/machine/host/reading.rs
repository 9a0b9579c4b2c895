//! Provides read-only access to a `Host`, which runs a Raft group's state machine: queries, the validation of a command
//! before it is appended, the state of sessions, and the results of commands.
//!
//! A client numbers the commands of its session. The host caches the output of each command until the client
//! acknowledges it, so that a retry gets the same result. The host also stores each session's *events* (notifications
//! from the machine), within limits, until the client's acknowledgement is logged.
//!
//! *Log time* is the group's replicated clock. The *rules* are the cluster version that the group uses. Calls into the
//! machine go through `guard`, which can catch panics. Only `digest`, which is meant for tests, calls the machine
//! directly.

use crate::encoding::digest::Digest;
use crate::entries::command_header::{CommandHeader, CommandView, HeaderError, Level};
use crate::entries::limits::{Limits, OUTPUT_OVERHEAD_BYTES};
use crate::host::host::Host;
use crate::host::stopped::Stopped;
use crate::interface::context::View;
use crate::interface::fullness::{Fullness, Shortage};
use crate::interface::operations::{SKIP, Unfit};
use crate::interface::upcoming::NextCommand;
use crate::results::code::Code;
use crate::results::event::{Awaited, Event};
use crate::sessions::pending_events::PendingEventsIter;
use crate::sessions::session::{SequenceStatus, Session};
use crate::types::shape::Role;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::{
    ClientId, Index, LogTime, OperationId, Overflow, Rules, SequenceNumber, SessionId, Term,
};

/// The header fields of a command that has passed validation, and may be appended to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedCommand {
    /// The command's session. Absent for a command sent with `Level::None`, which needs no session.
    pub session: Option<SessionId>,
    /// The sequence number of the command.
    pub sequence: SequenceNumber,
    /// The client has received the outputs of all commands below this number.
    pub acknowledged_below: SequenceNumber,
    /// The id of the operation.
    pub operation: OperationId,
    /// The consistency level, which determines when the command is answered.
    pub level: Level,
    /// The most bytes that the command's cached output can take, including the fixed overhead. This omits the list of
    /// event receivers that is cached with the output of a `Linearizable` command.
    pub cached_bytes_max: u64,
}

/// The reason why a command must not be appended to the log. The same command may be accepted after an upgrade of the
/// group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The command's header is invalid, which is a bug in the client library.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The group's version of the state machine has no such command. The client was written for another version or
    /// another machine.
    #[error("the machine has no command {0}")]
    UnknownOperation(OperationId),
    /// The bytes cannot be decoded as this command, or fail its validation. For example, the value is nested too
    /// deeply, or uses an enum variant that the group does not accept yet.
    #[error("the bytes are not of command {0}")]
    Undecodable(OperationId),
}

/// The reason why a query could not be answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The state machine has no such query.
    #[error("the machine has no query {0}")]
    UnknownOperation(OperationId),
    /// The bytes cannot be decoded as this query, or fail its validation, for example because they are nested too
    /// deeply.
    #[error("the bytes are not of query {0}")]
    Undecodable(OperationId),
    /// The query panicked. A query cannot change the state, so the group continues.
    #[error("the query panicked: {message}")]
    Panicked {
        /// The message of the panic.
        message: String,
    },
    /// The host has stopped, or its state cannot be read, for example because a restore is incomplete. Another replica
    /// may answer.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// A summary of a session's state, copied out of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The client that opened the session.
    pub client: ClientId,
    /// The number of the client's attempt that opened this session. A client numbers its attempts to open a session.
    pub attempt: u64,
    /// The highest sequence number that was applied.
    pub applied: SequenceNumber,
    /// The outputs of commands with lower sequence numbers have been acknowledged and dropped.
    pub acknowledged_below: SequenceNumber,
    /// The total size of the session's cached outputs, in bytes.
    pub cached_bytes: u64,
    /// The number of the last event that the client has acknowledged through the log.
    pub events_received: u64,
    /// The number of events that were published to the session.
    pub event_counter: u64,
    /// The log time at which the session's timeout last restarted. That is the time of the client's last logged
    /// activity, or later if the timeout was extended, for example by a new term.
    pub refreshed: LogTime,
    /// How long the session stays open while its client is silent, in nanoseconds.
    pub timeout_ns: u64,
}

/// The outcome of the command with a given session and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// The result is final: the command was applied, or it was skipped and will never be applied.
    Decided {
        /// The index of the command's entry.
        index: Index,
        /// The number of events that had been published to the session before the command ran.
        event_counter: u64,
        /// The result code, which shows whether the command was applied.
        code: Code,
        /// The encoded output.
        output: &'a [u8],
    },
    /// The result is final, but the client has acknowledged it, so it is no longer cached.
    Gone,
    /// The command has not been applied yet.
    NotYet,
    /// The session is not open. The code gives the reason.
    NoSession(Code),
}

impl Host {
    /// Validates a command's payload before it is appended to the log.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if the command must not be appended.
    pub fn check_command(&self, payload: &[u8]) -> Result<CheckedCommand, Refusal> {
        self.check_decoded(&CommandView::decode(payload)?)
    }

    /// Validates a command whose header is already decoded, before it is appended to the log.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::check_command`].
    #[inline(always)]
    pub fn check_decoded(&self, command: &CommandView<'_>) -> Result<CheckedCommand, Refusal> {
        self.check_with_growth(command).map(|(checked, _)| checked)
    }

    /// Validates a command like `check_decoded`. Also returns the machine's estimate of the [memory that applying the
    /// command would take](crate::Apply::growth_bytes).
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::check_command`].
    #[inline(always)]
    pub fn check_with_growth(
        &self,
        command: &CommandView<'_>,
    ) -> Result<(CheckedCommand, usize), Refusal> {
        if self.is_from_later_version(command.operation) && command.operation != SKIP {
            return Err(Refusal::UnknownOperation(command.operation));
        }
        let growth_bytes = self.check_operation(command)?;
        let largest = self.largest_output(command.operation);
        let output_bytes = largest.min(self.limits.output_bytes_max as usize);
        let checked = CheckedCommand {
            session: command.session,
            sequence: command.sequence,
            acknowledged_below: command.acknowledged_below,
            operation: command.operation,
            level: command.level,
            cached_bytes_max: OUTPUT_OVERHEAD_BYTES + output_bytes as u64,
        };
        Ok((checked, growth_bytes))
    }

    /// Returns the name that the state machine's type declares in `Machine::NAME`.
    #[must_use]
    pub fn type_name(&self) -> Option<&'static str> {
        self.machine_type.name
    }

    /// Returns whether this command can make the state larger. See [`Apply::GROWS_STATE`](crate::Apply::GROWS_STATE).
    #[must_use]
    pub fn grows_state(&self, operation: OperationId) -> bool {
        (self.machine_type.grows_state)(operation)
    }

    /// Returns whether this command must be refused while disk space or memory is short. See
    /// [`Apply::needs_room`](crate::Apply::needs_room).
    #[must_use]
    pub fn needs_room(&self, operation: OperationId, bytes: &[u8], shortage: Shortage) -> bool {
        let mut needs_room = true;
        if let Some(machine) = &self.machine {
            // A panic here does not stop the host. It leaves `needs_room` true.
            let _ = (self.guard)(&mut || {
                needs_room = self
                    .type_state
                    .admits(Role::Command(operation.number()), bytes)
                    && machine.needs_room(operation, bytes, shortage);
            });
        }
        needs_room
    }

    /// Returns the state machine's estimate of how many items of its state this command changes. See
    /// [`Apply::changed_items`](crate::Apply::changed_items).
    #[must_use]
    pub fn changed_items(&self, operation: OperationId, bytes: &[u8]) -> usize {
        let mut items = 1;
        if let Some(machine) = &self.machine {
            // A panic here does not stop the host. It leaves the estimate at 1.
            let _ = (self.guard)(&mut || {
                if self
                    .type_state
                    .admits(Role::Command(operation.number()), bytes)
                {
                    items = machine.changed_items(operation, bytes);
                }
            });
        }
        items
    }

    /// Returns the payload of the state machine's [cleanup](crate::Machine::cleanup) command, which frees space.
    ///
    /// Returns `None` if the machine offers no such command, if the cluster version is below `Rules::TRUST`, or if the
    /// command fails validation. Also returns `None` if the machine would keep the command's log entry as part of its
    /// state.
    #[must_use]
    pub fn cleanup(&self) -> Option<Vec<u8>> {
        let (machine, mut cleanup) = (self.machine.as_ref()?, None);
        // A panic here does not stop the host.
        let _ = (self.guard)(&mut || cleanup = machine.cleanup());
        let (operation, bytes) = cleanup.filter(|_| self.rules >= Rules::TRUST)?;
        let payload = [CommandHeader::without_session(operation).bytes(), &bytes].concat();
        (!self.keeps(operation) && self.check_command(&payload).is_ok()).then_some(payload)
    }

    /// Returns whether clients may send *loose* commands, which have no session (`Level::None`).
    #[must_use]
    pub fn takes_loose_commands(&self) -> bool {
        self.machine_type.takes_loose_commands && self.rules >= Rules::EVENTS
    }

    /// Checks that the machine knows the command and can decode it. Returns the estimated memory, in bytes, that
    /// applying it would take.
    ///
    /// `SKIP` is the no-op with which a client abandons a command. It needs a session, and has no arguments.
    fn check_operation(&self, command: &CommandView<'_>) -> Result<usize, Refusal> {
        let operation = command.operation;
        if operation == SKIP {
            let is_valid = command.bytes.is_empty() && command.session.is_some();
            return if is_valid {
                Ok(0)
            } else {
                Err(Refusal::Undecodable(operation))
            };
        }
        let mut checked = Err(Unfit::Undecodable);
        // If a decoder panics, the command counts as undecodable. The host continues, because decoding cannot change
        // the state.
        let check = &mut || {
            if !self
                .type_state
                .admits(Role::Command(operation.number()), command.bytes)
            {
                return;
            }
            checked = match &self.machine {
                Some(machine) => machine.growth_bytes(operation, command.bytes),
                None => (self.machine_type.check)(operation, command.bytes).map(|_| 0),
            }
        };
        let _ = (self.guard)(check);
        checked.map_err(|unfit| match unfit {
            Unfit::Unknown => Refusal::UnknownOperation(operation),
            Unfit::Undecodable => Refusal::Undecodable(operation),
        })
    }

    /// Answers a query from the current state, and appends the encoded answer to `out`.
    ///
    /// # Errors
    /// Returns a [`QueryError`] if the query cannot be answered. `out` is then unchanged.
    pub fn answer(
        &self,
        operation: OperationId,
        query: &[u8],
        session: Option<SessionId>,
        out: &mut Vec<u8>,
    ) -> Result<(), QueryError> {
        let Some(machine) = &self.machine else {
            let stopped = self
                .stopped()
                .expect("a host without a machine has stopped");
            return Err(QueryError::Stopped(stopped.clone()));
        };
        let view = View {
            index: self.applied_index,
            time: self.log_time,
            session,
        };
        self.check_readable("a query")?;
        let length_before = out.len();
        let mut answered = Err(Unfit::Undecodable);
        let guarded = (self.guard)(&mut || {
            if self
                .type_state
                .admits(Role::Query(operation.number()), query)
            {
                answered = machine.answer(operation, query, &view, out);
            }
        });
        let outcome = match guarded {
            Err(message) => Err(QueryError::Panicked { message }),
            Ok(()) => answered.map_err(|unfit| match unfit {
                Unfit::Unknown => QueryError::UnknownOperation(operation),
                Unfit::Undecodable => QueryError::Undecodable(operation),
            }),
        };
        let outcome = (self.check_readable("a query").map_err(QueryError::Stopped)).and(outcome);
        if outcome.is_err() {
            out.truncate(length_before);
        }
        outcome
    }

    /// Returns the state of a session if its client can still use it, which means that it is open and no operator has
    /// revoked it.
    #[must_use]
    #[inline(always)]
    pub fn session(&self, id: SessionId) -> Option<SessionView> {
        self.sessions
            .find_unrevoked(id)
            .map(|slot| self.view(self.sessions.at(slot)))
    }

    /// Returns an open session's overflow policy, which says whether the session ends if its unacknowledged events must
    /// be dropped. Since [`Rules::READERS`], the host only stores the policy, and the caller must enforce it.
    #[must_use]
    pub fn overflow(&self, id: SessionId) -> Option<Overflow> {
        let slot = self.sessions.find(id)?;
        Some(self.sessions.at(slot).overflow)
    }

    /// Returns the open session of a client, if it has one.
    #[must_use]
    pub fn session_of(&self, client: ClientId) -> Option<SessionId> {
        self.sessions.of_client(client)
    }

    /// Returns whether the limit on the number of sessions allows `client` to open a session. A client that already has
    /// an open session is within the limit, because the new session replaces the old one.
    #[must_use]
    pub fn has_place_for(&self, client: ClientId) -> bool {
        self.sessions.has_capacity_for(client, &self.limits)
    }

    /// Returns the open sessions, by ascending id.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, SessionView)> {
        self.sessions
            .iter()
            .map(|session| (session.id, self.view(session)))
    }

    /// Returns the number of open sessions.
    #[must_use]
    pub fn session_count(&self) -> usize {
        self.sessions.len()
    }

    #[inline(always)]
    pub(super) fn view(&self, session: &Session) -> SessionView {
        SessionView {
            client: session.client,
            attempt: session.attempt,
            applied: session.applied(),
            acknowledged_below: session.acknowledged_below(),
            cached_bytes: session.cached_bytes(),
            events_received: session.events_received,
            event_counter: session.event_counter,
            refreshed: self.sessions.timeout_start(session),
            timeout_ns: session.timeout_ns,
        }
    }

    /// Returns the outcome of the command with the given session and sequence number.
    #[must_use]
    pub fn outcome(&self, session: SessionId, sequence: SequenceNumber) -> Outcome<'_> {
        let Some(slot) = self.sessions.find(session) else {
            return Outcome::NoSession(self.sessions.why_unusable(session));
        };
        let session = self.sessions.at(slot);
        match session.sequence_status(sequence) {
            SequenceStatus::Next | SequenceStatus::Ahead => Outcome::NotYet,
            SequenceStatus::Duplicate => match session.output(sequence) {
                None => Outcome::Gone,
                Some(output) => Outcome::Decided {
                    index: output.index,
                    event_counter: output.event_counter,
                    code: output.code,
                    output: output.bytes(),
                },
            },
        }
    }

    /// Returns the stored events of a session whose numbers are above `number`, each with its number. If the first one
    /// is not `number + 1`, the events in between are no longer stored.
    ///
    /// Before `Rules::READERS`, there is an exception for the policy `Overflow::EndSession`: if the session has missed
    /// an event, no events are returned.
    #[inline]
    pub fn events_after(
        &self,
        session: SessionId,
        number: u64,
    ) -> impl Iterator<Item = (u64, Event<'_>)> {
        let session = self
            .sessions
            .find(session)
            .map(|slot| self.sessions.at(slot));
        let session = session.filter(|it| {
            !(it.has_fatal_gap_after(number.max(it.events_received))
                && self.ends_overflowed_sessions())
        });
        session.map_or_else(PendingEventsIter::empty, |it| it.events_after(number))
    }

    /// Returns the event deliveries that the answer to an applied `Linearizable` command must wait for, if there are
    /// any.
    #[must_use]
    pub fn awaited(&self, session: SessionId, sequence: SequenceNumber) -> Option<&Arc<Awaited>> {
        let slot = self.sessions.find(session)?;
        self.sessions.at(slot).output(sequence)?.awaited()
    }

    /// Returns the maximum time for which the answer to a `Linearizable` command waits for the delivery of its events,
    /// in nanoseconds of log time.
    #[must_use]
    pub fn event_wait_ns_max(&self) -> u64 {
        u64::from(self.machine_type.event_wait_ms_max) * 1_000_000
    }

    /// Returns the total size, in bytes, of the session's cached outputs with sequence numbers from
    /// `acknowledged_below` on. These outputs stay cached when the client acknowledges the earlier ones.
    #[must_use]
    pub fn kept_bytes(&self, session: SessionId, acknowledged_below: SequenceNumber) -> u64 {
        let slot = self.sessions.find(session);
        slot.map_or(0, |slot| {
            self.sessions.at(slot).cached_bytes_from(acknowledged_below)
        })
    }

    /// Returns the total size of the cached outputs of all sessions, in bytes. A leader refuses commands when this size
    /// nears `Limits::group_cache_bytes_max`.
    #[must_use]
    pub fn cached_bytes(&self) -> u64 {
        self.sessions.cached_bytes()
    }

    /// Returns the group's current limits.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Returns the index of the last applied entry.
    #[must_use]
    pub fn applied_index(&self) -> Index {
        self.applied_index
    }

    /// Returns the log time (the group's replicated clock) of the last applied entry.
    #[must_use]
    pub fn log_time(&self) -> LogTime {
        self.log_time
    }

    /// Returns the term of the last applied entry.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// Returns why the host has stopped, or `None` if it is running.
    #[must_use]
    pub fn stopped(&self) -> Option<&Stopped> {
        self.stopped.as_deref()
    }

    /// Returns the state machine's report of how full it is. Returns `None` if the machine makes no report or panics,
    /// or if the host has stopped.
    #[must_use]
    pub fn fullness(&self) -> Option<Fullness> {
        let (machine, mut fullness) = (self.machine.as_ref()?, None);
        (self.guard)(&mut || fullness = machine.fullness()).ok()?;
        fullness
    }

    /// Shows the state machine the upcoming commands, so that it can prefetch their data. See
    /// [`Machine::look_ahead`](crate::Machine::look_ahead).
    pub fn look_ahead(&self, next: NextCommand<'_>) {
        if let Some(machine) = &self.machine {
            // Other replicas may look ahead at different commands, so a panic here must not stop this replica.
            let _ = (self.guard)(&mut || machine.look_ahead(next));
        }
    }

    /// Returns the name of the state machine, and the version of it that the group uses.
    #[must_use]
    pub fn machine(&self) -> (&str, u32) {
        (&self.name, self.version)
    }

    /// Returns a digest of the host's state, for tests. Equal hosts have equal digests. The digest of a stopped host
    /// omits the state machine, which has been dropped.
    #[must_use]
    pub fn digest(&self) -> [u8; 16] {
        let mut digest = Digest::new();
        digest.number(self.applied_index.number());
        digest.number(self.log_time.number());
        digest.bytes(&self.chain.value());
        digest.number(self.serial_base);
        self.sessions.digest(&mut digest);
        for timer in self.timers.iter().flat_map(|timers| timers.iter()) {
            timer
                .as_array()
                .into_iter()
                .for_each(|number| digest.number(number));
        }
        if let Some(machine) = &self.machine {
            machine.digest(&mut digest);
            let mut residual = Vec::new();
            machine.freeze(self.version).write(&mut residual);
            if let Some(live) = self.live().filter(|live| live.has_ever_kept()) {
                live.write(&mut residual);
            }
            digest.bytes(&residual);
            // A machine can keep log entries as part of its state, but must not release one in a read-only call.
            // `check_readable` records such a release, so that the host stops at the next entry.
            let _ = self.check_readable("`freeze` or `digest`");
        }
        digest.finish()
    }
}
