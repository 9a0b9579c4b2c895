//! Tracks one session for the client's driver (the thread or task that does its I/O): the session's stage, and the
//! calls that wait on it.
//!
//! A session is `Opening`, then `Open`, then `Closing`. If the opening times out, it goes directly to `Closing`.
//!
//! A command passes through two queues. The protocol (the client's I/O-free state machine) accepts only a limited
//! *window* of commands per session, and gives each a sequence number.
//!
//! 1. The command stays in `waiting` while the window is full. If its deadline passes there, it fails and is never
//!    sent.
//! 2. It then moves to `in_flight`. If its deadline passes there, the caller gets `Fate::UnderWay`. The command keeps
//!    its position, and the caller gets the final outcome later. `on_overdue` describes an exception.
//!
//! Invariants:
//! * Commands pass through both queues in the order in which they were submitted.
//! * The commands in `in_flight` are exactly those in flight in the protocol.
//! * The protocol is asked to close a session only when no command is waiting.

use super::limits::{WAITING_BYTES_MAX, WAITING_COMMANDS_MAX};
use super::request::{Command, ReleaseHook, Result, SessionGuard};
use crate::calls::answer::{AnswerSender, Permit, Ticket, answer_channel};
use crate::calls::event_subscribers::EventSubscribers;
use crate::calls::fate::{Fate, SESSION_LOST_TEXT};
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
    /// The session accepts no more commands, and closes once the waiting and in-flight commands are complete.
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
    /// The calls whose commands were in flight when the session was lost. `end` answers them, because the protocol
    /// reports the reason for the loss only after it has completed the commands.
    unknown_outcomes: Vec<AnswerSender<Fate>>,
    close_waiters: Vec<CloseWaiter>,
    /// The readers of the session's events. `None` until the session has opened.
    pub(super) subscribers: Option<EventSubscribers>,
    /// Whether the program wants to observe the session's state (open, suspended or ended).
    wants_status: bool,
    /// The status that the program observes. `None` until the session has opened, or if `wants_status` is false.
    status: Option<SessionStatus>,
    /// Counts the session against the client's limit on sessions, until this value is dropped.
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
            wants_status: strategy.renewal.is_some(),
            status: None,
        }
    }

    pub(super) const fn group(&self) -> GroupId {
        self.group
    }

    /// Called when the session has opened. Passes a `SessionGuard` to the call that requested the session. If that call
    /// was dropped, the guard is dropped too, which runs the session's `ReleaseHook`.
    pub(super) fn on_opened(&mut self, key: SessionKey, id: SessionId, protocol: &Protocol) {
        self.status = self.wants_status.then(|| {
            // If the protocol has already lost the session, the values fall back to 0. A later completion reports that
            // loss.
            SessionStatus::new(SessionFacts {
                id,
                recovery_number: protocol.recoveries(key).unwrap_or(0),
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
                let mut guard = SessionGuard::new(key, self.status.clone(), release);
                guard.was_key_applied = protocol.was_already_applied(key);
                answer.send(Ok(guard));
            }
            // The session opened too late, and is already being closed.
            Stage::Open | Stage::Closing(_) => self.stage = stage,
        }
    }

    /// Called when the group has confirmed that the session is alive, or when the session was suspended for lack of
    /// such confirmations. Updates the status. Closes the session if the time `SessionFacts::close_after_ns` has
    /// passed.
    pub(super) fn on_changed(&mut self, key: SessionKey, protocol: &mut Protocol) {
        if let Some((status, confirmed_ns)) = self.status.as_ref().zip(protocol.confirmed_ns(key)) {
            status.change(|facts| facts.confirmed_ns = confirmed_ns);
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

    /// Queues a command. Fails its call at once if the queue is full or the session is not open.
    pub(super) fn submit(&mut self, command: Command) {
        self.subscribers
            .iter_mut()
            .for_each(EventSubscribers::stop_buffering);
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

    /// Passes waiting commands to the protocol until the window is full. If the session is closing and no command is
    /// left waiting, asks the protocol to close it.
    pub(super) fn submit_waiting(&mut self, key: SessionKey, protocol: &mut Protocol) {
        while protocol.has_room(key) {
            let Some(command) = self.waiting.pop_front() else {
                break;
            };
            self.waiting_bytes -= command.bytes.len();
            let (operation, deadline_ns) = (command.operation, command.deadline_ns);
            // Do not send a command whose deadline has passed. If it stays unsent, the caller knows that it was not
            // applied.
            if deadline_ns <= now_ns() {
                command.answer.send(Fate::NotSent(ClientError::TimedOut));
                continue;
            }
            let level = match command.extra {
                ExtraAnswer::Receipt(_) => Level::Linearizable,
                ExtraAnswer::Nothing | ExtraAnswer::Events(_) => Level::Sequential,
            };
            let result = protocol.submit_at_level(key, operation, level, deadline_ns, |out| {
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

    /// Called when the protocol has completed a command. Sends the outcome `fate` to the caller. An unknown outcome is
    /// held back until `end`, which knows the reason. `is_received` returns whether all sessions have received the
    /// command's events.
    ///
    /// # Panics
    /// Panics if the command is not the oldest in flight.
    pub(super) fn on_completed(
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

    /// Called when the deadline of a command in flight has passed. Reports `UnderWay` to the caller with the
    /// explanation `why`, and keeps the command in flight.
    ///
    /// If `refusal` is set, the protocol has abandoned the command, because the group lacks disk space or memory. The
    /// call then fails with `NotSent`. The entry stays in `in_flight` with a dummy answer channel.
    pub(super) fn on_overdue(
        &mut self,
        sequence: SequenceNumber,
        why: String,
        refusal: Option<Refusal>,
    ) {
        let mut in_flight = self.in_flight.iter_mut();
        let Some(overdue) = in_flight.find(|command| command.sequence == sequence) else {
            return;
        };
        match refusal {
            Some(refusal) => core::mem::replace(&mut overdue.answer, answer_channel().0)
                .send(Fate::NotSent(ClientError::Refused(refusal))),
            None => overdue
                .answer
                .send_interim(Fate::UnderWay(ClientError::OutcomeUnknown(why))),
        }
    }

    /// Cancels a command. A command that is still waiting is never sent. For a command in flight, the group is asked to
    /// skip its sequence number. The call then fails with the refusal `Skipped`, or gets the output if the command was
    /// applied first. Call `submit_waiting` afterwards.
    pub(super) fn cancel(&mut self, key: SessionKey, protocol: &mut Protocol, call: &Ticket<Fate>) {
        let is_target = |command: &Command| command.answer.has_ticket(call);
        if let Some(position) = self.waiting.iter().position(is_target)
            && let Some(command) = self.waiting.remove(position)
        {
            self.waiting_bytes -= command.bytes.len();
            let cancelled = ClientError::Refused(Refusal::Skipped);
            command.answer.send(Fate::NotSent(cancelled));
            return;
        }
        let mut in_flight = self.in_flight.iter();
        if let Some(command) = in_flight.find(|command| command.answer.has_ticket(call)) {
            protocol.give_up(key, command.sequence);
        }
    }

    /// Stops accepting commands. The session closes after the commands that were already accepted. If a call is still
    /// waiting for the session to open, it fails with `why`. Call `submit_waiting` afterwards.
    pub(super) fn close(&mut self, why: ClientError) {
        // Publish the end now, and not when the group responds. The group frees the session's locks before its response
        // arrives, and the program must not rely on them meanwhile.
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
    pub(super) fn add_close_waiter(&mut self, deadline_ns: u64, answer: AnswerSender<Result<()>>) {
        self.close_waiters.push(CloseWaiter {
            deadline_ns,
            answer,
        });
    }

    /// Answers all remaining calls after the session has ended. `refusal` is the reason, or `None` if the session was
    /// closed on request. Commands that are still waiting fail with `NotSent`.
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
        let why = refusal.map_or_else(
            || SESSION_LOST_TEXT.to_owned(),
            |refusal| refusal.to_string(),
        );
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

    /// Fails the calls whose deadline has passed, except for commands in flight. A call that waits for the close fails
    /// with `TimedOut`, and the others with `why`. Returns the earliest remaining deadline. Call `submit_waiting`
    /// afterwards.
    pub(super) fn expire(&mut self, now_ns: u64, why: &ClientError) -> u64 {
        if let Stage::Opening { deadline_ns, .. } = self.stage
            && deadline_ns <= now_ns
        {
            self.close(why.clone());
        }
        let is_overdue = |command: &Command| command.deadline_ns <= now_ns;
        if self.waiting.iter().any(is_overdue) {
            let waiting = core::mem::take(&mut self.waiting);
            let (overdue, rest): (Vec<_>, VecDeque<_>) = partition(waiting, is_overdue);
            self.waiting_bytes = rest.iter().map(|command| command.bytes.len()).sum();
            self.waiting = rest;
            for command in overdue {
                command.answer.send(Fate::NotSent(why.clone()));
            }
        }
        let close_waiters = core::mem::take(&mut self.close_waiters);
        let (overdue, rest): (Vec<_>, Vec<_>) =
            partition(close_waiters, |waiter| waiter.deadline_ns <= now_ns);
        self.close_waiters = rest;
        for waiter in overdue {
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
    /// Reports an unknown outcome for the commands that were sent. If their channels were simply dropped, the callers
    /// would conclude that the commands were never sent.
    fn drop(&mut self) {
        self.publish_end(Refusal::SessionClosed);
        let in_flight = self.in_flight.drain(..).map(|command| command.answer);
        for answer in in_flight.chain(self.unknown_outcomes.drain(..)) {
            let why = "the client was closed before the answer arrived";
            answer.send(Fate::Unknown(ClientError::OutcomeUnknown(why.to_owned())));
        }
    }
}

/// Splits the items into those for which `is_overdue` holds and the rest, preserving their order.
fn partition<T, Late: Default + Extend<T>, Rest: Default + Extend<T>>(
    items: impl IntoIterator<Item = T>,
    is_overdue: impl Fn(&T) -> bool,
) -> (Late, Rest) {
    let (mut overdue, mut rest) = (Late::default(), Rest::default());
    for item in items {
        if is_overdue(&item) {
            overdue.extend([item]);
        } else {
            rest.extend([item]);
        }
    }
    (overdue, rest)
}
