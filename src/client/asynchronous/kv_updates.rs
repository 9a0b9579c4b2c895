//! Lets a Tokio task wait for the updates of a `KvWatcher`, with `next` or as a `Stream`.

use super::kv_watcher::KvWatcher;
use crate::kv::Update;
use crate::watch::WatchError;
use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll};
use futures_core::Stream;

impl KvWatcher {
    /// Waits for the next update. Returns `None` after the error that ended the watch.
    ///
    /// This is cancel safe: no update is lost if a timeout or `select!` drops the future.
    pub async fn next(&mut self) -> Option<Result<Update, WatchError>> {
        poll_fn(|context| self.updates.poll_next(context)).await
    }
}

impl Stream for KvWatcher {
    type Item = Result<Update, WatchError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.updates.poll_next(context)
    }
}
