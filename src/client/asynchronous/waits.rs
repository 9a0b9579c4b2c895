//! How the code that both clients compile waits on Tokio.

use crate::error::ClientError;
use core::future::poll_fn;
use core::task::{Context, Poll};
use margay_types::GroupId;
use std::time::Duration;

/// Makes the result of a call fit for `.await`. Here it is a future already.
pub(super) use core::convert::identity as awaitable;

/// Takes an `impl` of public `async fn`s. This client has them as they are written.
macro_rules! public_calls {
    ($calls:item) => {
        $calls
    };
}
pub(super) use public_calls;

pub(super) async fn within<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(timeout, future).await.ok()
}

/// Waits until `poll` is ready; `None` after `timeout`. It polls at least once.
pub(super) async fn poll_within<T>(
    timeout: Duration,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Option<T> {
    if timeout.is_zero() {
        // A timer would take a millisecond.
        return poll_fn(|context| match poll(context) {
            Poll::Ready(ready) => Poll::Ready(Some(ready)),
            Poll::Pending => Poll::Ready(None),
        })
        .await;
    }
    within(timeout, poll_fn(poll)).await
}

/// Runs work in a task. The work must end by itself when its owner has gone. Only a thread can fail to start.
pub(super) fn spawn(
    _name: &str,
    _group: GroupId,
    work: impl Future<Output = ()> + Send + 'static,
) -> Result<(), ClientError> {
    tokio::spawn(work);
    Ok(())
}
