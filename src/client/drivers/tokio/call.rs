//! Defines `Call`, the future that resolves to the result of a submitted command or query.

use crate::calls::answer::{AnswerReceiver, AnswerSender, Ticket, answer_channel};
use crate::calls::fate::{Fate, Reply};
use crate::error::ClientError;
use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::sync::Arc;

/// A submitted command or query. As a future, it resolves to the reply.
///
/// If a command was sent but is not answered in time, the call resolves to `OutcomeUnknown`, and the command stays in
/// flight. If you awaited `&mut call`, you can then await it again to get the final outcome: the reply, or the reason
/// why there is none. This second wait has no timeout, and may last as long as the session stays open.
/// [`super::Session::give_up`] cancels the command if it is not too late.
///
/// [`ClientError::conclusion`] says whether a command may have been applied despite an error. [`Self::fate`] returns
/// the outcome in more detail, as a `Fate`.
#[derive(Debug)]
#[must_use = "the call is under way in any case, but only this says what became of it"]
pub struct Call {
    receiver: AnswerReceiver<Fate>,
    /// The error to return if the client's background task drops the request without sending it. `None` once the final
    /// outcome has been returned.
    closed_error: Option<Arc<ClientError>>,
}

impl Call {
    /// Creates a call and the sender for its outcome. The call fails with `closed_error` if the sender is dropped
    /// without an answer.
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

    /// Creates a call that fails at once with `error`, for a request that did not reach the client's task.
    pub(crate) fn failed(error: ClientError) -> Self {
        let (_, call) = Self::new(Arc::new(error));
        call
    }

    /// Waits for the outcome of the call. If there is no reply, the outcome says whether the command may have been
    /// applied, so that the caller can decide whether to retry.
    pub async fn fate(mut self) -> Fate {
        self.next_fate().await
    }

    /// Waits for the outcome like [`Self::fate`], but does not consume the call. After [`Fate::UnderWay`] (the command
    /// is still in flight), call this again to get the next outcome.
    ///
    /// # Panics
    /// Panics if it is called again after any other outcome.
    pub async fn next_fate(&mut self) -> Fate {
        core::future::poll_fn(|context| self.poll_fate(context)).await
    }

    /// Returns a value that identifies this call in a request to cancel it.
    pub(super) fn ticket(&self) -> Ticket<Fate> {
        self.receiver.ticket()
    }

    /// Polls for the next outcome of the call.
    ///
    /// # Panics
    /// Panics if the final outcome has already been returned.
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
