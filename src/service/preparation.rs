//! Makes the shards (the per-core threads) of a starting node wait until shard 0 has read and updated the node's
//! manifest. The manifest is the file with the node's identity and the list of its logs, and every shard needs it to
//! boot.
//!
//! ```text
//!   shard 0        update the manifest ──> publish it ──> boot
//!                                              │
//!                                              v
//!   other shards   wait ─────────────────> wake up ─────> boot
//! ```
//!
//! A shard waits on its own thread, before its event loop runs, so blocking there delays nothing else. If shard 0 fails
//! without publishing the manifest, the other shards are woken up and get `None`.

use margay_engine::storage::node_manifest::NodeManifest;
use std::sync::{Arc, Condvar, Mutex, PoisonError};

/// The progress of shard 0.
#[derive(Debug)]
enum Stage {
    Waiting,
    Published(NodeManifest),
    Failed,
}

/// The state that the shards of a starting node share, in order to wait for shard 0.
#[derive(Clone, Debug)]
pub(crate) struct Preparation(Arc<(Mutex<Stage>, Condvar)>);

/// The handle through which shard 0 publishes the manifest. If it is dropped without publishing, the other shards learn
/// that shard 0 has failed.
#[derive(Debug)]
pub(crate) struct Publisher(Preparation);

impl Preparation {
    /// Creates the shared state, in which the manifest is not published yet.
    pub(crate) fn new() -> Self {
        Self(Arc::new((Mutex::new(Stage::Waiting), Condvar::new())))
    }

    /// Returns the handle with which shard 0 publishes the manifest.
    pub(crate) fn publisher(&self) -> Publisher {
        Publisher(self.clone())
    }

    /// Blocks until shard 0 has published the manifest, and returns it. Returns `None` if shard 0 has failed.
    pub(crate) fn wait(&self) -> Option<NodeManifest> {
        let (stage, changed) = &*self.0;
        let guard = stage.lock().unwrap_or_else(PoisonError::into_inner);
        let guard = changed
            .wait_while(guard, |stage| matches!(stage, Stage::Waiting))
            .unwrap_or_else(PoisonError::into_inner);
        match &*guard {
            Stage::Published(manifest) => Some(manifest.clone()),
            Stage::Waiting | Stage::Failed => None,
        }
    }

    /// Moves from `Waiting` to `next`, and wakes the waiting shards. Any other stage is final, and stays unchanged.
    fn set(&self, next: Stage) {
        let (stage, changed) = &*self.0;
        let mut guard = stage.lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(*guard, Stage::Waiting) {
            *guard = next;
        }
        changed.notify_all();
    }
}

impl Publisher {
    /// Passes the manifest to the waiting shards. Call this only when everything that they need to boot is durable.
    pub(crate) fn publish(&self, manifest: &NodeManifest) {
        self.0.set(Stage::Published(manifest.clone()));
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.0.set(Stage::Failed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Incarnation;

    #[test]
    fn early_and_late_waiters_get_the_manifest() {
        let preparation = Preparation::new();
        let waiting = preparation.clone();
        let early = std::thread::spawn(move || waiting.wait());
        let manifest = NodeManifest::blank(Incarnation::new([7; 16]));
        let publisher = preparation.publisher();
        publisher.publish(&manifest);
        drop(publisher);
        assert_eq!(early.join().unwrap().as_ref(), Some(&manifest));
        assert_eq!(preparation.wait(), Some(manifest));
    }

    #[test]
    fn wait_returns_none_if_the_publisher_is_dropped() {
        let preparation = Preparation::new();
        drop(preparation.publisher());
        assert_eq!(preparation.wait(), None);
    }
}
