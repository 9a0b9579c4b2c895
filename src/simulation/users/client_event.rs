//! Converts the completions of the client protocol into owned values, which do not borrow the protocol's buffers.
//!
//! A completion that no injected fault can justify becomes `Broken`. For example, an open session may end only because
//! it was closed or has expired.

use crate::users::deliveries::Delivery;
use margay_client::{Completion, Outcome, QueryKey, SessionKey};
use margay_types::{Index, SequenceNumber, SessionId};
use margay_wire::Code;

/// A result that the protocol reports to the application.
pub(crate) enum ClientEvent {
    /// A session has been opened.
    Opened(SessionKey, SessionId),
    /// A session has ended or could not be opened. The string is the reason. The flag is true unless the client itself
    /// closed the session.
    Gone(SessionKey, String, bool),
    /// A command has completed. The fields are its session, its number, its log index, and its output or error.
    Command(SessionKey, SequenceNumber, Index, Result<Vec<u8>, String>),
    /// A query has completed. The fields are its key, the log index of the state that it saw, and its output or error.
    Query(QueryKey, Index, Result<Vec<u8>, String>),
    /// A command was applied, but its output is not available. `ClientSession::on_no_output` decides whether that is a
    /// bug.
    NoOutput(SessionKey, SequenceNumber, String),
    /// A session has received an event from its state machine.
    Event(SessionKey, Delivery),
    /// A query got no answer in time.
    TimedOut(QueryKey),
    /// A result that shows a bug in Margay, with a description.
    Broken(String),
    /// A result that the application does not need.
    Other,
}

impl ClientEvent {
    pub(crate) fn from_completion(completion: Completion<'_>) -> Self {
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
            } => Self::Command(session, sequence, index, to_owned_result(outcome)),
            Completion::Query {
                query,
                index,
                outcome,
            } => Self::Query(query, index, to_owned_result(outcome)),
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

fn to_owned_result(outcome: Outcome<'_>) -> Result<Vec<u8>, String> {
    match outcome {
        Outcome::Done(output) => Ok(output.to_vec()),
        Outcome::Refused(refusal) => Err(format!("refused: {refusal}")),
        Outcome::NoOutput(refusal) => Err(format!("no output: {refusal}")),
        Outcome::Unknown => Err("unknown".to_owned()),
    }
}
