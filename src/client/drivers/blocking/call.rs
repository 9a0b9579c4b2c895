//! Defines `Call`, with which a thread can submit a command, do other work, and wait for the outcome later.

use super::driver_thread::EndReason;
use crate::calls::answer::{AnswerReceiver, Ticket};
use crate::calls::fate::Fate;
use crate::error::ClientError;
use core::task::Poll;
use std::sync::Arc;
use std::time::Duration;

/// A handle to a submitted command. The client processes the command whether or not a thread waits for it.
#[derive(Debug)]
#[must_use = "the command is under way in any case, but only this says what became of it"]
pub struct Call {
    receiver: AnswerReceiver<Fate>,
    /// The final outcome, once it is known.
    final_outcome: Option<Fate>,
    end_reason: Arc<EndReason>,
}

impl Call {
    pub(super) const fn new(receiver: AnswerReceiver<Fate>, end_reason: Arc<EndReason>) -> Self {
        Self {
            receiver,
            final_outcome: None,
            end_reason,
        }
    }

    /// Waits for the outcome of the command, for at most `timeout`.
    ///
    /// Returns `Fate::UnderWay` if `timeout` passes first. The command also has its own deadline, set at submission. If
    /// that passes while the command is in flight, the result is `UnderWay` too. In both cases you can wait again, for
    /// as long as the session is open.
    pub fn wait(&mut self, timeout: Duration) -> Fate {
        if let Some(final_outcome) = &self.final_outcome {
            return final_outcome.clone();
        }
        let fate = match self.receiver.wait_for(timeout) {
            Poll::Ready(Some(fate)) => fate,
            // The channel closed without an answer. The client reports an outcome for every command that it sent, so
            // this command was not sent.
            Poll::Ready(None) => Fate::NotSent(self.end_reason.error()),
            Poll::Pending => {
                let why = "not answered in time".to_owned();
                Fate::UnderWay(ClientError::OutcomeUnknown(why))
            }
        };
        if !matches!(fate, Fate::UnderWay(_)) {
            self.final_outcome = Some(fate.clone());
        }
        fate
    }

    /// Returns the ticket that identifies this call in a request to cancel it.
    pub(super) fn ticket(&self) -> Ticket<Fate> {
        self.receiver.ticket()
    }
}
