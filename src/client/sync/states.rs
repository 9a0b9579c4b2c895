//! The blocking methods that wait for a client, a lock or a lease to change its state. Also holds `Client::close`.

use super::client::Client;
use super::lease_guard::LeaseGuard;
use super::lock_guard::LockGuard;
use crate::calls::answer::{self, wait_within};
use crate::calls::status::ClientState;
use crate::error::ClientError;
use crate::kv::LeaseLoss;
use crate::lock_state::{LockLoss, LockState};
use std::time::Duration;

impl Client {
    /// Waits for at most `timeout` until the state of the client differs from `from`. Returns the new state, or `from`
    /// if the state has not changed.
    #[must_use]
    pub fn changed(&self, from: ClientState, timeout: Duration) -> ClientState {
        let new_state = self.driver.state().until(|it| (it != from).then_some(it));
        wait_within(timeout, new_state).unwrap_or(from)
    }

    /// Closes the client's sessions once their earlier calls are done. Then shuts the client down, including all its
    /// clones and handles.
    ///
    /// If the queue of requests to the client's background thread is full, or the process has forked since it created
    /// the client, this only drops the handle and returns `Ok`.
    ///
    /// # Errors
    /// Returns `TimedOut` if a session was still not closed at the deadline, or a caller was still waiting for a query.
    /// A session that was not closed expires after its session timeout.
    pub fn close(self) -> Result<(), ClientError> {
        self.driver.end()
    }
}

impl LockGuard {
    /// Waits up to `timeout` until the lock is `Doubtful` (it may soon be lost) or `Lost`. Returns that state, or
    /// `None` if the lock is still `Held`.
    #[must_use]
    pub fn doubted(&self, timeout: Duration) -> Option<LockState> {
        answer::wait(self.until_doubt(timeout))
    }

    /// Waits for at most `timeout` until the lock is lost. Returns the reason, or `None` if the lock is not lost.
    #[must_use]
    pub fn lost(&self, timeout: Duration) -> Option<LockLoss> {
        answer::wait(self.until_loss(timeout))
    }
}

impl LeaseGuard {
    /// Waits for at most `timeout` until the lease is lost. Returns the reason, or `None` if the lease is not lost.
    #[must_use]
    pub fn lost(&self, timeout: Duration) -> Option<LeaseLoss> {
        answer::wait(self.until_loss(timeout))
    }
}
