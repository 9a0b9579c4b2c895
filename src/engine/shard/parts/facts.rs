//! What a node knows about itself before it belongs to a cluster.

use margay_raft::Options;
use margay_types::{Incarnation, ProcessLife, ShardId, Ticks};
use margay_wire::admin::{Durability, IoReport, IoSettings, Services, is_elsewhere};

/// What a node knows about itself before it belongs to a cluster.
#[derive(Clone, Debug)]
pub struct NodeFacts {
    /// Identifies its data directory.
    pub incarnation: Incarnation,
    /// Identifies its process.
    pub boot_id: ProcessLife,
    /// The `host:port` that it listens on.
    pub address: String,
    /// The version of its binary.
    pub version: String,
    /// Whether synced writes are proven to be durable.
    pub durability: Durability,
    /// How it writes to the disk.
    pub io: IoSettings,
    /// Its I/O driver.
    pub driver: IoReport,
    /// Its settings that bear on speed.
    pub settings: Vec<(String, String)>,
    /// Its settings for founding a cluster, and its door.
    pub services: Services,
    /// The windows of its replicas, and their election timeout unless the cluster sets one.
    pub raft: Options,
    /// Its election timeout is never shorter, whatever the cluster sets.
    pub election_timeout_min: Ticks,
    /// Whether it is known that no hypervisor can stop its clock.
    pub is_bare_metal: bool,
    /// How many ticks a leader other than the preferred one leads before it hands over.
    pub rebalance_delay_ticks: u64,
    /// Seeds election timeouts. Differs between all lives of all nodes.
    pub seed: u64,
    /// The number of this shard.
    pub shard: ShardId,
    /// The number of shards of the node.
    pub shard_count: u16,
}

impl NodeFacts {
    /// A warning if this node cannot be the one at `known`, the `host:port` that its cluster has for it.
    pub(crate) fn listens_elsewhere(&self, known: &str) -> Option<String> {
        is_elsewhere(&self.address, known).then(|| {
            format!(
                "this node listens on {}, but its cluster knows it as {known}: other nodes and clients cannot \
                 reach it unless that address is forwarded here; correct `listen` and restart the node, or \
                 tell the cluster: margay node move",
                self.address
            )
        })
    }
}
