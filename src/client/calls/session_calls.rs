//! One session as its driver sees it: its stage, and the calls that wait for something.
//!
//! ```text
//!   Opening ──opened──> Open ──close, release──> Closing ──closed──> (removed)
//!      └──────── not in time ───────────────────────▲
//! ```
//!
//! ```text
//!   submitted ──> waiting (no number yet) ──window has room──> in flight (numbered) ──> answered
//!                    └─ late: withdrawn, never sent               └─ late: reported as under way, stays in flight
//! ```
//!
//! Invariants:
//! * Commands pass both queues in the order in which they were submitted.
//! * The commands in flight here are exactly those in flight in the protocol. A late command keeps its place, and its
//!   call also receives the final outcome.
//! * The protocol closes a session only when no command of it waits any more.

use super::limits::{WAITING_BYTES_MAX, WAITING_COMMANDS_MAX};
use super::request::{Command, ReleaseHook, Result, SessionGuard};
use crate::calls::answer::{AnswerSender, Permit, Ticket, answer_channel};
use crate::calls::event_subscribers::EventSubscribers;
use crate::calls::fate::{Fate, LOST};
use crate::calls::request::ExtraAnswer;
use crate::calls::status::{SessionFacts, SessionStatus};
use crate::clock::now_ns;
use crate::error::{ClientError, SubmitError};
use crate::protocol::Protocol;
use crate::protocol::SessionKey;
use crate::strategy::Strategy;
use margay_machine::Level;
use margay_types::SessionId;
use margay_types::{GroupId, SequenceNumber};
use margay_wire::Refusal;
use std::collections::VecDeque;

/// The stage of a session.
enum Stage {
    Opening {
        deadline_ns: u64,
        release: ReleaseHook,
        answer: AnswerSender<Result<SessionGuard>>,
    },
    Open,
    /// The session closes after all commands that wait or are in flight.
    Closing(CloseRequest),
}

/// Whether the protocol was asked to close the session.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CloseRequest {
    Unsent,
    Sent,
}

/// A command that has a sequence number.
struct InFlightCommand {
    sequence: SequenceNumber,
    answer: AnswerSender<Fate>,
    extra: ExtraAnswer,
}

/// A call that waits for the end of the session.
struct CloseWaiter {
    deadline_ns: u64,
    answer: AnswerSender<Result<()>>,
}

/// The calls of one session.
pub(super) struct SessionCalls {
    group: GroupId,
    stage: Stage,
    waiting: VecDeque<Command>,
    waiting_bytes: usize,
    in_flight: VecDeque<InFlightCommand>,
    /// Calls whose commands were in flight when the session was lost. They are answered when the reason is known, which
    /// follows.
    unknown_outcomes: Vec<AnswerSender<Fate>>,
    close_waiters: Vec<CloseWaiter>,
    /// The readers of its events, once it is open.
    pub(super) subscribers: Option<EventSubscribers>,
    /// Whether the program wants to know how the session stands.
    is_watched: bool,
    /// What it knows then, once the session is open.
    status: Option<SessionStatus>,
    _permit: Permit,
}

impl SessionCalls {
    pub(super) fn opening(
        group: GroupId,
        strategy: Strategy,
        deadline_ns: u64,
        release: ReleaseHook,
        answer: AnswerSender<Result<SessionGuard>>,
    ) -> Self {
        Self {
            group,
            _permit: release.permit(),
            stage: Stage::Opening {
                deadline_ns,
                release,
                answer,
            },
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            in_flight: VecDeque::new(),
            unknown_outcomes: Vec::new(),
            close_waiters: Vec::new(),
            subscribers: None,
            is_watched: strategy.renewal.is_some(),
            status: None,
        }
    }

    /// The group of the session.
    pub(super) const fn group(&self) -> GroupId {
        self.group
    }

    /// The session is open: passes it to the call that asked for it. If that call is gone, dropping the answer releases
    /// the session.
    pub(super) fn on_opened(&mut self, key: SessionKey, id: SessionId, protocol: &Protocol) {
        self.status = self.is_watched.then(|| {
            // If the protocol has lost the session already, the next completion says so.
            SessionStatus::new(SessionFacts {
                id,
                recoveries: protocol.recoveries(key).unwrap_or(0),
                timeout_ms: protocol.session_timeout_ms(),
                confirmed_ns: protocol.confirmed_ns(key).unwrap_or(0),
                end: None,
                close_after_ns: u64::MAX,
            })
        });
        self.subscribers = Some(EventSubscribers::new(id, self.status.clone()));
        let stage = core::mem::replace(&mut self.stage, Stage::Open);
        match stage {
            Stage::Opening {
                release, answer, ..
            } => {
                let mut hold = SessionGuard::new(key, self.status.clone(), release);
                hold.was_used = protocol.was_used(key);
                answer.send(Ok(hold));
            }
            // It opened too late, and is already being closed.
            Stage::Open | Stage::Closing(_) => self.stage = stage,
        }
    }

    /// The session was confirmed or suspended.
    pub(super) fn on_changed(&mut self, key: SessionKey, protocol: &mut Protocol) {
        if let Some((status, confirmed_ns)) = self.status.as_ref().zip(protocol.confirmed_ns(key)) {
            status.change(|known| known.confirmed_ns = confirmed_ns);
            self.subscribers.iter().for_each(EventSubscribers::wake);
            if status.value().close_after_ns <= now_ns() {
                self.close(ClientError::TimedOut);
                self.submit_waiting(key, protocol);
            }
        }
    }

    fn publish_end(&self, why: Refusal) {
        self.status.iter().for_each(|it| it.end(why));
    }

    /// Queues a command, or refuses it before it has a number.
    pub(super) fn submit(&mut self, command: Command) {
        self.subscribers
            .iter_mut()
            .for_each(EventSubscribers::on_call);
        let bytes = self.waiting_bytes + command.bytes.len();
        let is_full = self.waiting.len() >= WAITING_COMMANDS_MAX || bytes > WAITING_BYTES_MAX;
        let refusal = match self.stage {
            Stage::Open if is_full => Some(SubmitError::QueueFull),
            Stage::Open => None,
            Stage::Opening { .. } | Stage::Closing(_) => Some(SubmitError::NotOpen),
        };
        match refusal {
            Some(refusal) => {
                command.answer.send(Fate::NotSent(refusal.into()));
            }
            None => {
                self.waiting_bytes = bytes;
                self.waiting.push_back(command);
            }
        }
    }

    /// Passes commands to the protocol while it has room. Closes the session when it should close and nothing waits any
    /// more.
    pub(super) fn submit_waiting(&mut self, key: SessionKey, protocol: &mut Protocol) {
        while protocol.has_room(key) {
            let Some(command) = self.waiting.pop_front() else {
                break;
            };
            self.waiting_bytes -= command.bytes.len();
            let (operation, deadline_ns) = (command.operation, command.deadline_ns);
            // A late command is not sent: afterwards, nobody could rule out that it was applied.
            if deadline_ns <= now_ns() {
                command.answer.send(Fate::NotSent(ClientError::TimedOut));
                continue;
            }
            let level = match command.extra {
                ExtraAnswer::Receipt(_) => Level::Linearizable,
                ExtraAnswer::Nothing | ExtraAnswer::Events(_) => Level::Sequential,
            };
            let result = protocol.submit_at(key, operation, level, deadline_ns, |out| {
                out.extend_from_slice(&command.bytes);
            });
            match result {
                Ok(sequence) => self.in_flight.push_back(InFlightCommand {
                    sequence,
                    answer: command.answer,
                    extra: command.extra,
                }),
                Err(error) => {
                    command.answer.send(Fate::NotSent(error.into()));
                }
            }
        }
        if matches!(self.stage, Stage::Closing(CloseRequest::Unsent)) && self.waiting.is_empty() {
            self.stage = Stage::Closing(CloseRequest::Sent);
            protocol.close_session(key);
        }
    }

    /// The outcome of a command is known.
    ///
    /// # Panics
    /// When it is not the oldest in flight.
    pub(super) fn on_decided(
        &mut self,
        sequence: SequenceNumber,
        fate: Fate,
        is_received: impl FnOnce() -> bool,
    ) {
        let oldest = self.in_flight.front().map(|oldest| oldest.sequence);
        assert_eq!(
            oldest,
            Some(sequence),
            "commands complete in the order of their numbers"
        );
        let Some(InFlightCommand { answer, extra, .. }) = self.in_flight.pop_front() else {
            return;
        };
        match (extra, &mut self.subscribers) {
            (ExtraAnswer::Receipt(receipt), _) => receipt.send(is_received()),
            (ExtraAnswer::Events(events), Some(subscribers)) => {
                events.send(subscribers.subscribe())
            }
            (ExtraAnswer::Nothing | ExtraAnswer::Events(_), _) => {}
        }
        if matches!(fate, Fate::Unknown(_)) {
            self.unknown_outcomes.push(answer);
        } else {
            answer.send(fate);
        }
    }

    /// The deadline of a command has passed. It stays in flight. With a `refusal` only its number does, and its call
    /// ends.
    pub(super) fn on_pending(
        &mut self,
        sequence: SequenceNumber,
        why: String,
        refusal: Option<Refusal>,
    ) {
        let mut in_flight = self.in_flight.iter_mut();
        let Some(late) = in_flight.find(|command| command.sequence == sequence) else {
            return;
        };
        match refusal {
            Some(refusal) => core::mem::replace(&mut late.answer, answer_channel().0)
                .send(Fate::NotSent(ClientError::Refused(refusal))),
            None => late
                .answer
                .send_interim(Fate::UnderWay(ClientError::OutcomeUnknown(why))),
        }
    }

    /// The caller cancels a command. A command that waits is not sent. For a command with a number, the group is asked
    /// to skip that number, and the answer says whether the command or the skip was applied. Call `submit_waiting`
    /// afterwards.
    pub(super) fn give_up(
        &mut self,
        key: SessionKey,
        protocol: &mut Protocol,
        call: &Ticket<Fate>,
    ) {
        let is_target = |command: &Command| command.answer.has_ticket(call);
        if let Some(position) = self.waiting.iter().position(is_target)
            && let Some(command) = self.waiting.remove(position)
        {
            self.waiting_bytes -= command.bytes.len();
            let given_up = ClientError::Refused(Refusal::Skipped);
            command.answer.send(Fate::NotSent(given_up));
            return;
        }
        let mut in_flight = self.in_flight.iter();
        if let Some(command) = in_flight.find(|command| command.answer.has_ticket(call)) {
            protocol.give_up(key, command.sequence);
        }
    }

    /// Stops accepting commands. The session closes after those that were accepted. A call that waits for the session
    /// to open fails with `why`. Call `submit_waiting` afterwards.
    pub(super) fn close(&mut self, why: ClientError) {
        // The group frees what the session holds before its answer is here.
        self.publish_end(Refusal::SessionClosed);
        let stage = core::mem::replace(&mut self.stage, Stage::Closing(CloseRequest::Unsent));
        match stage {
            Stage::Open => {}
            Stage::Opening { answer, .. } => {
                answer.send(Err(why));
            }
            Stage::Closing(request) => self.stage = Stage::Closing(request),
        }
    }

    /// Registers a call that waits for the end of the session.
    pub(super) fn await_end(&mut self, deadline_ns: u64, answer: AnswerSender<Result<()>>) {
        self.close_waiters.push(CloseWaiter {
            deadline_ns,
            answer,
        });
    }

    /// The session is gone. `refusal` is the reason, unless it was closed on request. Commands that still wait were
    /// never sent.
    pub(super) fn end(mut self, refusal: Option<Refusal>) {
        self.publish_end(refusal.unwrap_or(Refusal::SessionClosed));
        let stage = core::mem::replace(&mut self.stage, Stage::Closing(CloseRequest::Sent));
        if let Stage::Opening { answer, .. } = stage {
            let error = refusal.map_or(ClientError::TimedOut, ClientError::Refused);
            answer.send(Err(error));
        }
        if let Some((subscribers, why)) = self.subscribers.as_ref().zip(refusal) {
            subscribers.end(why);
        }
        let why = refusal.map_or_else(|| LOST.to_owned(), |refusal| refusal.to_string());
        for answer in self.unknown_outcomes.drain(..) {
            answer.send(Fate::Unknown(ClientError::OutcomeUnknown(why.clone())));
        }
        for command in self.waiting.drain(..) {
            let error = refusal.map_or(SubmitError::NotOpen.into(), ClientError::Refused);
            command.answer.send(Fate::NotSent(error));
        }
        for waiter in self.close_waiters.drain(..) {
            waiter.answer.send(Ok(()));
        }
    }

    /// Ends calls that are late, with `why` when their commands were not sent. Returns the earliest deadline of the
    /// rest. Call `submit_waiting` afterwards.
    pub(super) fn expire(&mut self, now_ns: u64, why: &ClientError) -> u64 {
        if let Stage::Opening { deadline_ns, .. } = self.stage
            && deadline_ns <= now_ns
        {
            self.close(why.clone());
        }
        let is_late = |command: &Command| command.deadline_ns <= now_ns;
        if self.waiting.iter().any(is_late) {
            let waiting = core::mem::take(&mut self.waiting);
            let (late, rest): (Vec<_>, VecDeque<_>) = split(waiting, is_late);
            self.waiting_bytes = rest.iter().map(|command| command.bytes.len()).sum();
            self.waiting = rest;
            for command in late {
                command.answer.send(Fate::NotSent(why.clone()));
            }
        }
        let close_waiters = core::mem::take(&mut self.close_waiters);
        let (late, rest): (Vec<_>, Vec<_>) =
            split(close_waiters, |waiter| waiter.deadline_ns <= now_ns);
        self.close_waiters = rest;
        for waiter in late {
            waiter.answer.send(Err(ClientError::TimedOut));
        }
        self.earliest_ns()
    }

    fn earliest_ns(&self) -> u64 {
        let opening_ns = match self.stage {
            Stage::Opening { deadline_ns, .. } => deadline_ns,
            Stage::Open | Stage::Closing(_) => u64::MAX,
        };
        let waiting = self.waiting.iter().map(|command| command.deadline_ns);
        let close_waiters = self.close_waiters.iter().map(|waiter| waiter.deadline_ns);
        waiting.chain(close_waiters).fold(opening_ns, u64::min)
    }
}

impl Drop for SessionCalls {
    /// Tells callers that the outcome of their commands is unknown. If the answers were only dropped, callers would
    /// conclude that the commands were never sent.
    fn drop(&mut self) {
        self.publish_end(Refusal::SessionClosed);
        let in_flight = self.in_flight.drain(..).map(|command| command.answer);
        for answer in in_flight.chain(self.unknown_outcomes.drain(..)) {
            let why = "the client was closed before the answer arrived";
            answer.send(Fate::Unknown(ClientError::OutcomeUnknown(why.to_owned())));
        }
    }
}

/// Splits the items into the late ones and the rest. Both keep their order.
fn split<T, Late: Default + Extend<T>, Rest: Default + Extend<T>>(
    all: impl IntoIterator<Item = T>,
    is_late: impl Fn(&T) -> bool,
) -> (Late, Rest) {
    let (mut late, mut rest) = (Late::default(), Rest::default());
    for one in all {
        if is_late(&one) {
            late.extend([one]);
        } else {
            rest.extend([one]);
        }
    }
    (late, rest)
}
