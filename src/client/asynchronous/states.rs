//! Methods of the Tokio client that wait for a state change of the client, a lock or a lease. Also has `Client::close`.

use super::client::Client;
use super::lease_guard::LeaseGuard;
use super::lock_guard::LockGuard;
use crate::calls::status::ClientState;
use crate::error::ClientError;
use crate::kv::LeaseLoss;
use crate::lock_state::{LockLoss, LockState};
use std::time::Duration;

impl Client {
    /// Waits until the state of the client differs from `from`, and returns the new state.
    pub async fn changed(&self, from: ClientState) -> ClientState {
        self.driver
            .state()
            .until(|it| (it != from).then_some(it))
            .await
    }

    /// Closes the client's sessions once their earlier commands have been processed, and shuts the client down for all
    /// its handles.
    ///
    /// # Errors
    /// Returns `TimedOut` if a session was still not closed at the deadline, or a caller was still waiting for a query.
    /// A session that was not closed expires after its session timeout.
    pub async fn close(self) -> Result<(), ClientError> {
        self.driver.close().await
    }
}

impl LockGuard {
    /// Waits until the program can no longer be sure that it holds the lock. Returns the lock's state, which is
    /// `Doubtful` or `Lost`.
    pub async fn doubted(&self) -> LockState {
        let state = self.until_doubt(Duration::MAX).await;
        state.unwrap_or(LockState::Doubtful)
    }

    /// Waits until the lock is lost, and returns the reason. Run this in a `select!` together with the work that the
    /// lock protects.
    pub async fn lost(&self) -> LockLoss {
        let loss = self.until_loss(Duration::MAX).await;
        loss.unwrap_or(LockLoss::Unconfirmed)
    }
}

impl LeaseGuard {
    /// Waits until the lease is lost, and returns the reason. Run this in a `select!` together with the work that
    /// depends on the lease. The future may be dropped at any point.
    pub async fn lost(&self) -> LeaseLoss {
        let loss = self.until_loss(Duration::MAX).await;
        loss.unwrap_or(LeaseLoss::Unconfirmed)
    }
}
