//! Puts a blank node in the place of one whose data is lost.
//!
//! ```text
//!   operator ── Replace ──> leader of group 0: from now on, the new data directory is this node ──> Welcome
//!            ── Join ─────> the blank node: it writes down who it is, and lets the others in
//! ```
//!
//! Afterwards the node has no replica yet. It gets one of each group by `ReplicaReplace`, beginning with group 0.

use super::map::MapNode;
use margay_types::{ClusterId, Incarnation, Index, NodeId, Rules};
use serde::{Deserialize, Serialize};

/// A request about the place of a node. Safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeReplace {
    /// To the leader of group 0: this data directory takes the place of the one that the cluster knows.
    Replace {
        /// The data directory that is lost.
        lost: Incarnation,
        /// The node as it shall be: its number stays.
        new: MapNode,
    },
    /// To the blank node.
    Join(Welcome),
}

/// Everything that a blank node must know to take the place of another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The id of the cluster.
    pub cluster: ClusterId,
    /// The name of the cluster.
    pub name: String,
    /// Number of nodes when the cluster was formed.
    pub founders: u16,
    /// The number of the node.
    pub node: NodeId,
    /// The entry of group 0 that gave it the place. Group 0 creates its replicas only for later entries.
    pub since: Index,
    /// All nodes of the cluster, by id.
    pub nodes: Vec<MapNode>,
}

/// The answer to a [`NodeReplace`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeReplaced {
    /// The data directory has the place. Pass this on to the blank node.
    InForce(Welcome),
    /// The blank node belongs to the cluster, and its disk says so.
    Joined,
    /// The node is not blank. It belongs to this cluster.
    OtherCluster {
        /// That cluster's id.
        cluster: ClusterId,
        /// That cluster's name.
        name: String,
    },
    /// The cluster has no such node, or knows it by another data directory.
    NoSuchNode,
    /// The rules in force are too old. Raise them first.
    RulesNeeded(Rules),
    /// The node is not lost: the leader of group 0 is connected to it, or is it.
    Connected,
}
