//! Reads from a host without changing it: queries, the check before a command is appended, facts about sessions for the
//! leader, and results of commands.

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

/// A command that may be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedCommand {
    /// The session of the command; `None` at level `None`.
    pub session: Option<SessionId>,
    /// The sequence number of the command.
    pub sequence: SequenceNumber,
    /// The client has received the outputs of all commands below this number.
    pub acknowledged_below: SequenceNumber,
    /// The id of the operation.
    pub operation: OperationId,
    /// When the command is answered.
    pub level: Level,
    /// Most that its output can take of the session's cache and the group's, overhead included.
    pub cached_bytes_max: u64,
}

/// A command that must not be appended. It was not applied and never will be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Its header is wrong: a mistake of the client's library.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The machine has no such command: a client of another version, or of another machine.
    #[error("the machine has no command {0}")]
    UnknownOperation(OperationId),
    /// The bytes are not of that operation.
    #[error("the bytes are not of command {0}")]
    Undecodable(OperationId),
}

/// A query without an answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The machine has no such query.
    #[error("the machine has no query {0}")]
    UnknownOperation(OperationId),
    /// The bytes are not of that query.
    #[error("the bytes are not of query {0}")]
    Undecodable(OperationId),
    /// The query panicked. It cannot have changed anything, so the group goes on.
    #[error("the query panicked: {message}")]
    Panicked {
        /// The message of the panic.
        message: String,
    },
    /// The host has stopped; another replica may answer.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// The facts about a session that a leader needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The client that opened it.
    pub client: ClientId,
    /// With which attempt.
    pub attempt: u64,
    /// The highest number that was applied.
    pub applied: SequenceNumber,
    /// Outputs below this are gone.
    pub acknowledged_below: SequenceNumber,
    /// Size of its kept outputs in bytes.
    pub cached_bytes: u64,
    /// The last event its client has received.
    pub events_received: u64,
    /// Events that were published to it.
    pub event_counter: u64,
    /// Log time of the last sign of its client, or as much later as new terms have extended it. The session does not
    /// expire before one timeout after this.
    pub refreshed: LogTime,
    /// How long it lives without a sign of its client.
    pub timeout_ns: u64,
}

/// What the host knows about the sequence number of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// Applied, or decided otherwise for ever: the code says which.
    Decided {
        /// The index of its entry.
        index: Index,
        /// The session's event counter before it ran.
        event_counter: u64,
        /// The result.
        code: Code,
        /// The encoded output.
        output: &'a [u8],
    },
    /// Applied, but the client let go of the output.
    Gone,
    /// Not applied yet.
    NotYet,
    /// The session is not open; the code says why.
    NoSession(Code),
}

impl Host {
    /// Checks a command's payload before it is appended.
    ///
    /// # Errors
    /// It must be refused; see [`Refusal`].
    pub fn check_command(&self, payload: &[u8]) -> Result<CheckedCommand, Refusal> {
        self.check_decoded(&CommandView::decode(payload)?)
    }

    /// The same, of a payload that was taken apart already.
    ///
    /// # Errors
    /// As for [`Self::check_command`].
    #[inline(always)]
    pub fn check_decoded(&self, command: &CommandView<'_>) -> Result<CheckedCommand, Refusal> {
        self.check_with_growth(command).map(|(checked, _)| checked)
    }

    /// The same, with the [memory that the command would take](crate::Apply::growth_bytes).
    ///
    /// # Errors
    /// As for [`Self::check_command`].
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

    /// The name that the type of the machine gives itself.
    #[must_use]
    pub fn type_name(&self) -> Option<&'static str> {
        self.machine_type.name
    }

    /// Can this command make the state larger? See [`Apply::GROWS_STATE`](crate::Apply::GROWS_STATE).
    #[must_use]
    pub fn grows_state(&self, operation: OperationId) -> bool {
        (self.machine_type.grows_state)(operation)
    }

    /// Must this command wait until there is room again? See [`Apply::needs_room`](crate::Apply::needs_room).
    #[must_use]
    pub fn needs_room(&self, operation: OperationId, bytes: &[u8], shortage: Shortage) -> bool {
        let mut needs_room = true;
        if let Some(machine) = &self.machine {
            // A panic here stops nothing, and the command waits.
            let _ = (self.guard)(&mut || {
                needs_room = self
                    .type_state
                    .admits(Role::Command(operation.number()), bytes)
                    && machine.needs_room(operation, bytes, shortage);
            });
        }
        needs_room
    }

    /// The payload of the machine's [cleanup](crate::Machine::cleanup), if the version in force has that command.
    #[must_use]
    pub fn cleanup(&self) -> Option<Vec<u8>> {
        let (machine, mut cleanup) = (self.machine.as_ref()?, None);
        // A panic here stops nothing.
        let _ = (self.guard)(&mut || cleanup = machine.cleanup());
        let (operation, bytes) = cleanup.filter(|_| self.rules >= Rules::TRUST)?;
        let payload = [CommandHeader::without_session(operation).bytes(), &bytes].concat();
        (!self.keeps(operation) && self.check_command(&payload).is_ok()).then_some(payload)
    }

    /// May clients send commands of level `None`?
    #[must_use]
    pub fn takes_loose_commands(&self) -> bool {
        self.machine_type.takes_loose_commands && self.rules >= Rules::EVENTS
    }

    fn check_operation(&self, command: &CommandView<'_>) -> Result<usize, Refusal> {
        let operation = command.operation;
        if operation == SKIP {
            let fits = command.bytes.is_empty() && command.session.is_some();
            return if fits {
                Ok(0)
            } else {
                Err(Refusal::Undecodable(operation))
            };
        }
        let mut checked = Err(Unfit::Undecodable);
        // A decoder that panics has not decoded, and there is no state that it could have hurt.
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

    /// Answers a query from the state as it is, appending the answer to `out`.
    ///
    /// # Errors
    /// There is no answer, and `out` is as it was; see [`QueryError`].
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
        let before = out.len();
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
            out.truncate(before);
        }
        outcome
    }

    /// The facts about a session that its client can use: it is open, and no operator has revoked it.
    #[must_use]
    #[inline(always)]
    pub fn session(&self, id: SessionId) -> Option<SessionView> {
        self.sessions
            .find_unrevoked(id)
            .map(|slot| self.view(self.sessions.at(slot)))
    }

    /// What an open session wants at a gap in its events. Since [`Rules::READERS`] the host only keeps this wish.
    #[must_use]
    pub fn overflow(&self, id: SessionId) -> Option<Overflow> {
        let slot = self.sessions.find(id)?;
        Some(self.sessions.at(slot).overflow)
    }

    /// The open session of a client, if it has one.
    #[must_use]
    pub fn session_of(&self, client: ClientId) -> Option<SessionId> {
        self.sessions.of_client(client)
    }

    /// Would a session of this client find a place? One that it has makes place for the next.
    #[must_use]
    pub fn has_place_for(&self, client: ClientId) -> bool {
        self.sessions.has_capacity_for(client, &self.limits)
    }

    /// The open sessions, by ascending id.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, SessionView)> {
        self.sessions
            .iter()
            .map(|session| (session.id, self.view(session)))
    }

    /// The number of open sessions.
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
            refreshed: self.sessions.refreshed(session),
            timeout_ns: session.timeout_ns,
        }
    }

    /// The result of a session's command.
    #[must_use]
    pub fn outcome(&self, session: SessionId, sequence: SequenceNumber) -> Outcome<'_> {
        let Some(slot) = self.sessions.find(session) else {
            return Outcome::NoSession(self.sessions.why_missing(session));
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

    /// The pending events of a session with numbers above `number`. If the first one is not the next, those before it
    /// are lost.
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
            !(it.is_cut_off_at(number.max(it.events_received)) && self.ends_overflowed_sessions())
        });
        session.map_or_else(PendingEventsIter::none, |it| it.events_after(number))
    }

    /// The events for which the answer to an applied command waits, if there are any.
    #[must_use]
    pub fn awaited(&self, session: SessionId, sequence: SequenceNumber) -> Option<&Arc<Awaited>> {
        let slot = self.sessions.find(session)?;
        self.sessions.at(slot).output(sequence)?.awaited()
    }

    /// How long such an answer waits at most, in log time.
    #[must_use]
    pub fn event_wait_ns_max(&self) -> u64 {
        u64::from(self.machine_type.event_wait_ms_max) * 1_000_000
    }

    /// Size of the outputs of a session that remain once its client needs none below `acknowledged_below`.
    #[must_use]
    pub fn kept_bytes(&self, session: SessionId, acknowledged_below: SequenceNumber) -> u64 {
        let slot = self.sessions.find(session);
        slot.map_or(0, |slot| {
            self.sessions.at(slot).kept_bytes(acknowledged_below)
        })
    }

    /// Size of all kept outputs. A leader admits commands as long as this and the outputs under way are below the
    /// limit.
    #[must_use]
    pub fn cached_bytes(&self) -> u64 {
        self.sessions.cached_bytes()
    }

    /// The limits in force.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The last entry that was applied.
    #[must_use]
    pub fn applied_index(&self) -> Index {
        self.applied_index
    }

    /// Log time of the last entry that was applied.
    #[must_use]
    pub fn log_time(&self) -> LogTime {
        self.log_time
    }

    /// Term of the last entry that was applied.
    #[must_use]
    pub fn term(&self) -> Term {
        self.term
    }

    /// Why the host has stopped, if it has.
    #[must_use]
    pub fn stopped(&self) -> Option<&Stopped> {
        self.stopped.as_deref()
    }

    /// What the machine says about its size. `None` if it says nothing, has stopped, or panics.
    #[must_use]
    pub fn fullness(&self) -> Option<Fullness> {
        let (machine, mut fullness) = (self.machine.as_ref()?, None);
        (self.guard)(&mut || fullness = machine.fullness()).ok()?;
        fullness
    }

    /// Shows the machine the commands that come next: see [`Machine::look_ahead`](crate::Machine::look_ahead).
    pub fn look_ahead(&self, next: NextCommand<'_>) {
        if let Some(machine) = &self.machine {
            // Other replicas may see other commands, so a panic must not stop this one.
            let _ = (self.guard)(&mut || machine.look_ahead(next));
        }
    }

    /// The machine's name, and the version that is in force.
    #[must_use]
    pub fn machine(&self) -> (&str, u32) {
        (&self.name, self.version)
    }

    /// A digest of everything here, for tests: equal hosts have equal digests. A host that has
    /// stopped has the digest of its sessions alone.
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
                .numbers()
                .into_iter()
                .for_each(|number| digest.number(number));
        }
        if let Some(machine) = &self.machine {
            machine.digest(&mut digest);
            let mut residual = Vec::new();
            machine.freeze(self.version).write(&mut residual);
            if let Some(live) = self.live().filter(|live| live.is_used()) {
                live.write(&mut residual);
            }
            digest.bytes(&residual);
            // The next entry stops the host.
            let _ = self.check_readable("`freeze` or `digest`");
        }
        digest.finish()
    }
}
