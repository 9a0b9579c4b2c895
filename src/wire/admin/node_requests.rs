//! Defines the requests with which operators read and change the cluster's node table. All of them are safe to repeat.
//!
//! Group 0 (the metadata group) owns the table, and each node has a copy. Two of the requests need no quorum, so they
//! work even if the addresses of all nodes have changed:
//!
//! ```text
//!   any node, without a quorum   KnownNodesRequest   returns the node's copy of the table
//!                                AddressesSet        overrides addresses in that copy, until group 0 has them
//!   leader of group 0            NodeChangeRequest   changes the table, and returns the result
//! ```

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
    /// The rows that the node's copy had before an operator recovered group 0 by force, and that the recovered table
    /// lacks, or has only in an older state.
    pub former: Vec<NodeRow>,
    /// The newest rules (cluster version) that the node's binary supports.
    pub rules_newest: Rules,
    /// The state machines in the node's binary.
    pub machines: Vec<MachineOffer>,
    /// The number of replicas that the node still holds, not counting that of group 0. `None` unless the node is
    /// leaving, and all its shards have reported their counts.
    pub held_count: Option<u32>,
}

impl KnownNodes {
    /// Creates an answer with the newest rules of this binary, and with no former rows and no machines.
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
    /// Makes the change. The leader refuses the request as `NotReady` until the change is applied, so the requester
    /// must repeat it.
    Make(NodeChange),
}

/// The result of a change of the node table that was applied, or that a dry run has found possible.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeChanged {
    /// The table after the change.
    pub table: NodeTable,
    /// For a `Join` that was applied: the information to send to the new node.
    pub welcome: Option<Welcome>,
    /// For a dry run of a `Leave`: how the members of the groups would change.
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
