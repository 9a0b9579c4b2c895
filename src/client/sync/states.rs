//! The blocking calls that wait for the state of a client, a lock or a lease, or end the client.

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
    /// Waits until the state differs from `from`, for at most `timeout`. Returns the state at that moment.
    #[must_use]
    pub fn changed(&self, from: ClientState, timeout: Duration) -> ClientState {
        let other = self.driver.state().until(|it| (it != from).then_some(it));
        wait_within(timeout, other).unwrap_or(from)
    }

    /// Closes the sessions after all earlier calls, and ends the client for all its handles.
    ///
    /// # Errors
    /// `TimedOut` when the end of a session was not confirmed. The session then ends by its timeout.
    pub fn close(self) -> Result<(), ClientError> {
        self.driver.end()
    }
}

impl LockGuard {
    /// Waits until the lock is in doubt or lost, for at most `timeout`. Returns its state then.
    #[must_use]
    pub fn doubted(&self, timeout: Duration) -> Option<LockState> {
        answer::wait(self.until_doubt(timeout))
    }

    /// Waits until the lock is lost, for at most `timeout`. Returns the reason.
    #[must_use]
    pub fn lost(&self, timeout: Duration) -> Option<LockLoss> {
        answer::wait(self.until_loss(timeout))
    }
}

impl LeaseGuard {
    /// Waits until the lease is lost, for at most `timeout`. Returns the reason.
    #[must_use]
    pub fn lost(&self, timeout: Duration) -> Option<LeaseLoss> {
        answer::wait(self.until_loss(timeout))
    }
}
