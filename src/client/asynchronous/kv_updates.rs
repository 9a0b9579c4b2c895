//! How tasks wait for the updates of a `kv` watch.

use super::kv_watcher::KvWatcher;
use crate::kv::Update;
use crate::watch::WatchError;
use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll};
use futures_core::Stream;

impl KvWatcher {
    /// Waits for the next update. The future may be dropped at any point, as by a timeout or in `select!`: no update is
    /// lost.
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
