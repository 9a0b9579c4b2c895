//! Defines `Fate`, the outcome of a command or a query as far as the client knows it.
//!
//! A caller that gets no output must know whether its command was applied, to decide whether it can safely retry. The
//! blocking client and the Tokio client classify the outcome of a command in a session in the same way:
//!
//! | outcome | cause | applied |
//! | --- | --- | --- |
//! | `Done` | the cluster answered | once |
//! | `NotSent` | a queue was full, or the command was too large | never |
//! | `NotSent` | the command was sent, but the session had ended, or space was short until the deadline | never |
//! | `NotSent` | the deadline passed, or the session or client ended, before the command was sent | never |
//! | `NotSent` | the command was cancelled while it was still queued in the client | never |
//! | `Refused` | the cluster refused the command | never |
//! | `Refused` | the command was sent, but its cancellation took effect before it could be applied | never |
//! | `Refused` | the command waited for space, and the client cancelled it to let a later command through | never |
//! | `OutputGone` | the output is no longer stored, is too large, or does not decode | once |
//! | `UnderWay` | the command was sent, and its deadline has passed | at most once, possibly later |
//! | `Unknown` | the command was sent, and then its session or client ended | at most once |
//!
//! A query changes nothing, so a query that timed out or whose session ended counts as `NotSent`.

use crate::error::Conclusion;
use crate::error::{ClientError, SubmitError};
use crate::protocol::Outcome;
use margay_machine::DecodeOwned;
use margay_types::Index;
use margay_wire::Refusal;

/// The encoded output of a command or a query, with its position in the log of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The log index of the command's entry, or of the state on which the query ran.
    pub index: Index,
    /// The encoded output.
    pub bytes: Vec<u8>,
}

/// The outcome of a command or a query. If there is no output, the variant says whether a command was applied, and thus
/// whether it is safe to retry. Each variant other than `Done` holds the error that `into_result` returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "only this says whether it may be done again"]
pub enum Fate<T = Reply> {
    /// The command was applied exactly once, or the query was answered. Holds the output.
    Done(T),
    /// The command was not applied and never will be. It is safe to retry.
    ///
    /// Usually the command never left the client. It may also have been sent without effect, because its session had
    /// ended, or because the group lacked disk space or memory until the deadline.
    NotSent(ClientError),
    /// The command was not applied, because the cluster refused it or the caller cancelled it in time. A retry of a
    /// refused command is normally refused again.
    ///
    /// The client itself may cancel a command that waits for space, because a later command of the session might free
    /// some. The refusal is then `NoSpace`, and a retry can succeed once there is space.
    Refused(ClientError),
    /// The command was applied once, but its output is not available.
    OutputGone(ClientError),
    /// The command is still in progress. While its session is open, it may still be applied, at most once and before
    /// the session's next command. A call returned by `submit` can be awaited again, or cancelled.
    ///
    /// Normally the command has been sent. After a blocking `wait` has timed out, it may also still be queued in the
    /// client.
    UnderWay(ClientError),
    /// The command was applied once or not at all, and the client cannot tell which. A retry may apply it a second
    /// time.
    Unknown(ClientError),
}

impl<T> Fate<T> {
    /// Returns whether the request was not sent because its session had ended. It can then be retried in another
    /// session.
    pub(crate) const fn has_no_session(&self) -> bool {
        match self {
            Self::NotSent(ClientError::Submit(SubmitError::NotOpen)) => true,
            Self::NotSent(ClientError::Refused(refusal)) => refusal.ends_session(),
            Self::Done(_)
            | Self::NotSent(_)
            | Self::Refused(_)
            | Self::OutputGone(_)
            | Self::UnderWay(_)
            | Self::Unknown(_) => false,
        }
    }

    /// Returns the output, or the error that explains why there is none.
    ///
    /// # Errors
    /// Fails for every variant other than `Done`, with the error that the variant holds.
    pub fn into_result(self) -> Result<T, ClientError> {
        match self {
            Self::Done(output) => Ok(output),
            Self::NotSent(error)
            | Self::Refused(error)
            | Self::OutputGone(error)
            | Self::UnderWay(error)
            | Self::Unknown(error) => Err(error),
        }
    }
}

impl Fate {
    /// Converts the `Outcome` that the protocol reports for a command or a query.
    pub(crate) fn of(index: Index, outcome: Outcome<'_>) -> Self {
        match outcome {
            Outcome::Done(bytes) => Self::Done(Reply {
                index,
                bytes: bytes.to_vec(),
            }),
            Outcome::Refused(refusal) if refusal.ends_session() => {
                Self::NotSent(ClientError::Refused(refusal))
            }
            Outcome::Refused(refusal) => Self::Refused(ClientError::Refused(refusal)),
            Outcome::NoOutput(refusal) => Self::OutputGone(ClientError::NoOutput(refusal)),
            Outcome::Unknown => {
                Self::Unknown(ClientError::OutcomeUnknown(SESSION_LOST_TEXT.to_owned()))
            }
        }
    }

    /// Decodes the output. Returns `OutputGone` if decoding fails.
    pub(crate) fn decoded<O: DecodeOwned>(self) -> Fate<O> {
        self.and_then(|reply| match O::decode(&reply.bytes) {
            Ok(output) => Fate::Done(output),
            Err(error) => Fate::OutputGone(ClientError::BadAnswer(error.to_string())),
        })
    }

    /// Applies `next` to the reply of `Done`, and passes the other variants through unchanged.
    pub(crate) fn and_then<O>(self, next: impl FnOnce(Reply) -> Fate<O>) -> Fate<O> {
        match self {
            Self::Done(reply) => next(reply),
            Self::NotSent(error) => Fate::NotSent(error),
            Self::Refused(error) => Fate::Refused(error),
            Self::OutputGone(error) => Fate::OutputGone(error),
            Self::UnderWay(error) => Fate::UnderWay(error),
            Self::Unknown(error) => Fate::Unknown(error),
        }
    }
}

/// The text of an `OutcomeUnknown` error when the reason for the loss of the session is not known.
pub(crate) const SESSION_LOST_TEXT: &str = "the session was lost";

/// The output of a command, with details about the delivery of the events that the command published. The call of a
/// command with the consistency level `Linearizable` waits for that delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivered<T> {
    /// The output of the command.
    pub output: T,
    /// Whether every session to which the command published events has received them.
    ///
    /// A session that has ended counts as having received the events, although it may have missed them. The owner of an
    /// [`OwnSession`](crate::sync::OwnSession) is warned of that risk: the session reports `Suspended` before it can
    /// expire.
    ///
    /// For a command of the level `Linearizable`, `false` means that a session has lost the events, or that the wait
    /// timed out and the events may still arrive. For a command of a lower level, this is always `false`.
    pub is_received_by_all: bool,
    /// Whether the command had already been applied under the same idempotency key before this call began. `output` is
    /// then the output of that earlier call.
    pub is_repeated: bool,
}

/// Decodes the output of a command without a session (consistency level `None`).
///
/// The protocol treats such a command like a query, so it reports errors which imply that nothing has changed. But the
/// command may have been applied. This function replaces those errors with `NoOutput` or `OutcomeUnknown`.
pub(crate) fn sessionless_output<O: DecodeOwned>(fate: Fate) -> Result<O, ClientError> {
    fate.decoded().into_result().map_err(|error| {
        if error == ClientError::Refused(Refusal::OutputTooLarge) {
            ClientError::NoOutput(Refusal::OutputTooLarge)
        } else if error == ClientError::Refused(Refusal::StoppedMachine) {
            // The command may be in the log, and would then be applied when the state machine runs again.
            ClientError::OutcomeUnknown(error.to_string())
        } else if error.conclusion() == Conclusion::NotApplied {
            ClientError::OutcomeUnknown("not answered in time".to_owned())
        } else {
            error
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::assert_matches;
    use margay_machine::Encode;

    #[test]
    fn a_sessionless_command_has_an_unknown_outcome_if_its_machine_stopped() {
        let fate = Fate::of(Index::ZERO, Outcome::Refused(Refusal::StoppedMachine));
        let error = sessionless_output::<()>(fate).unwrap_err();
        assert_eq!(error.conclusion(), Conclusion::Unknown);
    }

    /// A command can be applied and still have an output that does not decode, for example if the server has another
    /// version of the machine.
    #[test]
    fn an_undecodable_output_is_reported_as_output_gone() {
        let fate = |bytes: &[u8]| {
            let done = Fate::of(Index::new(3), Outcome::Done(bytes));
            done.decoded::<i64>()
        };
        let mut output = Vec::new();
        7_i64.encode(&mut output);
        assert_eq!(fate(&output), Fate::Done(7));
        let undecodable = fate(&[]);
        assert_matches!(undecodable, Fate::OutputGone(ClientError::BadAnswer(_)));
    }
}
