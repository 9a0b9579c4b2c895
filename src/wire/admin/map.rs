//! Defines the cluster map, from which a client learns the nodes, the keyspaces (named sets of Raft groups), and the
//! members of each group.
//!
//! A node answers a request for the map from its own replica of group 0, the cluster's metadata group. The leaders in
//! the map are only hints, and may be out of date.

use super::keyspace::Keyspace;
use crate::genesis::{Genesis, GenesisMember};
use margay_types::{ClusterId, GroupId, Incarnation, Index, NodeId, ShardId, Term};
use serde::{Deserialize, Serialize};

/// Asks a node for the cluster map.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapRequest;

/// The cluster map, which tells a client where to send the requests for each group.
///
/// The encoding of this struct and its parts is fixed. New fields go into [`ClusterMap`](super::ClusterMap).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Map {
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// The version of the map. A greater version is newer, unless `ClusterMap::history` says otherwise.
    ///
    /// The lower seven bytes are the log index of group 0 (the metadata group) at which the map was read. The highest
    /// byte counts the forced recoveries of group 0, in which an operator let it continue without its quorum.
    pub version: Index,
    /// The nodes, sorted by id.
    pub nodes: Vec<MapNode>,
    /// The keyspaces, sorted by name.
    pub keyspaces: Vec<Keyspace>,
    /// The groups, sorted by id. Group 0 is included.
    pub groups: Vec<MapGroup>,
}

/// A node with its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapNode {
    /// The node's id in the cluster.
    pub node: NodeId,
    /// The id of the node's data directory.
    pub incarnation: Incarnation,
    /// The node's main address, as `host:port`.
    pub address: String,
    /// The number of the node's shards (one event loop for each core that it uses), or 0 if it is not known.
    pub shards: u16,
    /// The port of each shard, in order. Empty if only the port of `address` is open.
    pub shard_ports: Vec<u16>,
}

impl MapNode {
    /// Returns the nodes that `genesis` (the cluster's initial configuration) lists, in the order of their ids.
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
    /// The number of forced recoveries of the group, in which an operator let it continue without its quorum. Despite
    /// the name, this is a counter, and not the id of a data directory like `MapNode::incarnation`.
    pub incarnation: u32,
    /// The nodes that have a replica of the group, in ascending order. A new replica that is still catching up may be
    /// missing.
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
    /// Returns the shard of this node to which `group` belongs: the group's id modulo the number of shards.
    #[must_use]
    pub fn shard_of(&self, group: GroupId) -> ShardId {
        group.shard(self.shards)
    }
}

impl Map {
    /// Returns the node with this id, or `None` if the map does not contain it.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&MapNode> {
        let at = self
            .nodes
            .binary_search_by_key(&node, |known| known.node)
            .ok()?;
        self.nodes.get(at)
    }

    /// Returns the group with this id, or `None` if the map does not contain it.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Option<&MapGroup> {
        let at = self
            .groups
            .binary_search_by_key(&group, |known| known.group)
            .ok()?;
        self.groups.get(at)
    }

    /// Returns the keyspace with this name, or `None` if the map does not contain it.
    #[must_use]
    pub fn keyspace(&self, name: &str) -> Option<&Keyspace> {
        self.keyspaces.iter().find(|known| known.name == name)
    }
}
