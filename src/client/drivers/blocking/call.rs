//! A command in flight, while its thread does something else.

use super::line::Ending;
use crate::calls::answer::{Awaited, Ticket};
use crate::calls::fate::Fate;
use crate::error::ClientError;
use core::task::Poll;
use std::sync::Arc;
use std::time::Duration;

/// A command in flight. It is carried out whether or not a thread waits for it.
#[derive(Debug)]
#[must_use = "the command is under way in any case, but only this says what became of it"]
pub struct Call {
    answered: Awaited<Fate>,
    /// The final outcome, once it is known.
    decided: Option<Fate>,
    ending: Arc<Ending>,
}

impl Call {
    pub(super) const fn new(answered: Awaited<Fate>, ending: Arc<Ending>) -> Self {
        Self {
            answered,
            decided: None,
            ending,
        }
    }

    /// Waits for the outcome of the command. Returns `UnderWay` when the deadline of the call or `timeout` passes
    /// first. You can then wait again, as long as the session lives.
    pub fn wait(&mut self, timeout: Duration) -> Fate {
        if let Some(decided) = &self.decided {
            return decided.clone();
        }
        let fate = match self.answered.wait_for(timeout) {
            Poll::Ready(Some(fate)) => fate,
            // The client reports an outcome for each command that it sent, so this one was not sent.
            Poll::Ready(None) => Fate::NotSent(self.ending.error()),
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
        self.answered.ticket()
    }
}
