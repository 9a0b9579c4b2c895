//! Defines the request with which an operator acknowledges a possible data loss.
//!
//! A replica may lose data and then run normally again, so the loss could go unnoticed. `margay health` therefore
//! reports the loss until an operator acknowledges it.

use margay_types::GroupId;
use serde::{Deserialize, Serialize};

/// Acknowledges the possible data losses of a node's replica of a group, so that the node stops reporting them. The
/// answer says whether there were any such losses. The request is safe to repeat.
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
