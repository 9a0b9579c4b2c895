//! The puts that wait on one thread until `put_batch` sends them as one command.

use super::credential::Credential;
use super::failure::Result;
use super::protocol::messages::PutRequest;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// What became of a put.
pub(super) enum BatchOutcome {
    /// Its revision, or its failure.
    Answered(Result<u64>),
    /// It was not applied, and must be sent alone. So much of its time is spent.
    Alone(Duration),
}

pub(super) struct PendingPut {
    pub(super) credential: Credential,
    pub(super) request: PutRequest,
    pub(super) answer: oneshot::Sender<BatchOutcome>,
}

/// The puts of this turn.
#[derive(Default)]
pub(super) struct PutBatch(Mutex<Vec<PendingPut>>);

impl PutBatch {
    pub(super) fn waiting(&self) -> MutexGuard<'_, Vec<PendingPut>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
