//! Whether the data of an etcd may be to come. The thread of the door finds out, and the shards tell other nodes.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static IS_AWAITED: AtomicBool = AtomicBool::new(false);

/// From now on, this node consents to no empty store.
pub fn note() {
    IS_AWAITED.store(true, Relaxed);
}

/// Has [`note`] been called?
#[must_use]
pub fn is_noted() -> bool {
    IS_AWAITED.load(Relaxed)
}
