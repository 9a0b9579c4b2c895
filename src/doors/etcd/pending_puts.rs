//! Holds the small etcd `Put` requests that wait to be sent to the cluster. Each thread collects its own. The module
//! `put_batch` combines them into commands, so that many puts share one log entry.

use super::credential::Credential;
use super::failure::Result;
use super::protocol::messages::PutRequest;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// The outcome of a put that was offered for batching.
pub(super) enum BatchOutcome {
    /// The put is finished. Holds its revision or its failure.
    Answered(Result<u64>),
    /// The put was not applied as part of a batch, and must be sent as its own command. Holds the time already spent on
    /// the batch, which counts toward the put's timeout.
    SendAlone(Duration),
}

pub(super) struct PendingPut {
    pub(super) credential: Credential,
    pub(super) request: PutRequest,
    pub(super) answer: oneshot::Sender<BatchOutcome>,
}

/// The puts that one thread has collected for its next batch.
#[derive(Default)]
pub(super) struct PutBatch(Mutex<Vec<PendingPut>>);

impl PutBatch {
    pub(super) fn lock(&self) -> MutexGuard<'_, Vec<PendingPut>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
