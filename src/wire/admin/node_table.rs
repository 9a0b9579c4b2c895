//! The table of nodes: a row for each data directory that ever belonged to the cluster.

use super::map::MapNode;
use margay_types::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

/// Where a node is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeState {
    /// It is admitted, and has no replica of group 0 yet.
    Joining,
    /// It gets replicas, and leads groups.
    Active,
    /// It keeps its replicas, but leads no group that another node can lead, and gets no new ones.
    Draining,
    /// Its replicas move to other nodes. Then it is gone.
    Leaving,
    /// It left, or was removed, replaced or given up. It never returns with this data directory.
    Gone,
}

/// One data directory of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeRow {
    /// The number of the node.
    pub node: NodeId,
    /// Its data directory.
    pub incarnation: Incarnation,
    /// Its well-known address, as `host:port`.
    pub address: String,
    /// Nodes of one zone may fail together. Empty if the operator has named none.
    pub zone: String,
    /// The number of its shards.
    pub shards: u16,
    /// Where it is in its life.
    pub state: NodeState,
}

impl From<&MapNode> for NodeRow {
    fn from(node: &MapNode) -> Self {
        Self {
            node: node.node,
            incarnation: node.incarnation,
            address: node.address.clone(),
            zone: String::new(),
            shards: node.shards,
            state: NodeState::Active,
        }
    }
}
