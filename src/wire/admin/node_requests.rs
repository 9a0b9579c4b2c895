//! Defines the requests with which operators read and change the cluster's node table. All of them are safe to repeat.
//!
//! Group 0 (the metadata group) owns the table, and each node has a copy.
//!
//! * `KnownNodesRequest` returns a node's copy of the table.
//! * `AddressesSet` overrides addresses in a node's copy, until the table in group 0 has these addresses too.
//! * `NodeChangeRequest` asks the leader of group 0 to change the table.
//!
//! Any node of the cluster answers the first two requests, without a quorum. So they work even if the addresses of all
//! nodes have changed, and the nodes cannot reach each other.

use super::changes::Move;
use super::node_replacement::Welcome;
use super::node_table::{NodeAddress, NodeChange, NodeRefusal, NodeRow, NodeTable};
use super::upgrade::MachineOffer;
use margay_types::{ClusterId, Incarnation, Rules};
use serde::{Deserialize, Serialize};

/// Asks a node for its view of the cluster's nodes. A node that belongs to no cluster answers too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownNodesRequest;

/// One node's view of the cluster's nodes, including itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KnownNodes {
    /// The id of the node's cluster, or zero if it belongs to none.
    pub cluster: ClusterId,
    /// The id of the node's data directory.
    pub incarnation: Incarnation,
    /// The node's copy of the node table. Its addresses include the overrides from `AddressesSet`.
    pub table: NodeTable,
    /// Rows from the node's earlier copy of the table, from before an operator forced group 0 to continue without its
    /// quorum. Only rows that `table` lacks, or has in an older state, are listed.
    pub former: Vec<NodeRow>,
    /// The newest cluster version (`Rules`) that the node's binary supports.
    pub rules_newest: Rules,
    /// The state machines in the node's binary.
    pub machines: Vec<MachineOffer>,
    /// The number of replicas that a leaving node still holds, not counting its replica of group 0. `None` if the node
    /// is not leaving, or if one of its shards (cores) has not reported its count yet.
    pub held_count: Option<u32>,
}

impl KnownNodes {
    /// Creates an answer in which `rules_newest` is this binary's newest cluster version. `former` and `machines` are
    /// empty, and `held_count` is `None`.
    #[must_use]
    pub const fn new(cluster: ClusterId, incarnation: Incarnation, table: NodeTable) -> Self {
        Self {
            cluster,
            incarnation,
            table,
            former: Vec::new(),
            rules_newest: Rules::NEWEST,
            machines: Vec::new(),
            held_count: None,
        }
    }
}

/// Gives a node new addresses for nodes of its cluster. The node answers once the addresses are on its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressesSet(pub Vec<NodeAddress>);

/// Asks the leader of group 0 (the metadata group) to change the node table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeChangeRequest {
    /// A dry run, which only reports what the change would do.
    Plan(NodeChange),
    /// Makes the change. The leader answers `NotReady` until the change is applied, so the requester must repeat the
    /// request until it gets another answer.
    Make(NodeChange),
}

/// The result of a change of the node table that was applied, or that a dry run has found possible.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeChanged {
    /// The table after the change.
    pub table: NodeTable,
    /// For a `NodeChange::Join` that was applied: the information to send to the new node.
    pub welcome: Option<Welcome>,
    /// For a dry run of a `NodeChange::Leave`: how the members of the groups would change.
    pub moves: Vec<Move>,
}

impl NodeChanged {
    /// Creates a result with `table`, and with no welcome and no moves.
    #[must_use]
    pub const fn new(table: NodeTable) -> Self {
        Self {
            table,
            welcome: None,
            moves: Vec::new(),
        }
    }
}

/// The answer to a [`NodeChangeRequest`].
pub type NodeChangeAnswer = Result<NodeChanged, NodeRefusal>;
