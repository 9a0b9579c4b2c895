//! The `Watcher` of the blocking client, which yields the changes to keys of the state machine `map`.

use crate::calls::answer::{wait, wait_within};
use crate::error::ClientError;
use crate::watch::{Position, Update, UpdateReceiver, WatchError};
use core::future::poll_fn;
use core::time::Duration;
use margay_wire::Refusal;

/// A running watch of keys in a `map` keyspace. See [`crate::watch`] for its guarantees.
///
/// A `Watcher` is an iterator that waits for each update without a timeout, and ends after its first error. Dropping
/// the watcher ends the watch and closes its sessions.
///
/// # Examples
///
/// ```no_run
/// use margay_client::resources::map::Map;
/// use margay_client::sync::Client;
/// use margay_client::watch::WatchOptions;
///
/// fn print_jobs(client: &Client) -> Result<(), Box<dyn std::error::Error>> {
///     let map = client.keyspace::<Map>("kv")?;
///     for update in map.watch(WatchOptions::prefix("jobs/").with_present_values())? {
///         println!("{:?}", update?);
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct Watcher {
    pub(super) updates: UpdateReceiver,
}

impl Watcher {
    /// Waits up to `timeout` for the next update. Returns `None` if no update arrives in that time.
    ///
    /// # Errors
    /// Fails if the watch has ended. The first error gives the reason, and later calls fail with `SessionClosed`.
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<Update>, WatchError> {
        next_within(timeout, poll_fn(|context| self.updates.poll_next(context)))
    }

    /// Returns whether the watch has caught up and is in contact with all its groups. A cache should check this before
    /// it serves a read. Even if this returns `true`, `next` may still have changes to return.
    ///
    /// The check reads the clock, so it notices a lost contact even immediately after the process was paused.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.updates.is_current()
    }

    /// Returns the position after the updates that were returned so far. A later watch can resume from this position.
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

/// Waits up to `timeout` for the next item of a watch. Returns `Ok(None)` after the timeout, and `SessionClosed` if the
/// watch has no more items.
pub(super) fn next_within<U>(
    timeout: Duration,
    next: impl Future<Output = Option<Result<U, WatchError>>>,
) -> Result<Option<U>, WatchError> {
    let ended = || Err(ClientError::Refused(Refusal::SessionClosed).into());
    let next = wait_within(timeout, next);
    next.map(|next| next.unwrap_or_else(ended)).transpose()
}
