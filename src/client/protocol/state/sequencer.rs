//! Numbers the commands of one session, and keeps each command until it completes, because it may have to be resent.
//!
//! A command *completes* when its outcome is handed to the application. Until then it is *in flight*. Three numbers
//! divide the commands:
//!
//! ```text
//!   completed │ sent, or already answered │ to be sent or resent │ not submitted yet
//!             ^ acknowledged_below        ^ send_from            ^ next
//! ```
//!
//! Commands complete in program order, so an answer that arrives early is held. The group may discard the outputs of
//! the commands below `acknowledged_below`, because the application already has them.
//!
//! The leader accepts commands only in the order of their numbers, and a number is used up only when its command is
//! accepted. So a command that the group will never accept would block all later commands. Such a command is replaced
//! by a *skip*, a no-op with the same number. If the answer is `Skipped`, the skip was applied. If the answer is an
//! output, an earlier transmission of the original command had been applied after all.
//!
//! The session begins a new *epoch* whenever it rebinds to a leader or resends. *Events* are numbered messages from the
//! state machine to the session, and are delivered in order with the answers.
//!
//! Invariants:
//! * `acknowledged_below <= send_from <= next`.
//! * A stored payload changes in only two ways: it is replaced by a skip, or its header gets the current
//!   `acknowledged_below` before a transmission.
//! * A refusal applies to one transmission, so each command records the epoch of its last transmission.
//! * Payload buffers are reused, unless they are large.

use crate::protocol::state::buffers::Buffers;
use margay_machine::CommandView;
use margay_machine::{CommandHeader, SKIP};
use margay_types::mutant::{self, Mutant};
use margay_types::{Index, OperationId, SequenceNumber, SessionId};
use margay_wire::Refusal;
use std::collections::VecDeque;

/// The state of a command that has not completed. An answered command may still wait for earlier commands or events.
#[derive(Debug)]
enum CommandState {
    /// Not answered yet.
    Unanswered,
    /// A skip has replaced the command, for this reason, and is not answered yet.
    Skipping(Refusal),
    /// Applied at this index, with this output.
    Done { index: Index, output: Vec<u8> },
    /// The outcome is final, and there is no output.
    Refused(Refusal),
}

/// A command that is not completed. It is kept because it may have to be resent.
#[derive(Debug)]
struct InFlightCommand {
    payload: Vec<u8>,
    /// The epoch of the command's last transmission, or `None` if it was never sent.
    epoch: Option<u8>,
    /// The number of transmissions that may have been applied. A refusal that proves the opposite subtracts one.
    unrefused_sends: u32,
    /// The time at which to report that the command is still pending. It is `u64::MAX` after that report, or if there
    /// is no deadline.
    deadline_ns: u64,
    state: CommandState,
    /// The number of the last event that must be delivered before the command's answer.
    events: u64,
}

/// Whether an abandoned command may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AbandonedOutcome {
    /// The command was not applied: it was never sent, or all its transmissions were refused.
    NotApplied,
    /// The command was sent, and may have been applied.
    MaybeApplied,
}

/// The outcome of the command that is next to complete.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum FinalOutcome<'a> {
    Done { index: Index, output: &'a [u8] },
    Refused(Refusal),
}

/// The commands of one session and their numbers.
#[derive(Debug)]
pub(crate) struct Sequencer {
    in_flight: VecDeque<InFlightCommand>,
    in_flight_bytes: usize,
    acknowledged_below: u64,
    send_from: u64,
    /// Lower bound of the deadlines of the commands in flight.
    deadline_ns: u64,
    buffers: Buffers,
}

impl Sequencer {
    pub(crate) const fn new() -> Self {
        Self {
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            acknowledged_below: 1,
            send_from: 1,
            deadline_ns: u64::MAX,
            buffers: Buffers::new(),
        }
    }

    /// Returns the number of the first command that has not completed.
    pub(crate) const fn acknowledged_below(&self) -> SequenceNumber {
        SequenceNumber::new(self.acknowledged_below)
    }

    /// Returns the number that the next submitted command gets.
    pub(crate) fn next(&self) -> SequenceNumber {
        SequenceNumber::new(self.next_number())
    }

    pub(crate) fn len(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns the total size of the payloads in flight.
    pub(crate) const fn bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Returns a lower bound of the deadlines of the commands in flight.
    pub(crate) const fn deadline_ns(&self) -> u64 {
        self.deadline_ns
    }

    fn next_number(&self) -> u64 {
        self.acknowledged_below + self.in_flight.len() as u64
    }

    /// Gives a command its number and keeps its payload. [`Self::take_unsent`] returns it for sending.
    pub(crate) fn submit(
        &mut self,
        session: SessionId,
        operation: OperationId,
        deadline_ns: u64,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> SequenceNumber {
        let sequence = self.next();
        let header = CommandHeader::new(session, sequence, self.acknowledged_below(), operation);
        let mut payload = self.buffers.take();
        payload.extend_from_slice(header.bytes());
        encode(&mut payload);
        self.in_flight_bytes += payload.len();
        self.in_flight.push_back(InFlightCommand {
            payload,
            epoch: None,
            unrefused_sends: 0,
            deadline_ns,
            state: CommandState::Unanswered,
            events: 0,
        });
        self.deadline_ns = self.deadline_ns.min(deadline_ns);
        sequence
    }

    /// Removes the newest command, which must not have been sent. Used if that command turns out to be too large.
    pub(crate) fn remove_newest(&mut self) {
        assert!(
            self.send_from < self.next_number(),
            "what was sent keeps its number"
        );
        let newest = self.in_flight.pop_back().expect("a command was submitted");
        self.in_flight_bytes -= newest.payload.len();
    }

    /// Returns the size of the newest command's payload, in bytes.
    pub(crate) fn newest_bytes(&self) -> usize {
        self.in_flight
            .back()
            .map_or(0, |newest| newest.payload.len())
    }

    /// Returns the number of commands in flight before `send_from`. Each of them has been sent, or already has its
    /// answer.
    pub(crate) const fn on_wire(&self) -> u64 {
        self.send_from - self.acknowledged_below
    }

    /// Returns whether any command is at or after `send_from`. Such a command must be sent or resent, unless it is
    /// already answered.
    pub(crate) fn has_unsent(&self) -> bool {
        self.send_from < self.next_number()
    }

    /// Returns whether this submitted command is at or after `send_from`. It must then be sent or resent, unless it is
    /// already answered.
    pub(crate) const fn is_unsent(&self, sequence: SequenceNumber) -> bool {
        self.send_from <= sequence.number()
    }

    /// Returns whether the command `sequence`, which was refused for lack of space, blocks a later command that may
    /// free space. If so, the caller may replace it by a skip.
    ///
    /// * If the refused command has a deadline that is still ahead, any later unanswered command counts as blocked.
    /// * If it has no deadline or is overdue, only a later command with a different operation counts. So a stream of
    ///   similar writes without deadlines waits for free space, instead of being skipped.
    pub(crate) fn blocks_later(&self, sequence: SequenceNumber) -> bool {
        let operation =
            |it: &InFlightCommand| CommandView::decode(&it.payload).ok().map(|it| it.operation);
        let distance = sequence.number().saturating_sub(self.acknowledged_below);
        let mut commands = self
            .in_flight
            .iter()
            .skip(usize::try_from(distance).unwrap_or(usize::MAX));
        commands.next().is_some_and(|refused| {
            commands.any(|it| {
                matches!(it.state, CommandState::Unanswered)
                    && (refused.deadline_ns < u64::MAX || operation(it) != operation(refused))
            })
        })
    }

    /// Returns the number and the operation of the command at `send_from`, unless that command is answered or has been
    /// replaced by a skip.
    pub(crate) fn first_unsent(&self) -> Option<(SequenceNumber, OperationId)> {
        let command = self
            .in_flight
            .get(usize::try_from(self.on_wire()).ok()?)
            .filter(|it| matches!(it.state, CommandState::Unanswered))?;
        Some((
            SequenceNumber::new(self.send_from),
            CommandView::decode(&command.payload).ok()?.operation,
        ))
    }

    /// Returns the next command to send, and records that it is sent in `epoch`. Passes over commands that are already
    /// answered.
    pub(crate) fn take_unsent(&mut self, epoch: u8) -> Option<(SequenceNumber, &[u8])> {
        let is_unanswered = |command: &InFlightCommand| {
            matches!(
                command.state,
                CommandState::Unanswered | CommandState::Skipping(_)
            )
        };
        let first = usize::try_from(self.on_wire()).ok()?;
        let mut unsent = self.in_flight.range(first..);
        let Some(answered_count) = unsent.position(is_unanswered) else {
            self.send_from = self.next_number();
            return None;
        };
        let sequence = SequenceNumber::new(self.send_from + answered_count as u64);
        let below = self.acknowledged_below();
        let below = if mutant::is(Mutant::AcknowledgedUnreceived) {
            sequence
        } else {
            below
        };
        self.send_from = sequence.number() + 1;
        let command = self.in_flight.get_mut(first + answered_count)?;
        command.epoch = Some(epoch);
        command.unrefused_sends += 1;
        CommandHeader::acknowledge(&mut command.payload, below);
        Some((sequence, &command.payload))
    }

    /// Returns the epoch in which a command was last sent, or `None` if it has not been sent yet or must be resent.
    pub(crate) fn sent_in(&self, sequence: SequenceNumber) -> Option<u8> {
        let command = self.get(sequence)?;
        command.epoch.filter(|_| sequence.number() < self.send_from)
    }

    /// Marks all unanswered commands from `sequence` on for resending.
    pub(crate) fn rewind(&mut self, sequence: SequenceNumber) {
        let sequence = sequence.number().max(self.acknowledged_below);
        self.send_from = self.send_from.min(sequence);
    }

    /// Marks all unanswered commands for resending.
    pub(crate) const fn rewind_all(&mut self) {
        self.send_from = self.acknowledged_below;
    }

    /// Injects two deliberate bugs (mutants), if a test has enabled them. `next` is the number that the leader expects
    /// when the session binds.
    ///
    /// * `UnansweredNotRepeated` does not resend the commands before `next`.
    /// * `RenumberedWhenBound` renumbers the commands in flight, starting at `next`.
    pub(crate) fn apply_bind_mutants(&mut self, session: SessionId, next: SequenceNumber) {
        if mutant::is(Mutant::UnansweredNotRepeated) {
            self.send_from = self.send_from.max(next.number());
        }
        if !mutant::is(Mutant::RenumberedWhenBound) || next.number() <= self.acknowledged_below {
            return;
        }
        self.acknowledged_below = next.number();
        self.send_from = next.number();
        for (number, command) in (next.number()..).zip(&mut self.in_flight) {
            let view = CommandView::decode(&command.payload).expect("what this client wrote");
            let (operation, sequence) = (view.operation, SequenceNumber::new(number));
            let header = CommandHeader::new(session, sequence, next, operation);
            let bytes = header.bytes();
            command.payload[..bytes.len()].copy_from_slice(bytes);
        }
    }

    /// Returns the sequence number of the command in flight whose low bits (`mask`) equal `low_bits`, if there is one.
    /// A response carries only these bits.
    pub(crate) fn in_flight_number(&self, low_bits: u64, mask: u64) -> Option<SequenceNumber> {
        let distance = low_bits.wrapping_sub(self.acknowledged_below) & mask;
        (distance < self.in_flight.len() as u64)
            .then(|| SequenceNumber::new(self.acknowledged_below + distance))
    }

    fn get(&self, sequence: SequenceNumber) -> Option<&InFlightCommand> {
        let distance = sequence.number().checked_sub(self.acknowledged_below)?;
        self.in_flight.get(usize::try_from(distance).ok()?)
    }

    fn get_mut(&mut self, sequence: SequenceNumber) -> Option<&mut InFlightCommand> {
        let distance = sequence.number().checked_sub(self.acknowledged_below)?;
        self.in_flight.get_mut(usize::try_from(distance).ok()?)
    }

    /// Returns whether `sequence` is the next command to complete.
    pub(crate) fn is_oldest(&self, sequence: SequenceNumber) -> bool {
        sequence.number() == self.acknowledged_below
    }

    /// Removes the oldest command, which was applied. The caller delivers its output directly, which saves a copy.
    pub(crate) fn complete_oldest(&mut self) {
        self.pop();
    }

    /// Stores the output of an applied command that must wait for an earlier command or for an event.
    pub(crate) fn on_done(&mut self, sequence: SequenceNumber, index: Index, output: &[u8]) {
        let Some(command) = self.get_mut(sequence) else {
            return;
        };
        if matches!(
            command.state,
            CommandState::Unanswered | CommandState::Skipping(_)
        ) {
            command.state = CommandState::Done {
                index,
                output: output.to_vec(),
            };
        }
    }

    /// Records that the answer to a command must be delivered after the events up to number `events`.
    pub(crate) fn order_after_events(&mut self, sequence: SequenceNumber, events: u64) {
        if let Some(command) = self.get_mut(sequence) {
            command.events = events;
        }
    }

    /// Returns the number of the last event that precedes the answer to the oldest command, or `None` if that command
    /// is not answered.
    pub(crate) fn events_before_oldest(&self) -> Option<u64> {
        let oldest = self.in_flight.front()?;
        matches!(
            oldest.state,
            CommandState::Done { .. } | CommandState::Refused(_)
        )
        .then_some(oldest.events)
    }

    /// Returns the log index at which the oldest command was applied, or zero unless that command is `Done`.
    pub(crate) fn index_of_oldest(&self) -> Index {
        match self.in_flight.front().map(|oldest| &oldest.state) {
            Some(CommandState::Done { index, .. }) => *index,
            _ => Index::ZERO,
        }
    }

    /// Records that one transmission of a command was refused, and is known to have changed nothing.
    pub(crate) fn on_send_refused(&mut self, sequence: SequenceNumber) {
        if let Some(command) = self.get_mut(sequence) {
            command.unrefused_sends = command.unrefused_sends.saturating_sub(1);
        }
    }

    /// Returns whether a command is unanswered, and none of its transmissions can have been applied.
    pub(crate) fn is_surely_unapplied(&self, sequence: SequenceNumber) -> bool {
        let command = self.get(sequence);
        command.is_some_and(|it| {
            matches!(it.state, CommandState::Unanswered) && it.unrefused_sends == 0
        })
    }

    /// Returns whether a skip has replaced this command, and is not answered yet.
    pub(crate) fn is_skipping(&self, sequence: SequenceNumber) -> bool {
        let command = self.get(sequence);
        command.is_some_and(|it| matches!(it.state, CommandState::Skipping(_)))
    }

    /// Records a refusal that is the final outcome of a command. If the refusal is `Skipped`, a command that was
    /// replaced by a skip completes with the reason for that skip instead.
    pub(crate) fn on_final_refusal(&mut self, sequence: SequenceNumber, refusal: Refusal) {
        let Some(command) = self.get_mut(sequence) else {
            return;
        };
        match command.state {
            CommandState::Skipping(first) if refusal == Refusal::Skipped => {
                command.state = CommandState::Refused(first);
            }
            CommandState::Unanswered | CommandState::Skipping(_) => {
                command.state = CommandState::Refused(refusal)
            }
            CommandState::Done { .. } | CommandState::Refused(_) => {}
        }
    }

    /// Replaces a command by a skip, and marks the skip and all later commands for resending.
    pub(crate) fn skip(&mut self, session: SessionId, sequence: SequenceNumber, reason: Refusal) {
        if self.replace_by_skip(session, sequence, reason) {
            self.rewind(sequence);
        }
    }

    /// Replaces the stored command by a skip, without causing a resend. Returns `false` if the command is not in
    /// flight, is already answered, or has already been replaced.
    pub(crate) fn replace_by_skip(
        &mut self,
        session: SessionId,
        sequence: SequenceNumber,
        reason: Refusal,
    ) -> bool {
        let below = self.acknowledged_below();
        let Some(command) = self
            .get_mut(sequence)
            .filter(|it| matches!(it.state, CommandState::Unanswered))
        else {
            return false;
        };
        let before = command.payload.len();
        command.payload.clear();
        command
            .payload
            .extend_from_slice(CommandHeader::new(session, sequence, below, SKIP).bytes());
        let after = command.payload.len();
        command.state = CommandState::Skipping(reason);
        self.in_flight_bytes = self.in_flight_bytes - before + after;
        true
    }

    /// Completes the oldest command if it is answered. Returns whether it did.
    pub(crate) fn complete_if_answered(
        &mut self,
        complete: impl FnOnce(SequenceNumber, FinalOutcome<'_>),
    ) -> bool {
        let sequence = self.acknowledged_below();
        match self.in_flight.front().map(|oldest| &oldest.state) {
            None | Some(CommandState::Unanswered | CommandState::Skipping(_)) => return false,
            Some(CommandState::Done { index, output }) => {
                complete(
                    sequence,
                    FinalOutcome::Done {
                        index: *index,
                        output,
                    },
                );
            }
            Some(CommandState::Refused(refusal)) => {
                complete(sequence, FinalOutcome::Refused(*refusal))
            }
        }
        self.pop();
        true
    }

    /// Removes the oldest command because its session has ended. Returns its number, and whether it may have been
    /// applied.
    pub(crate) fn abandon_oldest(&mut self) -> Option<(SequenceNumber, AbandonedOutcome)> {
        let sequence = self.acknowledged_below();
        let oldest = self.in_flight.front()?;
        let outcome = match oldest.unrefused_sends {
            0 => AbandonedOutcome::NotApplied,
            _ => AbandonedOutcome::MaybeApplied,
        };
        self.pop();
        Some((sequence, outcome))
    }

    /// Calls `report` for each command whose deadline has passed, unless it was reported before. That includes a
    /// command whose answer has arrived but is still held.
    pub(crate) fn take_overdue(&mut self, now_ns: u64, mut report: impl FnMut(SequenceNumber)) {
        let mut earliest = u64::MAX;
        for (number, command) in (self.acknowledged_below..).zip(&mut self.in_flight) {
            if command.deadline_ns <= now_ns {
                command.deadline_ns = u64::MAX;
                report(SequenceNumber::new(number));
            }
            earliest = earliest.min(command.deadline_ns);
        }
        self.deadline_ns = earliest;
    }

    fn pop(&mut self) -> CommandState {
        let oldest = self.in_flight.pop_front().expect("a command is in flight");
        self.in_flight_bytes -= oldest.payload.len();
        self.acknowledged_below += 1;
        self.send_from = self.send_from.max(self.acknowledged_below);
        self.buffers.put(oldest.payload);
        oldest.state
    }
}

#[cfg(test)]
#[path = "sequencer_tests.rs"]
mod tests;
