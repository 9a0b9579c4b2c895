//! The error type of the work queue's calls.

use crate::error::ClientError;
use margay_resources::queue::{Receipt, Refused};
use thiserror::Error;

/// The reason why a call of a `Queue`, or of its consumer `Taker`, has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum QueueError {
    /// The queue has rejected the request because it violates a limit. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The call came too late for the items with these receipts. Their leases had ended, so they have returned to the
    /// queue or were removed. The call has taken effect for all other items.
    #[error("the lease of {} of the items has ended", .0.len())]
    LeaseEnded(Vec<Receipt>),
    /// The cluster has not answered the request in time, or has refused it.
    #[error(transparent)]
    Call(#[from] ClientError),
}
