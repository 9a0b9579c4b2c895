//! The events that a client reports to its application, in the order in which they happened.
//!
//! Outputs are copied once, into a buffer that is reused when the application has taken everything in it.

use crate::protocol::keys::{QueryKey, SessionKey};
use margay_types::{Index, SequenceNumber, SessionId};
use margay_wire::Refusal;
use std::collections::VecDeque;

/// The outcome of a command or a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// Applied or answered once, with this output.
    Done(&'a [u8]),
    /// Not applied, and never will be.
    Refused(Refusal),
    /// Applied, but the output is not available.
    NoOutput(Refusal),
    /// The session was lost after this was sent. It may or may not have been applied.
    Unknown,
}

/// An event for the application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion<'a> {
    /// The session is open, and accepts commands.
    Opened {
        /// The session that is open.
        session: SessionKey,
        /// The id of the session in its group.
        id: SessionId,
    },
    /// The session could not be opened. The key is no longer valid.
    NotOpened {
        /// The session that was not opened.
        session: SessionKey,
        /// Why it was refused.
        refusal: Refusal,
    },
    /// The outcome of a command is known. Commands of one session complete in the order of their numbers.
    Command {
        /// The session of the command.
        session: SessionKey,
        /// The command's sequence number.
        sequence: SequenceNumber,
        /// Index of the command's entry; `ZERO` if it has none, or if it is unknown.
        index: Index,
        /// What happened to the command, with its output if there is one.
        outcome: Outcome<'a>,
    },
    /// The deadline of a command has passed. The command is still in flight, and will complete.
    Pending {
        /// The session of the command.
        session: SessionKey,
        /// The command's sequence number.
        sequence: SequenceNumber,
    },
    /// A query was answered, or refused for good.
    Query {
        /// The query that was answered.
        query: QueryKey,
        /// The index of the state on which the query ran.
        index: Index,
        /// The outcome; never `Unknown`.
        outcome: Outcome<'a>,
    },
    /// The deadline of a query has passed, and the query was abandoned.
    QueryTimedOut {
        /// The query that was abandoned.
        query: QueryKey,
    },
    /// An event of the session, in order with its answers. Events are numbered from 1. If numbers are missing before
    /// this one, those events are lost, because the client fell too far behind.
    Event {
        /// The session of the event.
        session: SessionKey,
        /// The number of the event.
        number: u64,
        /// Index of the entry that published the event.
        index: Index,
        /// The encoded event of the machine.
        payload: &'a [u8],
    },
    /// The session is lost. Before this, its sent commands completed as `Unknown`, and its unsent ones as refused for
    /// the same reason. The key is no longer valid.
    Lost {
        /// The session that was lost.
        session: SessionKey,
        /// Why it was lost.
        refusal: Refusal,
    },
    /// The session was closed as requested. The key is no longer valid.
    Closed {
        /// The session that was closed.
        session: SessionKey,
    },
}

/// A completion. Its bytes, if any, are in the buffer.
#[derive(Clone, Copy, Debug)]
enum Record {
    Inline(Completion<'static>),
    Output {
        session: SessionKey,
        sequence: SequenceNumber,
        index: Index,
        bytes: BufferRange,
    },
    Answer {
        query: QueryKey,
        index: Index,
        bytes: BufferRange,
    },
    Event {
        session: SessionKey,
        number: u64,
        index: Index,
        bytes: BufferRange,
    },
}

/// The position of an output in the shared buffer.
#[derive(Clone, Copy, Debug)]
struct BufferRange {
    start: usize,
    end: usize,
}

/// Completions that the application has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct Completions {
    records: VecDeque<Record>,
    buffer: Vec<u8>,
}

impl Completions {
    pub(crate) fn push(&mut self, completion: Completion<'static>) {
        self.records.push_back(Record::Inline(completion));
    }

    pub(crate) fn push_output(
        &mut self,
        session: SessionKey,
        sequence: SequenceNumber,
        index: Index,
        output: &[u8],
    ) {
        let bytes = self.keep(output);
        self.records.push_back(Record::Output {
            session,
            sequence,
            index,
            bytes,
        });
    }

    pub(crate) fn push_answer(&mut self, query: QueryKey, index: Index, output: &[u8]) {
        let bytes = self.keep(output);
        self.records.push_back(Record::Answer {
            query,
            index,
            bytes,
        });
    }

    pub(crate) fn push_event(
        &mut self,
        session: SessionKey,
        number: u64,
        index: Index,
        payload: &[u8],
    ) {
        let bytes = self.keep(payload);
        self.records.push_back(Record::Event {
            session,
            number,
            index,
            bytes,
        });
    }

    pub(crate) fn take(&mut self) -> Option<Completion<'_>> {
        let Some(record) = self.records.pop_front() else {
            self.buffer.clear();
            return None;
        };
        let lent = |bytes: BufferRange| &self.buffer[bytes.start..bytes.end];
        Some(match record {
            Record::Inline(completion) => completion,
            Record::Output {
                session,
                sequence,
                index,
                bytes,
            } => {
                let outcome = Outcome::Done(lent(bytes));
                Completion::Command {
                    session,
                    sequence,
                    index,
                    outcome,
                }
            }
            Record::Answer {
                query,
                index,
                bytes,
            } => Completion::Query {
                query,
                index,
                outcome: Outcome::Done(lent(bytes)),
            },
            Record::Event {
                session,
                number,
                index,
                bytes,
            } => Completion::Event {
                session,
                number,
                index,
                payload: lent(bytes),
            },
        })
    }

    fn keep(&mut self, bytes: &[u8]) -> BufferRange {
        if self.records.is_empty() {
            self.buffer.clear();
        }
        let start = self.buffer.len();
        self.buffer.extend_from_slice(bytes);
        BufferRange {
            start,
            end: self.buffer.len(),
        }
    }
}
