//! Defines the request that reports how much memory and disk space a node uses, and how close its groups are to their
//! size limits.

use margay_types::GroupId;
use serde::{Deserialize, Serialize};

/// Asks a node for its [`UsageReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRequest;

/// The memory and disk usage of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UsageReport {
    /// The node's memory, as `(in use or reserved, limit)`. `None` if the node cannot determine these values.
    pub memory_bytes: Option<(u64, u64)>,
    /// The total size of the node's logs.
    pub log_bytes: u64,
    /// How many more bytes fit into the logs before the node refuses commands. `None` until the node has first measured
    /// its free disk space.
    pub disk_room_bytes: Option<u64>,
    /// The usage of the node's replicas. A replica is listed only if its state machine is running and has its complete
    /// state. The replica of group 0 (the metadata group) is left out.
    pub groups: Vec<GroupUsage>,
}

/// The usage of one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupUsage {
    /// The group of the replica.
    pub group: GroupId,
    /// The size of the state, as the state machine reports it. If the machine reports no size, this is the size of the
    /// state at the last snapshot.
    pub state_bytes: u64,
    /// How full the state machine is, as a percentage of the size limit that it is closest to reaching. `None` if it
    /// has no limit.
    pub percent: Option<u16>,
    /// A hash of the machine's options, which is equal for groups with the same options.
    pub options_hash: u32,
}
