//! The asynchronous calls of locks.

use super::keyspace::Keyspace;
use super::lock_guard::{LockGuard, LockRequest};
use crate::lock_state::{LockError, LockLoss, LockState};
use margay_resources::lock::Locks;
use std::time::Duration;

impl Keyspace<Locks> {
    /// Waits for the lock with this name. Waiters get it in the order in which they asked. It is not reentrant.
    /// Dropping the future at any point withdraws the request, or releases the lock.
    ///
    /// # Errors
    /// `Call` if the request is not answered within the timeout of this handle. `Lost` if its session ends while it
    /// waits. `Refused`.
    pub async fn lock(&self, name: &str) -> Result<LockGuard, LockError> {
        self.request_lock(name, None).await?.granted().await
    }

    /// Like [`Self::lock`], but waits for at most `wait` by this host's clock. The cluster has the timeout of this
    /// handle for its first answer, even if that is longer.
    ///
    /// # Errors
    /// `Taken` when the time is over. See also [`Self::lock`].
    pub async fn lock_within(&self, name: &str, wait: Duration) -> Result<LockGuard, LockError> {
        self.request_lock(name, Some(wait)).await?.granted().await
    }

    /// Takes the lock if it is free.
    ///
    /// # Errors
    /// `Taken` if it is not. See also [`Self::lock`].
    pub async fn try_lock(&self, name: &str) -> Result<LockGuard, LockError> {
        self.lock_within(name, Duration::ZERO).await
    }

    /// The first half of [`Self::lock`], or of [`Self::lock_within`]: it takes a place in the queue.
    ///
    /// # Errors
    /// `Call` or `Refused`. `Taken` only if `wait` has run out already.
    pub async fn request_lock(
        &self,
        name: &str,
        wait: Option<Duration>,
    ) -> Result<LockRequest, LockError> {
        LockRequest::send(self.of(name), name, wait).await
    }
}

impl LockRequest {
    /// Waits for the grant.
    ///
    /// # Errors
    /// `Taken` when the time of the wait is over. `Lost` if the session has ended.
    pub async fn granted(self) -> Result<LockGuard, LockError> {
        self.into_guard().await
    }
}

impl LockGuard {
    /// Waits until the lock is in doubt or lost, and returns its state then.
    pub async fn doubted(&self) -> LockState {
        let state = self.until_doubt(Duration::MAX).await;
        state.unwrap_or(LockState::Doubtful)
    }

    /// Waits until the lock is lost, and returns the reason. Run it beside the work, in a `select!`.
    pub async fn lost(&self) -> LockLoss {
        let loss = self.until_loss(Duration::MAX).await;
        loss.unwrap_or(LockLoss::Unconfirmed)
    }

    /// Releases the lock, and waits until the group has confirmed that. `Ok` means that it was held all the time.
    ///
    /// # Errors
    /// `Lost` if it was lost. `Call` if it was held until now, but the release was not confirmed in time: the lock is
    /// then free when its session expires.
    pub async fn release(self) -> Result<(), LockError> {
        self.close().await
    }
}
