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
    /// queue or were removed. A call that changes items, such as an acknowledgement, has taken effect for all other
    /// items.
    ///
    /// `Taker::take` also returns this error, if the lease of a large item ends before its bytes are fetched. The error
    /// then lists all items that the call had leased.
    #[error("the lease of {} of the items has ended", .0.len())]
    LeaseEnded(Vec<Receipt>),
    /// The request has failed, for example because the cluster has refused it or has not answered in time.
    #[error(transparent)]
    Call(#[from] ClientError),
}
