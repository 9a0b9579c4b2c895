//! What a node knows about itself before it belongs to a cluster.

use core::net::{IpAddr, SocketAddr};
use margay_raft::Options;
use margay_types::{Incarnation, ProcessLife, ShardId};
use margay_wire::admin::{Durability, IoSettings};

/// What a node knows about itself before it belongs to a cluster.
#[derive(Clone, Debug)]
pub struct NodeFacts {
    /// Identifies its data directory.
    pub incarnation: Incarnation,
    /// Identifies its process.
    pub life: ProcessLife,
    /// The `host:port` that it listens on.
    pub address: String,
    /// The version of its binary.
    pub version: String,
    /// Whether synced writes are proven to be durable.
    pub durability: Durability,
    /// How it writes to the disk.
    pub io: IoSettings,
    /// Timeouts and windows of its replicas.
    pub raft: Options,
    /// How many ticks a leader other than the preferred one leads before it hands over.
    pub homing_ticks: u64,
    /// Seeds election timeouts. Differs between all lives of all nodes.
    pub seed: u64,
    /// The number of this shard.
    pub shard: ShardId,
    /// The number of shards of the node.
    pub shard_count: u16,
    /// The port of each shard.
    pub shard_ports: Vec<u16>,
}

impl NodeFacts {
    /// A warning if this node cannot be the one at `known`, the `host:port` that its cluster has for it.
    pub(crate) fn listens_elsewhere(&self, known: &str) -> Option<String> {
        is_elsewhere(&self.address, known).then(|| {
            format!(
                "this node listens on {}, but its cluster knows it as {known}: other nodes and clients cannot \
                 reach it unless that address is forwarded here; correct `listen` and restart the node",
                self.address
            )
        })
    }
}

/// Whether a node that listens on `listens` cannot be the one at `known`. Host names are not resolved: for them only
/// the port is compared.
fn is_elsewhere(listens: &str, known: &str) -> bool {
    let (Ok(listens), Some((host, port))) = (listens.parse::<SocketAddr>(), known.rsplit_once(':'))
    else {
        return false;
    };
    let host: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();
    let is_other_host =
        !listens.ip().is_unspecified() && host.is_some_and(|host| host != listens.ip());
    is_other_host || port.parse() != Ok(listens.port())
}

#[cfg(test)]
mod tests {
    use super::is_elsewhere;

    #[test]
    fn only_an_address_that_cannot_be_the_same_is_another_one() {
        for (listens, known, expected) in [
            ("10.0.0.1:7400", "10.0.0.1:7400", false),
            ("10.0.0.1:7401", "10.0.0.1:7400", true),
            ("10.0.0.1:7400", "10.0.0.2:7400", true),
            ("0.0.0.0:7400", "10.0.0.2:7400", false),
            ("[::]:7400", "[fd00::1]:7400", false),
            ("[fd00::1]:7400", "[fd00::2]:7400", true),
            ("0.0.0.0:7401", "n1:7400", true),
            // A name may resolve to this node.
            ("10.0.0.1:7400", "n1:7400", false),
        ] {
            assert_eq!(is_elsewhere(listens, known), expected, "{listens} {known}");
        }
    }
}
