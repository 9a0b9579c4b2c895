//! A command or a query in flight.

use crate::calls::answer::{Answer, Awaited, Ticket, pair};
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
    answered: Awaited<Fate>,
    /// The error if the task ends without an answer, which means that the call was not sent. `None` once the final
    /// result was returned.
    orphaned: Option<Arc<ClientError>>,
}

impl Call {
    /// Creates a call and the sender of its result. `orphaned` is the error when the task ends without an answer.
    pub(super) fn new(orphaned: Arc<ClientError>) -> (Answer<Fate>, Self) {
        let (answer, answered) = pair();
        let orphaned = Some(orphaned);
        (answer, Self { answered, orphaned })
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
        self.answered.ticket()
    }

    /// # Panics
    /// When the last result was already returned.
    pub(super) fn poll_fate(&mut self, context: &mut Context<'_>) -> Poll<Fate> {
        let answered = ready!(Pin::new(&mut self.answered).poll(context));
        if let Some(fate @ Fate::UnderWay(_)) = answered {
            return Poll::Ready(fate);
        }
        let orphaned = self.orphaned.take().expect("a call has one end");
        Poll::Ready(answered.unwrap_or_else(|| Fate::NotSent(Arc::unwrap_or_clone(orphaned))))
    }
}

impl Future for Call {
    type Output = Result<Reply, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.poll_fate(context).map(Fate::into_result)
    }
}
