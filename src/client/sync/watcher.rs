//! The watch of a `map`, for threads.

use crate::calls::answer::{wait, wait_within};
use crate::error::ClientError;
use crate::watch::{Position, Update, UpdateReceiver, WatchError};
use core::future::poll_fn;
use core::time::Duration;
use margay_wire::Refusal;

/// A running watch: see [`crate::watch`]. As an iterator it waits for each update without a limit, and ends after its
/// first error. Dropping it ends the watch and closes its sessions.
#[derive(Debug)]
pub struct Watcher {
    pub(super) updates: UpdateReceiver,
}

impl Watcher {
    /// Waits for the next update, for at most `timeout`. `None` if none came.
    ///
    /// # Errors
    /// The watch has ended. The first error says why.
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<Update>, WatchError> {
        next_within(timeout, poll_fn(|context| self.updates.poll_next(context)))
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

impl Iterator for Watcher {
    type Item = Result<Update, WatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        wait(poll_fn(|context| self.updates.poll_next(context)))
    }
}

pub(super) fn next_within<U>(
    timeout: Duration,
    next: impl Future<Output = Option<Result<U, WatchError>>>,
) -> Result<Option<U>, WatchError> {
    let ended = || Err(ClientError::Refused(Refusal::SessionClosed).into());
    let next = wait_within(timeout, next);
    next.map(|next| next.unwrap_or_else(ended)).transpose()
}
