//! Defines `KvWatcher`, the program's handle to a watch of a `kv` store.
//!
//! The blocking and the Tokio client both compile this file. For the blocking client, `public_calls!` turns the
//! `async fn` into a blocking function. The methods that wait for updates differ between the clients, and are in each
//! client's `kv_updates.rs`.

use super::keyspace::Keyspace;
use super::kv_follower::KvWatchTask;
use super::waits::public_calls;
use crate::kv::{Start, UpdateReceiver};
use crate::watch::WatchError;
use margay_resources::kv::{Keys, Kv};

/// A running watch of keys in the state machine `kv`, started by [`Keyspace::watch_keys`]. It yields an
/// [`Update`](crate::kv::Update) for each revision that changes the watched keys. Each revision is delivered once and
/// in order, even across leader changes and lost sessions.
///
/// The watcher is a `Stream` in the Tokio client, and an `Iterator` in the blocking client. Both wait without a
/// timeout, and end after their first error. Dropping the watcher ends the watch and closes its session.
///
/// # Examples
///
/// ```no_run
/// use margay_client::kv::Start;
/// use margay_client::resources::kv::{Keys, Kv};
/// use margay_client::watch::WatchError;
/// use margay_client::{Keyspace, sync};
///
/// async fn on_tokio(store: &Keyspace<Kv>) -> Result<(), WatchError> {
///     let mut watcher = store.watch_keys(Keys::Prefix(b"workers/"), Start::PresentValues).await?;
///     while let Some(update) = watcher.next().await {
///         println!("{:?}", update?);
///     }
///     Ok(())
/// }
///
/// fn with_threads(store: &sync::Keyspace<Kv>) -> Result<(), WatchError> {
///     for update in store.watch_keys(Keys::Prefix(b"workers/"), Start::PresentValues)? {
///         println!("{:?}", update?);
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct KvWatcher {
    pub(super) updates: UpdateReceiver,
}

public_calls!(
    impl Keyspace<Kv> {
        /// Starts a watch of a key, a prefix or a range, and returns once it is registered. The watch uses a separate
        /// session, and a background task or thread. On Tokio, dropping the future at any point leaks neither the
        /// session nor the task.
        ///
        /// # Errors
        /// Returns `Compacted` or `FutureRevision` if the store does not have the revisions that `start` requires.
        /// Returns `Call` if a request is not answered within the timeout of this handle. Also fails if the keyspace
        /// has several groups. Once started, the watch survives outages of the cluster.
        pub async fn watch_keys(
            &self,
            keys: Keys<'_>,
            start: Start,
        ) -> Result<KvWatcher, WatchError> {
            let updates = KvWatchTask::start_watch(self.store_session()?, keys, start).await?;
            Ok(KvWatcher { updates })
        }
    }
);

impl KvWatcher {
    /// Returns the revision that the watcher has reached. The updates returned so far contain all changes up to this
    /// revision, and no later ones. To resume from here, start a later watch of the same keys with [`Start::After`] and
    /// this revision.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.updates.revision()
    }

    /// Returns whether the watch has caught up and is in contact with its group. Even if this returns `true`, some
    /// changes may still be waiting to be returned by `next`.
    ///
    /// Contact counts as lost after a certain time without a confirmation from the group. This method reads the clock
    /// itself, so its result is correct even immediately after the process was paused.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.updates.is_current()
    }
}
