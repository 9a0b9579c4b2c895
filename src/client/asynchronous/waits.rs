//! Primitives for waiting and for spawning background work, on Tokio.
//!
//! The code in `handles` is shared between the Tokio client and the blocking client (`sync`). It uses these primitives
//! in the former, and those of `sync/waits.rs` in the latter.

use crate::error::ClientError;
use core::future::poll_fn;
use core::task::{Context, Poll};
use margay_types::GroupId;
use std::time::Duration;

/// Lets the shared code write `awaitable(call()).await` for a call that is async on Tokio but blocking in `sync`. On
/// Tokio, the call already returns a future, so this does nothing.
pub(super) use core::convert::identity as awaitable;

/// Wraps an `impl` block of public `async fn`s. The Tokio client leaves them unchanged, and the blocking client turns
/// them into blocking functions.
macro_rules! public_calls {
    ($calls:item) => {
        $calls
    };
}
pub(super) use public_calls;

/// Awaits `future`, or returns `None` after `timeout`.
pub(super) async fn within<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(timeout, future).await.ok()
}

/// Waits until `poll` is ready, or returns `None` after `timeout`. Polls at least once.
pub(super) async fn poll_within<T>(
    timeout: Duration,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>,
) -> Option<T> {
    if timeout.is_zero() {
        // Poll once without a timer, because even a zero timeout would take a millisecond on Tokio.
        return poll_fn(|context| match poll(context) {
            Poll::Ready(ready) => Poll::Ready(Some(ready)),
            Poll::Pending => Poll::Ready(None),
        })
        .await;
    }
    within(timeout, poll_fn(poll)).await
}

/// Runs `work` in a new task. The task is not aborted, so `work` must end by itself when its owner is dropped. Never
/// returns an error: the `Result` exists for the blocking client, whose thread can fail to start.
pub(super) fn spawn(
    _name: &str,
    _group: GroupId,
    work: impl Future<Output = ()> + Send + 'static,
) -> Result<(), ClientError> {
    tokio::spawn(work);
    Ok(())
}
