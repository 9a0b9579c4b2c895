//! Defines the request with which an operator acknowledges a possible data loss.
//!
//! A replica that may have lost data can be healthy afterwards, so the loss could go unnoticed. `margay health`
//! therefore reports the loss until an operator acknowledges it.

use margay_types::GroupId;
use serde::{Deserialize, Serialize};

/// A request that a node stop reporting the possible data losses of its replica of a group, because an operator knows
/// of them. The answer says whether there were any. The request is safe to repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupAcknowledge {
    /// The group of the replica.
    pub group: GroupId,
}

impl GroupAcknowledge {
    /// Creates the request for `group`.
    #[must_use]
    pub const fn new(group: GroupId) -> Self {
        Self { group }
    }
}
