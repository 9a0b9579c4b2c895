//! The blocking calls of locks.

use super::keyspace::Keyspace;
use super::lock_guard::{LockGuard, LockRequest};
use crate::calls::answer;
use crate::lock_state::{LockError, LockLoss, LockState};
use margay_resources::lock::Locks;
use std::time::Duration;

impl Keyspace<Locks> {
    /// Waits for the lock with this name. Waiters get it in the order in which they asked. It is not reentrant.
    ///
    /// # Errors
    /// `Call` if the request is not answered within the timeout of this handle. `Lost` if its session ends while it
    /// waits. `Refused`.
    pub fn lock(&self, name: &str) -> Result<LockGuard, LockError> {
        self.request_lock(name, None)?.granted()
    }

    /// Like [`Self::lock`], but waits for at most `wait` by this host's clock. The cluster has the timeout of this
    /// handle for its first answer, even if that is longer.
    ///
    /// # Errors
    /// `Taken` when the time is over. See also [`Self::lock`].
    pub fn lock_within(&self, name: &str, wait: Duration) -> Result<LockGuard, LockError> {
        self.request_lock(name, Some(wait))?.granted()
    }

    /// Takes the lock if it is free.
    ///
    /// # Errors
    /// `Taken` if it is not. See also [`Self::lock`].
    pub fn try_lock(&self, name: &str) -> Result<LockGuard, LockError> {
        self.lock_within(name, Duration::ZERO)
    }

    /// The first half of [`Self::lock`], or of [`Self::lock_within`]: it takes a place in the queue.
    ///
    /// # Errors
    /// `Call` or `Refused`. `Taken` only if `wait` has run out already.
    pub fn request_lock(
        &self,
        name: &str,
        wait: Option<Duration>,
    ) -> Result<LockRequest, LockError> {
        answer::wait(LockRequest::send(self.of(name), name, wait))
    }
}

impl LockRequest {
    /// Waits for the grant.
    ///
    /// # Errors
    /// `Taken` when the time of the wait is over. `Lost` if the session has ended.
    pub fn granted(self) -> Result<LockGuard, LockError> {
        answer::wait(self.into_guard())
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

    /// Releases the lock, and waits until the group has confirmed that. `Ok` means that it was held all the time.
    ///
    /// # Errors
    /// `Lost` if it was lost. `Call` if it was held until now, but the release was not confirmed in time: the lock is
    /// then free when its session expires.
    pub fn release(self) -> Result<(), LockError> {
        answer::wait(self.close())
    }
}
