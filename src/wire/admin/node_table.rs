//! Defines the cluster's node table, which group 0 (the metadata group) stores, and the changes that can be made to it.
//!
//! The table has a row for each data directory of the cluster. A directory is identified by its *incarnation*. When a
//! node leaves the cluster, its row stays as a *tombstone* in the state `Gone`, so that the directory cannot return.
//! Tombstones are dropped only when the table grows too long. A replacement inherits the node number (the `NodeId`), so
//! several rows can have the same number.
//!
//! A node's state changes as follows:
//!
//! * A new node is `Joining`, and then becomes `Active`.
//! * An `Active` node can become `Draining`.
//! * A node in any of these three states can become `Leaving`, and is then `Gone` once it has handed over its replicas.
//! * A `Draining` or `Leaving` node can return to `Active`.
//! * A dead node can become `Gone` from any state.
//!
//! In a *forced recovery*, an operator lets groups continue without their quorums. The recovery *gives up* the nodes
//! that are lost, which makes them `Gone`.

use super::changes::ChangeRefusal;
use super::map::MapNode;
use crate::genesis::SHARDS_MAX;
use margay_types::{Incarnation, Index, NodeId, Revision};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The maximum number of nodes in a cluster. A further node is refused.
/// Test: `a_cluster_has_at_most_64_nodes`.
pub const CLUSTER_NODES_MAX: usize = 64;

/// The maximum number of rows, chosen so that the table fits in one network frame. Beyond it, the tombstone with the
/// lowest node number is dropped. If the node of a dropped tombstone returns, the cluster still refuses it, but can no
/// longer tell it to exit.
/// Test: `old_tombstones_make_room`.
pub const NODE_ROWS_MAX: usize = 1024;

/// The membership state of a node in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeState {
    /// The node is admitted, but has no replica of group 0 (the metadata group) yet.
    Joining,
    /// The node gets replicas, and leads groups.
    Active,
    /// The node keeps its replicas, but hands over the leadership of each group that another node can lead. It gets a
    /// replica of a new group only if too few other nodes are available.
    Draining,
    /// The node's replicas are moving to other nodes. Afterwards the node is `Gone`.
    Leaving,
    /// The node has left, or was removed, replaced or given up. It can never return with this data directory.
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

/// The reason why a node is gone from its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeEnd {
    /// The node has left, after handing over all its replicas.
    Left,
    /// An operator has removed the node because it was dead. A `NodeChange::Merge` also uses this reason for a node
    /// that it cannot add back, because the node's number is taken or the cluster is full.
    Removed,
    /// Another data directory has taken over the node's number.
    Replaced,
    /// A forced recovery has declared the node lost. The row keeps its node number until an operator replaces or
    /// removes the node.
    GivenUp,
    /// The nodes that took part in a forced recovery of group 0 (the metadata group) did not know this node. The
    /// cluster may have given the node's number to another node. This reason is recorded only in the node's own files.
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

/// A row of the node table, which describes one data directory of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeRow {
    /// The number of the node.
    pub node: NodeId,
    /// The id of the data directory.
    pub incarnation: Incarnation,
    /// The node's main address, as `host:port`.
    pub address: String,
    /// The number of times that the node was given a new address. If two copies of the row differ, the one with the
    /// greater count has the right address.
    pub move_count: u32,
    /// The node's failure zone: nodes in the same zone may fail together. Empty if the operator has named no zone.
    pub zone: String,
    /// The number of the node's shards (one event loop for each core that it uses).
    pub shards: u16,
    /// The membership state of the node.
    pub state: NodeState,
    /// The reason why the node is gone, or `None` if it is not gone.
    pub end: Option<NodeEnd>,
    /// The index of the entry of group 0 that added this row. Zero for the nodes with which the cluster was formed.
    pub since: Index,
}

impl NodeRow {
    /// Returns whether the node is gone, which makes this row a tombstone.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.state == NodeState::Gone
    }

    /// Returns whether this row still owns its node number. That holds for a node that is not gone, and for a node that
    /// was given up but has not been replaced or removed yet.
    #[must_use]
    pub fn has_number(&self) -> bool {
        matches!(self.end, None | Some(NodeEnd::GivenUp))
    }

    /// Marks the node as gone, for the reason `end`.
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

/// The node table, as of one entry of group 0 (the metadata group).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeTable {
    /// The version of the table. It consists of the index of the entry that last changed the table, and the list of
    /// group 0's forced recoveries.
    pub revision: Revision,
    /// The rows, including those of nodes that are gone, sorted by node number. Rows with the same number are ordered
    /// oldest first.
    pub rows: Vec<NodeRow>,
}

impl NodeTable {
    /// Creates a table from its fields.
    #[must_use]
    pub const fn new(revision: Revision, rows: Vec<NodeRow>) -> Self {
        Self { revision, rows }
    }

    /// Returns the rows of the nodes that are not gone.
    pub fn members(&self) -> impl Iterator<Item = &NodeRow> {
        self.rows.iter().filter(|row| !row.is_gone())
    }

    /// Returns whether the table is consistent:
    ///
    /// * The rows are sorted by node number.
    /// * A row has an `end` exactly if it is gone, and no row has too many shards.
    /// * There are 1 to `CLUSTER_NODES_MAX` nodes that are not gone, and no two of them have the same number.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        let is_valid_row =
            |row: &NodeRow| row.is_gone() == row.end.is_some() && row.shards <= SHARDS_MAX;
        self.rows.is_sorted_by_key(|row| row.node)
            && self.rows.iter().all(is_valid_row)
            && self.members().is_sorted_by(|a, b| a.node < b.node)
            && (1..=CLUSTER_NODES_MAX).contains(&self.members().count())
    }

    /// Returns the row of a data directory, or `None` if it has none.
    #[must_use]
    pub fn row_of(&self, incarnation: Incarnation) -> Option<&NodeRow> {
        self.rows.iter().find(|row| row.incarnation == incarnation)
    }

    /// Returns the row that owns the node number `node` (see `NodeRow::has_number`). If no row owns the number, returns
    /// the newest row that once did.
    #[must_use]
    pub fn node(&self, node: NodeId) -> Option<&NodeRow> {
        let rows = self.rows.iter().filter(|row| row.node == node);
        rows.max_by_key(|row| (!row.is_gone(), row.has_number()))
    }
}

/// A new address for a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeAddress {
    /// The id of the data directory.
    pub incarnation: Incarnation,
    /// The new address, as `host:port`.
    pub address: String,
    /// The move count of the new address. The address applies only to a row whose [`NodeRow::move_count`] is lower.
    pub move_count: u32,
}

impl NodeAddress {
    /// Returns the current address of `row`, with its move count.
    #[must_use]
    pub fn of(row: &NodeRow) -> Self {
        Self {
            incarnation: row.incarnation,
            address: row.address.clone(),
            move_count: row.move_count,
        }
    }

    /// Returns `address` as the next address of `row`, with a move count that is higher by one.
    #[must_use]
    pub fn next(row: &NodeRow, address: String) -> Self {
        Self {
            incarnation: row.incarnation,
            address,
            move_count: row.move_count.saturating_add(1),
        }
    }

    /// Returns whether this address is for the data directory of `row`, and is newer than the row's address.
    #[must_use]
    pub fn outranks(&self, row: &NodeRow) -> bool {
        row.incarnation == self.incarnation && row.move_count < self.move_count
    }

    /// Stores this address in its row among `rows`, if it is newer than the row's address.
    pub fn apply_to(&self, rows: &mut [NodeRow]) {
        if let Some(row) = rows.iter_mut().find(|row| self.outranks(row)) {
            (row.address, row.move_count) = (self.address.clone(), self.move_count);
        }
    }
}

/// A change of the node table. A change identifies a node by its data directory, and not by its number. Otherwise a
/// delayed duplicate of the change could affect a replacement that has inherited the number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeChange {
    /// Admits a node that belongs to no cluster, under the next node number.
    Join {
        /// The id of the node's data directory.
        incarnation: Incarnation,
        /// The node's address, as `host:port`.
        address: String,
        /// The number of the node's shards.
        shards: u16,
        /// The node's failure zone, or an empty string for none.
        zone: String,
    },
    /// Makes a joining node `Active`, once it has its replica of group 0. Operators cannot request this change.
    Activate(Incarnation),
    /// Sets the failure zone of a node. An empty string means no zone.
    Zone(Incarnation, String),
    /// Changes the addresses of several nodes atomically.
    Move(Vec<NodeAddress>),
    /// Makes an active node `Draining`, so that it hands over the groups that it leads.
    Drain(Incarnation),
    /// Makes a draining or leaving node `Active` again.
    Undrain(Incarnation),
    /// Makes a node `Leaving`, so that it hands over its replicas.
    Leave(Incarnation),
    /// Makes a leaving node `Gone`, once it has handed over its replicas. Operators cannot request this change.
    Release(Incarnation),
    /// Makes a dead node `Gone`.
    Remove(Incarnation),
    /// Repairs the table after a forced recovery: adds the rows that the surviving nodes know, and gives up the lost
    /// nodes.
    Merge {
        /// The rows from the surviving nodes' copies of the table.
        rows: Vec<NodeRow>,
        /// The data directories that are given up.
        lost: Vec<Incarnation>,
    },
}

/// The reason why a change of the node table was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum NodeRefusal {
    /// The table has no row for the data directory.
    NoSuchNode,
    /// The node is in a state that does not allow the change. The value is its row.
    State(NodeRow),
    /// The requested address belongs to another node. The value is that node's row.
    AddressTaken(NodeRow),
    /// Another request has given the node a different address in the meantime. The value is the node's current row.
    MovedMeanwhile(NodeRow),
    /// The cluster already has [`CLUSTER_NODES_MAX`] nodes, or has used up all node numbers.
    Full,
    /// No node would remain in the cluster. For a `Leave`, nodes that are already leaving do not count as remaining.
    LastNode,
    /// The node's replicas cannot be moved to other nodes, for the given reason.
    Groups(ChangeRefusal),
    /// An address, a zone or a number of shards is not valid. The text says which.
    Invalid(String),
    /// The node is not dead: the leader of group 0 has recently heard from it, or runs on it.
    Connected,
    /// The cluster version (`Rules`) is too old for this change. Finalize the upgrade first.
    RulesNeeded,
}
