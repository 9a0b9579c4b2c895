//! The results that a client's protocol reports to its application, without the protocol's buffers. Some results are
//! never right, and are reported as broken promises.
//!
//! In this world, a session ends only because it was closed or not heard from, and every applied command has an
//! output. Any other result is a mistake of the product, whatever the faults were.

use crate::users::deliveries::Delivery;
use margay_client::{Completion, Outcome, QueryKey, SessionKey};
use margay_types::{Index, SequenceNumber, SessionId};
use margay_wire::Code;

/// A result that the protocol reports to the application.
pub(crate) enum ClientEvent {
    /// A session is open.
    Opened(SessionKey, SessionId),
    /// A session ended, for this reason. True if the client did not close it.
    Gone(SessionKey, String, bool),
    /// A command was applied at this index, or failed for a reason.
    Command(SessionKey, SequenceNumber, Index, Result<Vec<u8>, String>),
    /// A query was answered from the state at this index, or failed for a reason.
    Query(QueryKey, Index, Result<Vec<u8>, String>),
    /// A command was applied, and has no output.
    NoOutput(SessionKey, SequenceNumber, String),
    /// An event came.
    Event(SessionKey, Delivery),
    /// A query got no answer in time.
    TimedOut(QueryKey),
    /// A result that breaks a promise, in words.
    Broken(String),
    /// A result that the application does not need.
    Other,
}

impl ClientEvent {
    pub(crate) fn of(completion: Completion<'_>) -> Self {
        match completion {
            Completion::Opened { session, id } => Self::Opened(session, id),
            Completion::NotOpened { session, refusal } => {
                Self::Gone(session, format!("not opened: {refusal}"), true)
            }
            Completion::Lost { session, refusal } if refusal.code() == Code::SessionExpired => {
                Self::Gone(session, format!("lost: {refusal}"), true)
            }
            Completion::Lost { session, refusal } => {
                Self::Broken(format!("{session:?} was open, and is lost: {refusal}"))
            }
            Completion::Closed { session } => Self::Gone(session, "closed".to_owned(), false),
            Completion::Command {
                session,
                sequence,
                outcome: Outcome::NoOutput(refusal),
                ..
            } => Self::NoOutput(
                session,
                sequence,
                format!(
                    "command {sequence} of {session:?} was applied, and has no output: {refusal}"
                ),
            ),
            Completion::Command {
                session,
                sequence,
                index,
                outcome,
            } => Self::Command(session, sequence, index, owned(outcome)),
            Completion::Query {
                query,
                index,
                outcome,
            } => Self::Query(query, index, owned(outcome)),
            Completion::QueryTimedOut { query } => Self::TimedOut(query),
            Completion::Event {
                session,
                number,
                index,
                payload,
            } => match postcard::from_bytes(payload) {
                Ok(event) => Self::Event(session, Delivery::Event(number, index, event)),
                Err(error) => Self::Broken(format!("event {number} does not decode: {error}")),
            },
            Completion::Pending { .. } => Self::Other,
        }
    }
}

fn owned(outcome: Outcome<'_>) -> Result<Vec<u8>, String> {
    match outcome {
        Outcome::Done(output) => Ok(output.to_vec()),
        Outcome::Refused(refusal) => Err(format!("refused: {refusal}")),
        Outcome::NoOutput(refusal) => Err(format!("no output: {refusal}")),
        Outcome::Unknown => Err("unknown".to_owned()),
    }
}
