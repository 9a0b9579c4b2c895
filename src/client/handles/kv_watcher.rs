//! The watch of a `kv`, as its program holds it. Each client adds the calls that wait, in its `kv_updates.rs`.

use super::keyspace::Keyspace;
use super::kv_follower::KvFollower;
use super::waits::public_calls;
use crate::kv::{Start, UpdateReceiver};
use crate::watch::WatchError;
use margay_resources::kv::{Keys, Kv};

/// A running watch of the machine `kv`, from [`Keyspace::watch_keys`]. It yields [`Update`](crate::kv::Update)s: each
/// revision that changes its keys, once and in order, also after changes of leader and lost sessions.
///
/// It is a stream on Tokio, and an iterator for threads. Both wait without a limit, and end after their first error.
/// Dropping it ends the watch and closes its session.
#[derive(Debug)]
pub struct KvWatcher {
    pub(super) updates: UpdateReceiver,
}

public_calls!(
    impl Keyspace<Kv> {
        /// Begins a watch of a key, a prefix or a range, and returns when it is set. It has a session of its own, and a
        /// task or a thread. On Tokio, the future may be dropped at any point: nothing stays behind.
        ///
        /// # Errors
        /// `Compacted` or `FutureRevision` if the store lacks the revisions to begin with. `Call` if a request is not
        /// answered within the timeout of this handle. From then on the watch waits through outages.
        pub async fn watch_keys(
            &self,
            keys: Keys<'_>,
            start: Start,
        ) -> Result<KvWatcher, WatchError> {
            let updates = KvFollower::begin(self.store()?, keys, start).await?;
            Ok(KvWatcher { updates })
        }
    }
);

impl KvWatcher {
    /// The updates that were returned so far have all changes up to this revision, and no others. A later watch of the
    /// same keys can go on [after](Start::After) it.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.updates.revision()
    }

    /// Whether the watch has caught up and is in touch at this moment. This reads the clock, so it is right even in the
    /// first instant after a pause of the process. Updates may still wait to be taken.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.updates.is_current()
    }
}
