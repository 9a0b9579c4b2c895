//! The `Watcher` of the Tokio client, which yields the changes to keys of the state machine `map`.

use crate::watch::{Position, Update, UpdateReceiver, WatchError};
use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll};
use futures_core::Stream;
use tokio::task::JoinSet;

/// A running watch of keys in a `map` keyspace. See [`crate::watch`] for its guarantees.
///
/// A `Watcher` is a [`Stream`] of updates, which ends after its first error. Dropping the watcher ends the watch and
/// closes its sessions.
///
/// # Examples
///
/// ```no_run
/// use margay_client::Client;
/// use margay_client::resources::map::Map;
/// use margay_client::watch::WatchOptions;
///
/// async fn print_jobs(client: &Client) -> Result<(), Box<dyn std::error::Error>> {
///     let map = client.keyspace::<Map>("kv").await?;
///     let mut watcher = map.watch(WatchOptions::prefix("jobs/").with_present_values()).await?;
///     while let Some(update) = watcher.next().await {
///         println!("{:?}", update?);
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct Watcher {
    pub(super) updates: UpdateReceiver,
    /// The tasks that fetch the changes, one for each group. Dropping the set aborts them.
    pub(super) _followers: JoinSet<()>,
}

impl Watcher {
    /// Waits for the next update. Returns `None` after the error that ended the watch. No update is lost if the future
    /// is dropped.
    pub async fn next(&mut self) -> Option<Result<Update, WatchError>> {
        poll_fn(|context| self.updates.poll_next(context)).await
    }

    /// Returns whether the watch has caught up with all its groups, and is in contact with them. A program that
    /// maintains a cache from the updates should check this before it serves a read. Even if this returns `true`, some
    /// received changes may still be waiting to be returned by `next`.
    ///
    /// This method reads the clock, so its result is correct even immediately after the process was paused.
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

impl Stream for Watcher {
    type Item = Result<Update, WatchError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.updates.poll_next(context)
    }
}
