//! The answers that result from applying entries.
//!
//! The host adds them, and the shard sends each to the client that waits for it on this node. If entries are replayed
//! after a start, nobody waits. Buffers are reused, so a command needs no allocation.

use crate::results::code::Code;
use crate::results::effects::Effects;
use alloc::vec::Vec;
use margay_types::{ClientId, Index, SequenceNumber, SessionId};

/// The receiver of an answer. The index of the entry is beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recipient {
    /// The request with this number of a session.
    Command {
        /// The session of the command.
        session: SessionId,
        /// The sequence number of the command.
        sequence: SequenceNumber,
    },
    /// The request whose entry has the index of the answer.
    WithoutSession,
    /// The client that opened a session; with `Code::Output` the session is its own.
    Opening {
        /// The client that opened the session.
        client: ClientId,
        /// Its count of attempts.
        attempt: u64,
        /// The session that it has now, if any.
        session: Option<SessionId>,
    },
    /// The connection that a session was attached to. The session has ended, and the code says how.
    Ended {
        /// The ended session.
        session: SessionId,
    },
}

/// One answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostAnswer<'a> {
    /// The receiver.
    pub recipient: Recipient,
    /// The index at which it was decided: for a duplicate, that of the first time.
    pub index: Index,
    /// The session's event counter before the command ran.
    pub event_counter: u64,
    /// The result of the request.
    pub code: Code,
    /// The encoded output.
    pub output: &'a [u8],
}

/// An answer whose output is in the shared buffer.
#[derive(Clone, Copy, Debug)]
struct Record {
    recipient: Recipient,
    index: Index,
    event_counter: u64,
    code: Code,
    start: usize,
    end: usize,
}

/// Answers of one or more applies, in order.
#[derive(Debug, Default)]
pub struct Answers {
    records: Vec<Record>,
    bytes: Vec<u8>,
    /// The effects of the entry that is being applied.
    pub(crate) effects: Effects,
}

impl Answers {
    /// No answers, no memory.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            records: Vec::new(),
            bytes: Vec::new(),
            effects: Effects::new(),
        }
    }

    /// The answers, in the order in which they were decided.
    pub fn iter(&self) -> impl Iterator<Item = HostAnswer<'_>> {
        self.records.iter().map(|record| HostAnswer {
            recipient: record.recipient,
            index: record.index,
            event_counter: record.event_counter,
            code: record.code,
            output: &self.bytes[record.start..record.end],
        })
    }

    /// The events of the last entry that was applied: each session that got one, and the event's number there.
    #[must_use]
    pub fn events(&self) -> &[(SessionId, u64)] {
        &self.effects.side.publications.delivered
    }

    /// Did the last entry that was applied set, cancel or fire a timer?
    #[must_use]
    pub fn has_changed_timers(&self) -> bool {
        !self.effects.side.timers.is_empty()
    }

    /// The number of answers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Is there none?
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Forgets the answers and keeps the memory.
    pub fn clear(&mut self) {
        self.records.clear();
        self.bytes.clear();
    }

    pub(crate) fn push(&mut self, answer: HostAnswer<'_>) {
        push_record(&mut self.records, &mut self.bytes, answer);
    }

    /// Adds an answer whose output is that of the entry being applied.
    pub(crate) fn push_applied(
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
