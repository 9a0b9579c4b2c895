//! How threads wait for the updates of a `kv` watch.

use super::kv_watcher::KvWatcher;
use super::watcher::next_within;
use crate::calls::answer::wait;
use crate::kv::Update;
use crate::watch::WatchError;
use core::future::poll_fn;
use core::time::Duration;

impl KvWatcher {
    /// Waits for the next update, for at most `timeout`. `None` if none came.
    ///
    /// # Errors
    /// The watch has ended. The first error says why.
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
