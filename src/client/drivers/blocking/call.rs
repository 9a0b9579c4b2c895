//! A command in flight, while its thread does something else.

use super::driver_thread::EndReason;
use crate::calls::answer::{AnswerReceiver, Ticket};
use crate::calls::fate::Fate;
use crate::error::ClientError;
use core::task::Poll;
use std::sync::Arc;
use std::time::Duration;

/// A command in flight. It is carried out whether or not a thread waits for it.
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

    /// Waits for the outcome of the command. Returns `UnderWay` when the deadline of the call or `timeout` passes
    /// first. You can then wait again, as long as the session lives.
    pub fn wait(&mut self, timeout: Duration) -> Fate {
        if let Some(decided) = &self.decided {
            return decided.clone();
        }
        let fate = match self.receiver.wait_for(timeout) {
            Poll::Ready(Some(fate)) => fate,
            // The client reports an outcome for each command that it sent, so this one was not sent.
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
