//! Why a call of a queue has failed.

use crate::error::ClientError;
use margay_resources::queue::{Receipt, Refused};
use thiserror::Error;

/// Why a call of a queue has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum QueueError {
    /// A limit is in the way. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// These items were no longer under the lease of their receipts: they have returned, or are gone. The call has had
    /// its effect on all others.
    #[error("the lease of {} of the items has ended", .0.len())]
    LeaseEnded(Vec<Receipt>),
    /// The cluster has not answered in time, or has refused.
    #[error(transparent)]
    Call(#[from] ClientError),
}
