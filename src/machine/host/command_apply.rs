//! Applies commands. The commands of a session are applied exactly once and in order. A command without a session is
//! simply executed.
//!
//! Clients retry commands, so the log can contain a command several times, or out of order. Each session therefore
//! records the highest sequence number that it has applied, and caches each output until the client acknowledges it.
//! The sequence number of a command decides what happens:
//!
//! ```text
//!   sequence <= applied       not executed again; answered with the cached output, or with `OutputGone`
//!   sequence == applied + 1   executed, if the limits on unacknowledged outputs allow; the output is cached
//!   sequence >  applied + 1   not executed; refused with `NotNext`, and the number can be used again
//! ```

use crate::entries::command_digest::CommandDigest;
use crate::entries::command_header::{CommandView, Level};
use crate::entries::limits::OUTPUT_OVERHEAD_BYTES;
use crate::entries::payload::Callback;
use crate::host::host::{ApplyMode, Entry, Host};
use crate::host::pause::CallbackCause;
use crate::host::stopped::{StopReason, Stopped};
use crate::interface::operations::{Call, SKIP, Unfit};
use crate::results::answers::{Answers, HostAnswer, Recipient};
use crate::results::code::Code;
use crate::results::effects::Effects;
use crate::results::event::Awaited;
use crate::sessions::session::{CachedOutput, SequenceStatus};
use crate::shared::session_map::Slot;
use alloc::collections::BTreeMap;
use alloc::string::String;
use margay_types::mutant::{self, Mutant};
use margay_types::{Rules, SequenceNumber, SessionId};

impl Host {
    /// Executes, refuses or deduplicates a command, and adds its answer to `answers`. Returns its result code.
    pub(crate) fn apply_command(
        &mut self,
        entry: Entry,
        command: &CommandView<'_>,
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        let declared_bytes_max = self.largest_output(command.operation);
        let output_bytes_max = declared_bytes_max.min(self.limits.output_bytes_max as usize);
        let Some(session) = command.session else {
            return self.apply_without_session(entry, (command, output_bytes_max), answers);
        };
        let recipient = Recipient::Command {
            session,
            sequence: command.sequence,
        };
        let Some(slot) = self.sessions.find_unrevoked(session) else {
            let code = self.sessions.why_unusable(session);
            refuse(entry, recipient, code, answers);
            return Ok(code);
        };
        self.sessions.on_activity(
            slot,
            entry.time,
            command.acknowledged_below,
            command.events_received,
        );
        if self.sessions.at(slot).event_counter > 0 {
            self.trim_events(entry, slot, &mut answers.effects.side);
        }
        match self.sessions.at(slot).sequence_status(command.sequence) {
            SequenceStatus::Duplicate if mutant::is(Mutant::DuplicateExecuted) => {
                let event_counter = self.sessions.at(slot).event_counter;
                let code =
                    self.execute(entry, (command, output_bytes_max), &mut answers.effects)?;
                answers.push_with_current_output(recipient, entry.index, event_counter, code);
                Ok(code)
            }
            SequenceStatus::Duplicate => Ok(self.answer_duplicate(entry, slot, command, answers)),
            SequenceStatus::Ahead => {
                let next = self.sessions.at(slot).applied().next();
                let output = answers.effects.output_mut();
                output.extend_from_slice(&next.number().to_le_bytes());
                refuse(entry, recipient, Code::NotNext, answers);
                Ok(Code::NotNext)
            }
            SequenceStatus::Next => {
                if let Err(code) = self.check_limits(slot, (command, output_bytes_max)) {
                    refuse(entry, recipient, code, answers);
                    return Ok(code);
                }
                self.apply_next(entry, slot, (command, output_bytes_max), answers)
            }
        }
    }

    /// Executes the session's next command, and caches its result. If the machine pauses in the middle of the command,
    /// returns without answering or caching.
    fn apply_next(
        &mut self,
        entry: Entry,
        slot: Slot,
        (command, output_bytes_max): (&CommandView<'_>, usize),
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        let (sequence, session) = (command.sequence, self.sessions.id_at(slot));
        let session_state = self.sessions.at(slot);
        let (event_counter, applied) = (session_state.event_counter, session_state.applied());
        assert!(
            sequence == applied.next(),
            "command {sequence} of session {session} is applied behind {applied}"
        );
        let timer_event_count = answers.events().len();
        let code = self.execute(entry, (command, output_bytes_max), &mut answers.effects)?;
        if self.pause.is_some() {
            return Ok(code);
        }
        let recipient = Recipient::Command { session, sequence };
        answers.push_with_current_output(recipient, entry.index, event_counter, code);
        let mut cached =
            CachedOutput::new(entry.index, event_counter, code, answers.effects.output());
        if self.rules >= Rules::GRACE {
            cached.digest = CommandDigest::of(command);
        }
        if command.level == Level::Linearizable && answers.events().len() > timer_event_count {
            cached = cached.with_awaited(events_to_await(
                entry,
                &answers.events()[timer_event_count..],
            ));
        }
        self.sessions.cache_output(slot, cached);
        Ok(code)
    }

    #[inline(never)]
    fn apply_without_session(
        &mut self,
        entry: Entry,
        (command, output_bytes_max): (&CommandView<'_>, usize),
        answers: &mut Answers,
    ) -> Result<Code, Stopped> {
        assert!(
            command.session.is_none(),
            "command {} of {:?} is applied as if it had no session",
            command.sequence,
            command.session
        );
        let code = self.execute(entry, (command, output_bytes_max), &mut answers.effects)?;
        if self.pause.is_none() {
            answers.push_with_current_output(Recipient::WithoutSession, entry.index, 0, code);
        }
        Ok(code)
    }

    /// Runs the command in the state machine, which appends its output to `effects`. Returns `Code::Output` on success.
    ///
    /// The command is not run if an operator has skipped it, or if it is `SKIP`, with which a client abandons a
    /// sequence number. The host stops if the machine cannot decode the command, panics, or overwrites the bytes that
    /// precede its output in the buffer.
    #[inline(always)]
    fn execute(
        &mut self,
        entry: Entry,
        (command, output_bytes_max): (&CommandView<'_>, usize),
        effects: &mut Effects,
    ) -> Result<Code, Stopped> {
        if entry.mode == ApplyMode::Skip {
            return Ok(Code::Skipped);
        }
        if command.operation == SKIP {
            return Ok(Code::SkippedByClient);
        }
        let call = Call {
            operation: command.operation,
            bytes: command.bytes,
            place: entry.place(command.session),
        };
        let cause = CallbackCause::Command(command.operation);
        let result = match self.kept_state {
            None => self.call(entry, cause, effects, |machine, scope, out| {
                machine.apply(call, scope, out)
            }),
            Some(_) => self.call_keeping(entry, call, effects),
        };
        match result? {
            Some(Ok(())) => {}
            Some(Err(Unfit::Unknown | Unfit::Undecodable)) => {
                let operation = Some(command.operation);
                return Err(self.stop(entry.index, operation, StopReason::Unfit, String::new()));
            }
            None => return Ok(Code::Skipped),
        }
        if !self.chain.is_header_intact(entry.index, effects) {
            let message = String::from(
                "`encode` of its output removed bytes from the buffer, but may only append",
            );
            return Err(self.fail(
                Callback::new(entry.index, effects.callback_count),
                cause,
                message,
            ));
        }
        if effects.output().len() > output_bytes_max {
            effects.clear_output();
            return Ok(Code::OutputTooLarge);
        }
        Ok(Code::Output)
    }

    /// Checks that the session's next command is within the window of unacknowledged commands. Also checks that its
    /// largest possible output fits into the caches of the session and of the group.
    ///
    /// The leader makes a stricter check before it appends a command, but the host does not rely on that.
    fn check_limits(
        &self,
        slot: Slot,
        (command, output_bytes_max): (&CommandView<'_>, usize),
    ) -> Result<(), Code> {
        let session = self.sessions.at(slot);
        if !self
            .limits
            .is_in_window(command.sequence, session.acknowledged_below())
        {
            return Err(Code::WindowFull);
        }
        let needed = OUTPUT_OVERHEAD_BYTES + output_bytes_max as u64;
        if session.cached_bytes() + needed > self.limits.session_cache_bytes_max {
            return Err(Code::WindowFull);
        }
        if self.sessions.cached_bytes() + needed > self.limits.group_cache_bytes_max {
            return Err(Code::CacheFull);
        }
        Ok(())
    }

    /// Returns whether the session is known to have applied a different command under this sequence number. It compares
    /// `digest`, the hash of the caller's command, with the hash that is stored with the cached output.
    ///
    /// Returns `false` for a session that represents an idempotency key (see `keyed_sessions.rs`), because such a
    /// session repeats its first output for any command.
    #[must_use]
    pub fn has_applied_another(
        &self,
        (session, sequence): (SessionId, SequenceNumber),
        digest: CommandDigest,
    ) -> bool {
        let slot = self
            .sessions
            .find(session)
            .filter(|_| !self.is_keyed(session));
        slot.and_then(|it| self.sessions.at(it).output(sequence))
            .is_some_and(|it| it.digest.contradicts(digest))
    }

    /// Answers a command whose sequence number was already applied, with the cached result. Answers `OutputGone` if the
    /// client has already acknowledged that result.
    #[cold]
    #[inline(never)]
    fn answer_duplicate(
        &self,
        entry: Entry,
        slot: Slot,
        command: &CommandView<'_>,
        answers: &mut Answers,
    ) -> Code {
        let session = self.sessions.at(slot);
        let recipient = Recipient::Command {
            session: session.id,
            sequence: command.sequence,
        };
        match session.output(command.sequence) {
            Some(cached) => {
                assert!(
                    cached.index < entry.index,
                    "command {} of session {} is repeated at {}, and was applied at {}",
                    command.sequence,
                    session.id,
                    entry.index,
                    cached.index
                );
                answers.push(HostAnswer {
                    recipient,
                    index: cached.index,
                    event_counter: cached.event_counter,
                    code: cached.code,
                    output: cached.bytes(),
                });
                cached.code
            }
            None => {
                answers.push(HostAnswer {
                    recipient,
                    index: entry.index,
                    event_counter: session.event_counter,
                    code: Code::OutputGone,
                    output: &[],
                });
                Code::OutputGone
            }
        }
    }
}

/// Answers a command that was not executed, with `code` and the bytes that are in the output buffer. The command does
/// not use up its sequence number. `code` must be a refusal, and those are numbered from `Code::NotNext` up.
#[cold]
fn refuse(entry: Entry, recipient: Recipient, code: Code, answers: &mut Answers) {
    assert!(
        code.number() >= Code::NotNext.number(),
        "{recipient:?} is refused with {code:?}, which says that it was decided"
    );
    answers.push_with_current_output(recipient, entry.index, 0, code);
}

/// Returns the events for which the answer to a linearizable command must wait. `events` lists the command's events as
/// pairs of receiver and event number. The result has the last event of each receiver.
#[inline(never)]
fn events_to_await(entry: Entry, events: &[(SessionId, u64)]) -> Awaited {
    let mut last_by_session = BTreeMap::new();
    last_by_session.extend(events.iter().copied());
    Awaited {
        time: entry.time,
        receivers: last_by_session.into_iter().collect(),
    }
}
