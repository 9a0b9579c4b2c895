//! The identity and the local settings of a node, which each of its shards gets at startup.

use margay_raft::Options;
use margay_types::{BootId, Incarnation, ShardId, Ticks};
use margay_wire::admin::{Durability, IoReport, IoSettings, Services, is_elsewhere};

/// The identity and the local settings of a node, as given to one of its shards. They are known before the node belongs
/// to a cluster.
#[derive(Clone, Debug)]
pub struct NodeFacts {
    /// The identity of the node's data directory.
    pub incarnation: Incarnation,
    /// The id of this run of the node's process, which is new after each start. It is not the kernel's boot id.
    pub boot_id: BootId,
    /// The `host:port` that the node listens on.
    pub address: String,
    /// The version of the node's binary.
    pub version: String,
    /// Whether synced writes to the node's disk are proven to be durable.
    pub durability: Durability,
    /// The size unit, concurrency and sync method of log writes, and the device that they go to.
    pub io: IoSettings,
    /// Whether io_uring and direct I/O are in use, and if not, why. Includes warnings about the file system.
    pub driver: IoReport,
    /// The node's settings that affect performance, as names and values.
    pub settings: Vec<(String, String)>,
    /// The node's settings for founding a cluster, and for the proxy that serves the etcd API.
    pub services: Services,
    /// The Raft options of the node's replicas. The election timeout in them is a default, which a cluster setting
    /// overrides.
    pub raft: Options,
    /// The minimum election timeout of this node. It applies even if the cluster's setting is lower.
    pub election_timeout_min: Ticks,
    /// Whether the host is known to run without a hypervisor. If this is false and the cluster setting `leases` is
    /// `auto`, the node's leaders serve no reads by lease, because a hypervisor could stop their clock.
    pub is_bare_metal: bool,
    /// How many ticks a replica leads a group before it hands over to the group's preferred leader. The wait grows
    /// after repeated handovers.
    pub rebalance_delay_ticks: u64,
    /// The random seed for election timeouts. It differs between nodes, and between runs of a node's process.
    pub seed: u64,
    /// The number of this shard.
    pub shard: ShardId,
    /// The number of shards of the node.
    pub shard_count: u16,
}

impl NodeFacts {
    /// Returns a warning if the node's listen address does not match `known`, the `host:port` that the cluster has for
    /// the node.
    pub(crate) fn address_warning(&self, known: &str) -> Option<String> {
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
