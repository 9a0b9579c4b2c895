//! The etcd `Put` requests that wait on one thread until the module `put_batch` sends them to the cluster as one
//! command.

use super::credential::Credential;
use super::failure::Result;
use super::protocol::messages::PutRequest;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;

/// The outcome of a put that was offered for batching.
pub(super) enum BatchOutcome {
    /// The put is finished, with its revision or its failure.
    Answered(Result<u64>),
    /// The put was not applied, and must be sent as its own command. The duration is the part of its timeout that is
    /// already spent.
    Alone(Duration),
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
