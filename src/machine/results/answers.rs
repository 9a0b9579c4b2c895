//! Collects the answers to clients that result from applying log entries.
//!
//! The `Host`, which runs the state machine, adds the answers. The server then sends each answer to its client, if that
//! client is waiting on this node. Often none is, for example while entries are replayed after a restart. The buffers
//! are reused, so adding an answer normally needs no allocation.

use crate::results::code::Code;
use crate::results::effects::Effects;
use alloc::vec::Vec;
use margay_types::{ClientId, Index, SequenceNumber, SessionId};

/// Identifies the request or connection that an answer is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// The request that sent a session's command with this sequence number.
    Command {
        /// The session of the command.
        session: SessionId,
        /// The sequence number of the command.
        sequence: SequenceNumber,
    },
    /// The request that sent a command without a session. It is identified by the index of its entry, which is in
    /// `HostAnswer::index`.
    WithoutSession,
    /// A client that asked to open a session. If it succeeded, the answer has the code `Code::Output`.
    Opening {
        /// The client that asked to open the session.
        client: ClientId,
        /// The number of the client's attempt to open a session.
        attempt: u64,
        /// The opened session, or `None` if the request was refused.
        session: Option<SessionId>,
    },
    /// The connection of a session that has ended or was revoked. The code of the answer gives the reason.
    Ended {
        /// The id of the session.
        session: SessionId,
    },
}

/// One answer to a client, which results from applying a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostAnswer<'a> {
    /// The request or connection that the answer is for.
    pub recipient: Recipient,
    /// The index of the entry that produced this result. If a retried command gets its cached output, this is the index
    /// at which the command was first applied.
    pub index: Index,
    /// The number of events that had been published to the command's session before the command was applied. If the
    /// code is `Code::OutputGone`, this is instead the number published so far. It is 0 for a refused command, and in
    /// answers that are not for a session's command.
    pub event_counter: u64,
    /// The result of the request.
    pub code: Code,
    /// The encoded output.
    pub output: &'a [u8],
}

/// An answer whose output is stored in `Answers::bytes`, from `start` to `end`.
#[derive(Clone, Copy, Debug)]
struct Record {
    recipient: Recipient,
    index: Index,
    event_counter: u64,
    code: Code,
    start: usize,
    end: usize,
}

/// The answers that result from applying one or more log entries, in order.
#[derive(Debug, Default)]
pub struct Answers {
    records: Vec<Record>,
    bytes: Vec<u8>,
    /// The output and the side effects of the entry that is being applied.
    pub(crate) effects: Effects,
}

impl Answers {
    /// Creates an empty list, without allocating.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            records: Vec::new(),
            bytes: Vec::new(),
            effects: Effects::new(),
        }
    }

    /// Returns the answers, in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = HostAnswer<'_>> {
        self.records.iter().map(|record| HostAnswer {
            recipient: record.recipient,
            index: record.index,
            event_counter: record.event_counter,
            code: record.code,
            output: &self.bytes[record.start..record.end],
        })
    }

    /// Returns the events that the last applied entry published. Each item is a receiving session, and the sequence
    /// number of the event in that session.
    #[must_use]
    pub fn events(&self) -> &[(SessionId, u64)] {
        &self.effects.side.publications.added
    }

    /// Returns whether the last applied entry set, cancelled or fired a timer.
    #[must_use]
    pub fn has_changed_timers(&self) -> bool {
        !self.effects.side.timers.is_empty()
    }

    /// Returns the number of answers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns whether there are no answers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Removes all answers, and keeps the buffers for reuse.
    pub fn clear(&mut self) {
        self.records.clear();
        self.bytes.clear();
    }

    pub(crate) fn push(&mut self, answer: HostAnswer<'_>) {
        push_record(&mut self.records, &mut self.bytes, answer);
    }

    /// Adds an answer with the output that the current entry has produced.
    pub(crate) fn push_with_current_output(
        &mut self,
        recipient: Recipient,
        index: Index,
        event_counter: u64,
        code: Code,
    ) {
        let answer = HostAnswer {
            recipient,
            index,
            event_counter,
            code,
            output: self.effects.output(),
        };
        push_record(&mut self.records, &mut self.bytes, answer);
    }
}

fn push_record(records: &mut Vec<Record>, bytes: &mut Vec<u8>, answer: HostAnswer<'_>) {
    let start = bytes.len();
    bytes.extend_from_slice(answer.output);
    records.push(Record {
        recipient: answer.recipient,
        index: answer.index,
        event_counter: answer.event_counter,
        code: answer.code,
        start,
        end: bytes.len(),
    });
}
