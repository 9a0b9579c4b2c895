//! The map, which says where nodes, keyspaces and groups are. Any node answers from its replica of group 0. The leaders
//! in it are hints.

use super::keyspace::Keyspace;
use crate::genesis::{Genesis, GenesisMember};
use margay_types::{ClusterId, GroupId, Incarnation, Index, NodeId, ShardId, Term};
use serde::{Deserialize, Serialize};

/// Asks for the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapRequest;

/// Everything that a client needs to reach the right shard of the right node. No field is added here or to its parts:
/// see [`ClusterMap`](super::ClusterMap).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Map {
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// Index of group 0 at which the map was read. A higher index is newer.
    pub version: Index,
    /// The nodes, by id.
    pub nodes: Vec<MapNode>,
    /// The keyspaces, by name.
    pub keyspaces: Vec<Keyspace>,
    /// The groups, by id, including group 0.
    pub groups: Vec<MapGroup>,
}

/// A node with its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapNode {
    /// The node's id in the cluster.
    pub node: NodeId,
    /// The incarnation of its data directory.
    pub incarnation: Incarnation,
    /// Its well-known address, as `host:port`.
    pub address: String,
    /// The number of its shards; 0 if the node has not reported it yet.
    pub shards: u16,
    /// The port of each shard, in order. Empty when only the well-known port is open.
    pub shard_ports: Vec<u16>,
}

impl MapNode {
    /// The nodes that a genesis names, in the order of their ids.
    #[must_use]
    pub fn all_of(genesis: &Genesis) -> Vec<Self> {
        let node = |member: GenesisMember<'_>| Self {
            node: member.node,
            incarnation: member.genesis.incarnation,
            address: member.genesis.address.clone(),
            shards: member.genesis.shards,
            shard_ports: Vec::new(),
        };
        genesis.members().map(node).collect()
    }
}

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapGroup {
    /// The id of the group.
    pub group: GroupId,
    /// The recovery number of the group.
    pub incarnation: u32,
    /// The nodes of its members, in ascending order.
    pub members: Vec<NodeId>,
    /// The leader, as far as the answering node knows.
    pub leader: Option<LeaderHint>,
}

/// The leader of a group in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderHint {
    /// The node of the leader.
    pub node: NodeId,
    /// The term in which it leads.
    pub term: Term,
}

impl MapNode {
    /// The shard of a group on this node: the group's id modulo the number of shards.
    #[must_use]
    pub fn shard_of(&self, group: GroupId) -> ShardId {
        group.shard(self.shards)
    }
}

impl Map {
    /// The node with this id; `None` if the map does not contain it.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&MapNode> {
        let at = self
            .nodes
            .binary_search_by_key(&node, |known| known.node)
            .ok()?;
        self.nodes.get(at)
    }

    /// The group with this id; `None` if the map does not contain it.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Option<&MapGroup> {
        let at = self
            .groups
            .binary_search_by_key(&group, |known| known.group)
            .ok()?;
        self.groups.get(at)
    }

    /// The keyspace with this name; `None` if the map does not contain it.
    #[must_use]
    pub fn keyspace(&self, name: &str) -> Option<&Keyspace> {
        self.keyspaces.iter().find(|known| known.name == name)
    }
}
