//! What is known about a command or a query when its call ends. All drivers use this table.
//!
//! | fate | reason | applied |
//! | --- | --- | --- |
//! | `Done` | it was answered | once |
//! | `NotSent` | no room or space, no session, too large; or deadline, session or client ended first | never |
//! | `Refused` | the cluster refused it for good, or it was cancelled in time | never |
//! | `OutputGone` | it was decided long ago, or its output is too large | once |
//! | `UnderWay` | it was sent, and its deadline has passed | at most once, now or later |
//! | `Unknown` | it was sent, and its session or its client ended | at most once, and nobody can tell |
//!
//! A query changes nothing, so one that was cancelled or whose session ended counts as not sent.

use crate::error::Conclusion;
use crate::error::{ClientError, SubmitError};
use crate::protocol::Outcome;
use margay_machine::DecodeOwned;
use margay_types::Index;
use margay_wire::Refusal;

/// An output, and its position in the log of its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The index of the command's entry, or of the state on which a query ran.
    pub index: Index,
    /// The encoded output.
    pub bytes: Vec<u8>,
}

/// What is known about a call that has ended. The errors are those that the call itself returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "only this says whether it may be done again"]
pub enum Fate<T = Reply> {
    /// Applied or answered, exactly once.
    Done(T),
    /// It was not applied and never will be. Safe to repeat.
    NotSent(ClientError),
    /// The cluster refused it, and it was never applied. If repeated, it is refused again.
    Refused(ClientError),
    /// Applied once, but its output is not available.
    OutputGone(ClientError),
    /// Sent, but not answered yet. It may still be applied, at most once, as long as its session lives, and before the
    /// session's next command. A call from `submit` can be awaited again, or cancelled.
    UnderWay(ClientError),
    /// Applied once, or never. If repeated, it may be applied twice.
    Unknown(ClientError),
}

impl<T> Fate<T> {
    /// Whether the session ended before this was sent. Another session may then take it.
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

    /// The output, or the error that explains why there is none.
    ///
    /// # Errors
    /// The error of the call.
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
    /// The fate that follows from the protocol's outcome of a command or a query.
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
            Outcome::Unknown => Self::Unknown(ClientError::OutcomeUnknown(LOST.to_owned())),
        }
    }

    /// Decodes the output. If that fails, the output is gone.
    pub(crate) fn decoded<O: DecodeOwned>(self) -> Fate<O> {
        self.then(|reply| match O::decode(&reply.bytes) {
            Ok(output) => Fate::Done(output),
            Err(error) => Fate::OutputGone(ClientError::BadAnswer(error.to_string())),
        })
    }

    /// The same fate, unless there is a reply: then what `next` makes of that.
    pub(crate) fn then<O>(self, next: impl FnOnce(Reply) -> Fate<O>) -> Fate<O> {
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

/// The reason when none is known.
pub(crate) const LOST: &str = "the session was lost";

/// The result of a command of level `Linearizable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivered<T> {
    /// The output of the command.
    pub output: T,
    /// Whether each session has received the command's events, or has ended. An [`OwnSession`](crate::sync::OwnSession)
    /// that has expired was suspended before. Otherwise a session has lost them, or the command stopped waiting and
    /// they may still arrive.
    pub is_received_by_all: bool,
    /// Whether its idempotency key had this output before the call began.
    pub is_repeated: bool,
}

/// The output of a command of level `None`. Unlike a query, it may have had an effect although it was not answered.
pub(crate) fn loose_output<O: DecodeOwned>(fate: Fate) -> Result<O, ClientError> {
    fate.decoded().into_result().map_err(|error| {
        if error == ClientError::Refused(Refusal::OutputTooLarge) {
            ClientError::NoOutput(Refusal::OutputTooLarge)
        } else if error == ClientError::Refused(Refusal::StoppedMachine) {
            // It may be in the log, and is then applied when the machine runs again.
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
    use margay_machine::Encode;

    #[test]
    fn a_loose_command_may_be_applied_although_its_machine_has_stopped() {
        let fate = Fate::of(Index::ZERO, Outcome::Refused(Refusal::StoppedMachine));
        let error = loose_output::<()>(fate).unwrap_err();
        assert_eq!(error.conclusion(), Conclusion::Unknown);
    }

    /// For example, the server has another version of the machine. The command was applied, but its result cannot be
    /// read.
    #[test]
    fn an_output_that_cannot_be_read_is_gone() {
        let fate = |bytes: &[u8]| {
            let done = Fate::of(Index::new(3), Outcome::Done(bytes));
            done.decoded::<i64>()
        };
        let mut output = Vec::new();
        7_i64.encode(&mut output);
        assert_eq!(fate(&output), Fate::Done(7));
        let unread = fate(&[]);
        assert!(
            matches!(unread, Fate::OutputGone(ClientError::BadAnswer(_))),
            "{unread:?}"
        );
    }
}
