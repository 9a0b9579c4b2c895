//! A command or a query in flight.

use crate::calls::answer::{AnswerReceiver, AnswerSender, Ticket, answer_channel};
use crate::calls::fate::{Fate, Reply};
use crate::error::ClientError;
use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::sync::Arc;

/// A command or a query in flight. As a future, it resolves to the reply.
///
/// When a command is not answered in time, the call resolves to `OutcomeUnknown`, but the command stays in flight.
/// Await the call again through `&mut` to get the final outcome: the reply, or the reason why there is none. That may
/// take as long as the session lives. [`super::Session::give_up`] cancels the command if it is not too late.
///
/// [`ClientError::conclusion`] says what an error means for the command. [`Self::fate`] has all the details.
#[derive(Debug)]
#[must_use = "the call is under way in any case, but only this says what became of it"]
pub struct Call {
    receiver: AnswerReceiver<Fate>,
    /// The error if the task ends without an answer, which means that the call was not sent. `None` once the final
    /// result was returned.
    closed_error: Option<Arc<ClientError>>,
}

impl Call {
    /// Creates a call and the sender of its result. `closed_error` is the error when the task ends without an answer.
    pub(super) fn new(closed_error: Arc<ClientError>) -> (AnswerSender<Fate>, Self) {
        let (answer, receiver) = answer_channel();
        let closed_error = Some(closed_error);
        (
            answer,
            Self {
                receiver,
                closed_error,
            },
        )
    }

    /// A call that was refused before it reached the task.
    pub(crate) fn refused(error: ClientError) -> Self {
        let (_, call) = Self::new(Arc::new(error));
        call
    }

    /// Waits for the reply. Without one, the result says what is known, so that the caller can decide whether to repeat
    /// the call.
    pub async fn fate(mut self) -> Fate {
        self.next_fate().await
    }

    /// Like [`Self::fate`], but can be called again after [`Fate::UnderWay`] to get the next result.
    ///
    /// # Panics
    /// When called again after any other result.
    pub async fn next_fate(&mut self) -> Fate {
        core::future::poll_fn(|context| self.poll_fate(context)).await
    }

    pub(super) fn ticket(&self) -> Ticket<Fate> {
        self.receiver.ticket()
    }

    /// # Panics
    /// When the last result was already returned.
    pub(super) fn poll_fate(&mut self, context: &mut Context<'_>) -> Poll<Fate> {
        let received = ready!(Pin::new(&mut self.receiver).poll(context));
        if let Some(fate @ Fate::UnderWay(_)) = received {
            return Poll::Ready(fate);
        }
        let closed_error = self.closed_error.take().expect("a call has one end");
        Poll::Ready(received.unwrap_or_else(|| Fate::NotSent(Arc::unwrap_or_clone(closed_error))))
    }
}

impl Future for Call {
    type Output = Result<Reply, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_fate(context).map(Fate::into_result)
    }
}
