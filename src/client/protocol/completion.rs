//! Defines the *completions*, the notifications that a client gives its application, and queues them in the order in
//! which they occurred.
//!
//! Some completions carry bytes, such as the output of a command. These bytes are copied into one shared buffer, which
//! is reused once the application has taken all queued completions.

use crate::protocol::keys::{QueryKey, SessionKey};
use margay_types::{Index, SequenceNumber, SessionId};
use margay_wire::Refusal;
use std::collections::VecDeque;

/// The outcome of a command or a query.
///
/// A command that is sent without a session is not protected against duplicates. Its outcome describes only the last
/// attempt to send it, so an earlier attempt may have been applied even if the outcome is `Refused`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome<'a> {
    /// The command was applied, or the query was answered. The slice holds the output.
    Done(&'a [u8]),
    /// The request was not applied, and never will be.
    Refused(Refusal),
    /// The command was applied, but its output is not available. The `Refusal` says why.
    NoOutput(Refusal),
    /// The session ended after the command was sent. The command may or may not have been applied.
    Unknown,
}

/// A notification from the protocol to the application, such as the outcome of a command or the end of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion<'a> {
    /// The session is open, and accepts commands.
    Opened {
        /// The session that is open.
        session: SessionKey,
        /// The id of the session in its group.
        id: SessionId,
    },
    /// The session could not be opened. Its `SessionKey` is no longer valid.
    NotOpened {
        /// The session that was not opened.
        session: SessionKey,
        /// The reason why the session was not opened.
        refusal: Refusal,
    },
    /// The outcome of a command is known. The commands of one session complete in the order of their sequence numbers.
    Command {
        /// The session of the command.
        session: SessionKey,
        /// The command's sequence number.
        sequence: SequenceNumber,
        /// The index of the command's log entry, or `ZERO` if the command has no entry or the index is unknown.
        index: Index,
        /// What happened to the command, with its output if there is one.
        outcome: Outcome<'a>,
    },
    /// The deadline of a command has passed. The command is still in flight, and a `Command` completion will follow.
    Pending {
        /// The session of the command.
        session: SessionKey,
        /// The command's sequence number.
        sequence: SequenceNumber,
    },
    /// A query was answered, or was refused and will not be retried.
    Query {
        /// The query that has completed.
        query: QueryKey,
        /// The log index of the state on which the query ran, or `ZERO` if the query was refused.
        index: Index,
        /// The outcome of the query. It is never `Unknown`.
        outcome: Outcome<'a>,
    },
    /// The deadline of a query has passed, and the query was abandoned.
    QueryTimedOut {
        /// The query that was abandoned.
        query: QueryKey,
    },
    /// An *event*: a message that the state machine has published to the session. Events and the results of the
    /// session's commands and queries are delivered in log order.
    ///
    /// Events are numbered from 1. A gap in the numbers means that events were lost. That happens if the client falls
    /// too far behind, or if too many events wait for the answer to a slow command.
    Event {
        /// The session of the event.
        session: SessionKey,
        /// The number of the event.
        number: u64,
        /// The index of the log entry that published the event.
        index: Index,
        /// The event, as the state machine encoded it.
        payload: &'a [u8],
    },
    /// The session is lost, and its `SessionKey` is no longer valid.
    ///
    /// Each unfinished command of the session has already received a `Command` completion. Its outcome is `Unknown` if
    /// the command may have been applied, and otherwise `Refused` with the same `refusal`.
    Lost {
        /// The session that was lost.
        session: SessionKey,
        /// The reason why the session was lost.
        refusal: Refusal,
    },
    /// The session has ended after the application asked to close it. Its `SessionKey` is no longer valid.
    Closed {
        /// The session that was closed.
        session: SessionKey,
    },
}

/// A queued completion. `Inline` holds a completion that carries no bytes. In the other variants, `bytes` locates the
/// output or the event's payload in `Completions::buffer`.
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

/// The location of an output or payload in `Completions::buffer`.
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
        let bytes = self.copy_to_buffer(output);
        self.records.push_back(Record::Output {
            session,
            sequence,
            index,
            bytes,
        });
    }

    pub(crate) fn push_query_output(&mut self, query: QueryKey, index: Index, output: &[u8]) {
        let bytes = self.copy_to_buffer(output);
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
        let bytes = self.copy_to_buffer(payload);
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
        let slice_at = |bytes: BufferRange| &self.buffer[bytes.start..bytes.end];
        Some(match record {
            Record::Inline(completion) => completion,
            Record::Output {
                session,
                sequence,
                index,
                bytes,
            } => {
                let outcome = Outcome::Done(slice_at(bytes));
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
                outcome: Outcome::Done(slice_at(bytes)),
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
                payload: slice_at(bytes),
            },
        })
    }

    fn copy_to_buffer(&mut self, bytes: &[u8]) -> BufferRange {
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
