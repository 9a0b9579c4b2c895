//! Defines `Call`, with which a thread can submit a command, do other work, and wait for the outcome later.

use super::driver_thread::EndReason;
use crate::calls::answer::{AnswerReceiver, Ticket};
use crate::calls::fate::Fate;
use crate::error::ClientError;
use core::task::Poll;
use std::sync::Arc;
use std::time::Duration;

/// A handle to a submitted command. The command is carried out whether or not a thread waits for it.
#[derive(Debug)]
#[must_use = "the command is under way in any case, but only this says what became of it"]
pub struct Call {
    receiver: AnswerReceiver<Fate>,
    /// The final outcome, once it is known.
    decided: Option<Fate>,
    end_reason: Arc<EndReason>,
}

impl Call {
    pub(super) const fn new(receiver: AnswerReceiver<Fate>, end_reason: Arc<EndReason>) -> Self {
        Self {
            receiver,
            decided: None,
            end_reason,
        }
    }

    /// Waits for the outcome of the command. Returns `UnderWay` if `timeout` passes first, or if the command's deadline
    /// passes while it is in flight. You can then wait again, for as long as the session is open.
    pub fn wait(&mut self, timeout: Duration) -> Fate {
        if let Some(decided) = &self.decided {
            return decided.clone();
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
            self.decided = Some(fate.clone());
        }
        fate
    }

    pub(super) fn ticket(&self) -> Ticket<Fate> {
        self.receiver.ticket()
    }
}
