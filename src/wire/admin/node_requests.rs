//! What operators ask about the table of nodes. All of it is safe to repeat.
//!
//! ```text
//!   any node, without a quorum   KnownNodesRequest ──> its copy of the table
//!                                AddressesSet      ──> addresses that outrank that copy, until group 0 has them
//!   leader of group 0            NodeChangeRequest ──> the table after the change
//! ```

use super::changes::Move;
use super::node_replacement::Welcome;
use super::node_table::{NodeAddress, NodeChange, NodeRefusal, NodeRow, NodeTable};
use super::upgrade::MachineOffer;
use margay_types::{ClusterId, Incarnation, Rules};
use serde::{Deserialize, Serialize};

/// Asks a node, blank or not, what it knows of the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownNodesRequest;

/// What one node knows of the nodes, itself included.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KnownNodes {
    /// Its cluster; zero while it is blank.
    pub cluster: ClusterId,
    /// Its data directory.
    pub incarnation: Incarnation,
    /// Its copy of the table, with the addresses that it dials.
    pub table: NodeTable,
    /// Rows that its copy had before a recovery of group 0, and that the recovered table lacks.
    pub former: Vec<NodeRow>,
    /// The newest rules that its binary knows.
    pub rules_newest: Rules,
    /// The machines of its binary.
    pub machines: Vec<MachineOffer>,
    /// How many replicas it still holds, without that of group 0. `None` unless it is leaving.
    pub held_count: Option<u32>,
}

impl KnownNodes {
    /// The answer of a node of this binary, without former rows and machines.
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

/// Gives a node new addresses of the nodes of its cluster. It answers when they are on its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressesSet(pub Vec<NodeAddress>);

/// Asks the leader of group 0 for a change of the table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeChangeRequest {
    /// Only says what the change would do.
    Plan(NodeChange),
    /// Makes the change. The leader is not ready until it is in force.
    Make(NodeChange),
}

/// A change that is in force, or would be possible.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeChanged {
    /// The table with the change.
    pub table: NodeTable,
    /// For a join that is in force: what to pass on to the new node.
    pub welcome: Option<Welcome>,
    /// For a leave that is only planned: how the groups would change.
    pub moves: Vec<Move>,
}

impl NodeChanged {
    /// The answer with this table.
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
