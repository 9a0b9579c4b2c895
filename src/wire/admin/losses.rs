//! Ends the reasons in `health` that only an operator can end.

use margay_types::GroupId;
use serde::{Deserialize, Serialize};

/// Tells a node that an operator knows what its replica of a group may have lost. The answer says whether there was
/// anything. Safe to repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupAcknowledge {
    /// The group of the replica.
    pub group: GroupId,
}

impl GroupAcknowledge {
    /// The request for this group.
    #[must_use]
    pub const fn new(group: GroupId) -> Self {
        Self { group }
    }
}
