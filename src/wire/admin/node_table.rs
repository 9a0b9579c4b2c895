//! The table of nodes: a row for each data directory that ever belonged to the cluster.
//!
//! ```text
//!   Joining ──> Active <──> Draining
//!      └──────────┴────────────┴──> Leaving ──> Gone      a dead node goes from any state to Gone
//! ```

use super::changes::ChangeRefusal;
use super::map::MapNode;
use crate::genesis::SHARDS_MAX;
use margay_types::{Incarnation, Index, NodeId, Revision};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Most nodes of a cluster. One more is refused.
/// Test: `a_cluster_has_at_most_64_nodes`.
pub const CLUSTER_NODES_MAX: usize = 64;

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

impl fmt::Display for NodeState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Joining => "joining",
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Leaving => "leaving",
            Self::Gone => "gone",
        })
    }
}

/// Why a node is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeEnd {
    /// It handed over all its replicas.
    Left,
    /// An operator removed it as dead.
    Removed,
    /// Another data directory has its number.
    Replaced,
    /// A recovery counted it as lost. It can still be replaced or removed.
    GivenUp,
    /// Group 0 was recovered by nodes that did not know it. Only its own files say so, and its number may be another's.
    Forgotten,
}

impl fmt::Display for NodeEnd {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Left => "it has left",
            Self::Removed => "an operator removed it",
            Self::Replaced => "another data directory replaced it",
            Self::GivenUp => "a recovery gave it up as lost",
            Self::Forgotten => "the cluster was recovered by nodes that did not know it",
        })
    }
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
    /// How often it was given another address. Of two addresses, the one with the greater count is right.
    pub move_count: u32,
    /// Nodes of one zone may fail together. Empty if the operator has named none.
    pub zone: String,
    /// The number of its shards.
    pub shards: u16,
    /// Where it is in its life.
    pub state: NodeState,
    /// Why it is gone, if it is.
    pub end: Option<NodeEnd>,
    /// The entry of group 0 that admitted it. Zero for a founder.
    pub since: Index,
}

impl NodeRow {
    /// Is this row a tombstone?
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.state == NodeState::Gone
    }

    /// Does the row stand for its number? One that was given up does, until it is replaced or removed.
    #[must_use]
    pub fn has_number(&self) -> bool {
        matches!(self.end, None | Some(NodeEnd::GivenUp))
    }

    /// Makes this row a tombstone.
    pub fn end_as(&mut self, end: NodeEnd) {
        (self.state, self.end) = (NodeState::Gone, Some(end));
    }
}

impl From<&MapNode> for NodeRow {
    fn from(node: &MapNode) -> Self {
        Self {
            node: node.node,
            incarnation: node.incarnation,
            address: node.address.clone(),
            move_count: 0,
            zone: String::new(),
            shards: node.shards,
            state: NodeState::Active,
            end: None,
            since: Index::ZERO,
        }
    }
}

impl From<&NodeRow> for MapNode {
    fn from(row: &NodeRow) -> Self {
        Self {
            node: row.node,
            incarnation: row.incarnation,
            address: row.address.clone(),
            shards: row.shards,
            shard_ports: Vec::new(),
        }
    }
}

/// All rows, as of one entry of group 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeTable {
    /// The entry that changed it last, with the history of group 0.
    pub revision: Revision,
    /// The rows by number, tombstones included. The rows of one number are oldest first.
    pub rows: Vec<NodeRow>,
}

impl NodeTable {
    /// These rows, as of this entry.
    #[must_use]
    pub const fn new(revision: Revision, rows: Vec<NodeRow>) -> Self {
        Self { revision, rows }
    }

    /// The rows that are not gone.
    pub fn members(&self) -> impl Iterator<Item = &NodeRow> {
        self.rows.iter().filter(|row| !row.is_gone())
    }

    /// Are the rows by number, with a member among them, and no number twice among the members?
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        let is_valid_row =
            |row: &NodeRow| row.is_gone() == row.end.is_some() && row.shards <= SHARDS_MAX;
        self.rows.is_sorted_by_key(|row| row.node)
            && self.rows.iter().all(is_valid_row)
            && self.members().is_sorted_by(|a, b| a.node < b.node)
            && (1..=CLUSTER_NODES_MAX).contains(&self.members().count())
    }

    /// The row of a data directory.
    #[must_use]
    pub fn row_of(&self, incarnation: Incarnation) -> Option<&NodeRow> {
        self.rows.iter().find(|row| row.incarnation == incarnation)
    }

    /// The row that stands for a number, or else the last one that did.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&NodeRow> {
        let rows = self.rows.iter().filter(|row| row.node == node);
        rows.max_by_key(|row| (!row.is_gone(), row.has_number()))
    }
}

/// Another address of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeAddress {
    /// The data directory.
    pub incarnation: Incarnation,
    /// Its address, as `host:port`.
    pub address: String,
    /// It counts only for a row whose [`NodeRow::move_count`] is less.
    pub move_count: u32,
}

impl NodeAddress {
    /// The address that a row has.
    #[must_use]
    pub fn of(row: &NodeRow) -> Self {
        Self {
            incarnation: row.incarnation,
            address: row.address.clone(),
            move_count: row.move_count,
        }
    }

    /// The next address of a row.
    #[must_use]
    pub fn next(row: &NodeRow, address: String) -> Self {
        Self {
            incarnation: row.incarnation,
            address,
            move_count: row.move_count.saturating_add(1),
        }
    }

    /// Is this address newer than that of the row?
    #[must_use]
    pub fn outranks(&self, row: &NodeRow) -> bool {
        row.incarnation == self.incarnation && row.move_count < self.move_count
    }

    /// Gives the address to its row, unless that has a newer one.
    pub fn apply_to(&self, rows: &mut [NodeRow]) {
        if let Some(row) = rows.iter_mut().find(|row| self.outranks(row)) {
            (row.address, row.move_count) = (self.address.clone(), self.move_count);
        }
    }
}

/// A change of the table. It names nodes by their data directories, so a late repeat cannot hit a successor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeChange {
    /// Admits a blank node under the next number.
    Join {
        /// Its data directory.
        incarnation: Incarnation,
        /// Its address, as `host:port`.
        address: String,
        /// The number of its shards.
        shards: u16,
        /// Its zone, or nothing.
        zone: String,
    },
    /// A joining node has its replica of group 0.
    Activate(Incarnation),
    /// Puts a node in a zone, or in none.
    Zone(Incarnation, String),
    /// Gives nodes other addresses, all at once.
    Move(Vec<NodeAddress>),
    /// An active node shall lead nothing.
    Drain(Incarnation),
    /// A draining or leaving node is active again.
    Undrain(Incarnation),
    /// A node shall hand over its replicas.
    Leave(Incarnation),
    /// A leaving node holds nothing any more, and is gone.
    Release(Incarnation),
    /// A dead node is gone.
    Remove(Incarnation),
    /// After a recovery: takes over what the survivors know, and gives up the lost nodes.
    Merge {
        /// The rows of the survivors' tables.
        rows: Vec<NodeRow>,
        /// The data directories that are given up.
        lost: Vec<Incarnation>,
    },
}

/// Why the table was not changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeRefusal {
    /// The table has no row of this data directory.
    NoSuchNode,
    /// The state of this row does not allow the change.
    State(NodeRow),
    /// This node has the address.
    AddressTaken(NodeRow),
    /// This node was given another address meanwhile.
    MovedMeanwhile(NodeRow),
    /// The cluster has [`CLUSTER_NODES_MAX`] nodes, or has used up all numbers.
    Full,
    /// No other node would remain.
    LastNode,
    /// The groups of the node cannot do without it.
    Groups(ChangeRefusal),
    /// An address, a zone or a number of shards is not valid. The text says which.
    Invalid(String),
    /// The node is not dead: the leader of group 0 hears it, or is it.
    Connected,
    /// The rules in force are too old. Raise them first.
    RulesNeeded,
}
