//! Lets a thread wait for the updates of a `KvWatcher`, with `next_within` or as an `Iterator`.

use super::kv_watcher::KvWatcher;
use super::watcher::next_within;
use crate::calls::answer::wait;
use crate::kv::Update;
use crate::watch::WatchError;
use core::future::poll_fn;
use core::time::Duration;

impl KvWatcher {
    /// Waits up to `timeout` for the next update. Returns `None` if no update arrives in that time.
    ///
    /// # Errors
    /// Fails if the watch has ended. The first error gives the reason, and later calls fail with `SessionClosed`.
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<Update>, WatchError> {
        next_within(timeout, poll_fn(|context| self.updates.poll_next(context)))
    }
}

impl Iterator for KvWatcher {
    type Item = Result<Update, WatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        wait(poll_fn(|context| self.updates.poll_next(context)))
    }
}
