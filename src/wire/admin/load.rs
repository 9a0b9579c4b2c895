//! Defines the request that reports how busy each shard (per-core thread) of a node is, and which groups have the
//! most operations.

use margay_types::{GroupId, ShardId};
use serde::{Deserialize, Serialize};

/// Asks a node for its [`LoadReport`]. Nodes before version 0.1.3 refuse the request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadRequest {
    /// Three dummy bytes. They distinguish this request from the others that use the same kind of frame.
    marks: [u8; 3],
}

/// The load of the shards of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LoadReport {
    /// The shards in ascending order. A shard that hangs, or still reads its log, is missing.
    pub shards: Vec<ShardLoad>,
}

impl LoadReport {
    /// Creates a report from its shards.
    #[must_use]
    pub const fn new(shards: Vec<ShardLoad>) -> Self {
        Self { shards }
    }
}

/// The load of one shard. A shard measures its load once a second, and reports zeros until it has done so.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ShardLoad {
    /// The number of the shard.
    pub shard: ShardId,
    /// The share of the last measured second in which the shard had work. Busy-polling is not work. Time for which the
    /// shard had work but had to wait for its core is included.
    pub busy_percent: u8,
    /// The time in which the shard has had work since the node started.
    pub busy_ns: u64,
    /// The time that the shard has measured since the node started. With `busy_ns`, it gives the utilisation between
    /// any two reports.
    pub measured_ns: u64,
    /// The groups with the most operations in the last measured second, the busiest first.
    pub busiest_groups: Vec<GroupLoad>,
    /// The reason why the shard runs its background tasks without the executor glommio, if it does so.
    pub without_glommio_because: Option<String>,
}

/// The load that one group puts on a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupLoad {
    /// The group.
    pub group: GroupId,
    /// The keyspace to which the group belongs. It is empty for group 0, the cluster's metadata group.
    pub keyspace: String,
    /// The rate of log entries that the replica has applied, plus the rate of queries that it has received.
    pub operations_per_second: u64,
}

impl GroupLoad {
    /// Creates the load of a group from its fields.
    #[must_use]
    pub fn new(group: GroupId, keyspace: &str, operations_per_second: u64) -> Self {
        Self {
            group,
            keyspace: keyspace.to_owned(),
            operations_per_second,
        }
    }
}
