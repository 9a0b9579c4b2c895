//! Defines the requests that replace a node whose data directory is lost. The replacement is a *blank* node, which
//! belongs to no cluster yet. It takes over the number (the `NodeId`) of the lost node.
//!
//! The operator's command sends two requests:
//!
//! 1. `Replace` goes to the leader of group 0, the cluster's metadata group. The leader records that the node number
//!    has a new data directory, and answers with a `Welcome`.
//! 2. `Join` takes that `Welcome` to the blank node. The node stores its new identity, and accepts connections from the
//!    other nodes.
//!
//! After these requests, the new node has no replicas yet. Each lost replica is then replaced as with the request
//! `ReplicaReplace`, beginning with the replica of group 0.

use super::map::MapNode;
use margay_types::{ClusterId, Incarnation, Index, NodeId, Rules};
use serde::{Deserialize, Serialize};

/// One of the requests that replace a lost node. All are safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeReplace {
    /// Asks the leader of group 0 (the metadata group) to give the number of a lost node to a new data directory.
    Replace {
        /// The id of the data directory that is lost.
        lost: Incarnation,
        /// The new node. It has the same node number as the lost node.
        new: MapNode,
    },
    /// Asks the new node, which belongs to no cluster yet, to join the cluster.
    Join(Welcome),
    /// Asks a node that belongs to no cluster to give its data directory this new id. That is needed if the directory
    /// is a copy of one that the cluster knows.
    Renew(Incarnation),
}

/// The information that a new node needs in order to join a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// The name of the cluster.
    pub name: String,
    /// The number of nodes with which the cluster was formed.
    pub founders: u16,
    /// The number of the new node.
    pub node: NodeId,
    /// The log index at which group 0 (the metadata group) admitted the node. The node creates replicas by itself only
    /// for groups that are created after this index.
    pub since: Index,
    /// All nodes of the cluster, sorted by id.
    pub nodes: Vec<MapNode>,
}

/// The answer to a [`NodeReplace`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeReplaced {
    /// `Replace` has succeeded: the node number belongs to the new data directory. Send this `Welcome` to the new node,
    /// in a `Join`.
    InForce(Welcome),
    /// `Join` has succeeded: the new node belongs to the cluster, and has recorded this on its disk.
    Joined,
    /// The new node is not blank: it already belongs to the given cluster, or is reserved for it.
    OtherCluster {
        /// That cluster's id.
        cluster: ClusterId,
        /// That cluster's name.
        name: String,
    },
    /// The request does not fit the cluster's nodes. For example, no node has this number, or that node's data
    /// directory is not the one that the request calls `lost`.
    NoSuchNode,
    /// The cluster version is too old for a replacement. The value is the version that is required. Finalize the
    /// upgrade first.
    RulesNeeded(Rules),
    /// The old node is not lost: the leader of group 0 has recently heard from it, or runs on it.
    Connected,
    /// `Renew` has succeeded: the new id is on the node's disk.
    Renewed,
}
