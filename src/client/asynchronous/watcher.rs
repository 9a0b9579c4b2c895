//! The watch of a `map`, for tasks.

use crate::watch::{Position, Update, UpdateReceiver, WatchError};
use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll};
use futures_core::Stream;
use tokio::task::JoinSet;

/// A running watch: see [`crate::watch`]. It is a [`Stream`], which ends after its first error. Dropping it ends the
/// watch and closes its sessions.
#[derive(Debug)]
pub struct Watcher {
    pub(super) updates: UpdateReceiver,
    /// They are stopped when this is dropped.
    pub(super) _followers: JoinSet<()>,
}

impl Watcher {
    /// Waits for the next update. Dropping the future loses none.
    pub async fn next(&mut self) -> Option<Result<Update, WatchError>> {
        poll_fn(|context| self.updates.poll_next(context)).await
    }

    /// Whether the watch has caught up and is in touch at this moment, by the clock: it is right even in the first
    /// instant after a pause of the process. A cache asks this before it answers. Updates may still wait to be taken.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.updates.is_current()
    }

    /// The position after the updates that were returned so far. A later watch can go on from it.
    #[must_use]
    pub fn position(&self) -> Position {
        self.updates.position()
    }
}

impl Stream for Watcher {
    type Item = Result<Update, WatchError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.updates.poll_next(context)
    }
}
