//! How much a node uses of its memory and its disk, and how full its groups are.

use margay_types::GroupId;
use serde::{Deserialize, Serialize};

/// Asks a node for its [`UsageReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRequest;

/// What one node uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsageReport {
    /// The memory that is in use or reserved, and its limit. `None` if the node cannot tell.
    pub memory_bytes: Option<(u64, u64)>,
    /// The size of its logs.
    pub log_bytes: u64,
    /// How much more they take before they refuse commands. `None` if the disk has not answered.
    pub disk_room_bytes: Option<u64>,
    /// Its replicas whose machines have their whole state, but for that of group 0.
    pub groups: Vec<GroupUsage>,
}

/// What one replica uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupUsage {
    /// Its group.
    pub group: GroupId,
    /// The size of its state as its machine counts it, or else as its checkpoint has it.
    pub state_bytes: u64,
    /// How much of its nearest limit is used, in percent. `None` if it has no limit.
    pub percent: Option<u16>,
    /// Equal for groups with the same options.
    pub options_hash: u32,
}
