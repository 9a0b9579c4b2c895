//! The asynchronous calls that wait for the state of a client, a lock or a lease, or end the client.

use super::client::Client;
use super::lease_guard::LeaseGuard;
use super::lock_guard::LockGuard;
use crate::calls::status::ClientState;
use crate::error::ClientError;
use crate::kv::LeaseLoss;
use crate::lock_state::{LockLoss, LockState};
use std::time::Duration;

impl Client {
    /// Waits until the state is another than `from`, and returns it.
    pub async fn changed(&self, from: ClientState) -> ClientState {
        self.driver
            .state()
            .until(|it| (it != from).then_some(it))
            .await
    }

    /// Closes the sessions after all earlier calls, and ends the client for all its handles.
    ///
    /// # Errors
    /// `TimedOut` when the end of a session was not confirmed. The session then ends by its timeout.
    pub async fn close(self) -> Result<(), ClientError> {
        self.driver.close().await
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
}

impl LeaseGuard {
    /// Waits until the lease is lost, and returns the reason. Run it beside the work, in a `select!`: the future may be
    /// dropped at any point.
    pub async fn lost(&self) -> LeaseLoss {
        let loss = self.until_loss(Duration::MAX).await;
        loss.unwrap_or(LeaseLoss::Unconfirmed)
    }
}
