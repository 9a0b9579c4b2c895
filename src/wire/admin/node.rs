//! Defines the requests that ask a node for its identity, and that bootstrap a cluster.
//!
//! A *blank* node belongs to no cluster yet. A bootstrap sends each blank node the same *genesis*: the initial
//! configuration, with the cluster's name and its first nodes.

use margay_types::{BootId, ClusterId, Incarnation, NodeId};
use serde::{Deserialize, Serialize};

/// Asks a node for its identity. Any node answers, even if it belongs to no cluster yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfoRequest;

/// Whether a node belongs to a cluster, and to which.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Formation {
    /// The node belongs to no cluster yet.
    Blank,
    /// The node belongs to this cluster.
    Member {
        /// The cluster's id.
        cluster: ClusterId,
        /// The cluster's name.
        name: String,
        /// The node's id in the cluster.
        node: NodeId,
    },
}

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Version of the node's binary.
    pub version: String,
    /// The id of the node's data directory.
    pub incarnation: Incarnation,
    /// The boot id of the node's process: a random number that is new after each start.
    pub boot_id: BootId,
    /// Whether the node belongs to a cluster, and to which.
    pub formation: Formation,
    /// The `host:port` on which the node listens.
    pub address: String,
    /// The number of the node's shards (one event loop for each core that it uses).
    pub shards: u16,
    /// The port of each shard, in order. Empty if only the port of `address` is open.
    pub shard_ports: Vec<u16>,
}

/// A request to form a cluster. The same request is sent to every node that the genesis lists. It is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bootstrap {
    /// The canonical encoding of the [`crate::genesis::Genesis`], which is the cluster's initial configuration.
    pub genesis: Vec<u8>,
}

/// A node's answer to a `Bootstrap`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BootstrapAnswer {
    /// The node has joined the new cluster: it was blank, and has stored the genesis on its disk.
    Formed,
    /// The node already has this genesis, so the request is a repetition.
    SameAttempt,
    /// The node belongs to another cluster, or is reserved for another bootstrap attempt.
    OtherCluster {
        /// That cluster's id.
        cluster: ClusterId,
        /// That cluster's name.
        name: String,
    },
    /// The node belongs to no cluster, but its data directory has unknown files. Nodes of this release do not send this
    /// answer.
    NotBlank,
    /// The genesis does not list the node's data directory.
    NotMe {
        /// The id of the data directory that the node really has.
        incarnation: Incarnation,
    },
    /// The bytes in the request are not a valid genesis.
    NotAGenesis {
        /// Why the bytes are not a genesis.
        reason: String,
    },
}
