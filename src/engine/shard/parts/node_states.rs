//! Each shard's copy of the cluster's table of nodes, which shard 0 sends to the other shards. A row of the table
//! describes one node.
//!
//! * An *incarnation* is the id of a node's data directory.
//! * A node is *gone* once its data directory no longer belongs to the cluster.
//! * A *move* gives a node a new network address.
//! * In a *forced recovery*, an operator lets the cluster continue although it has lost its quorum.

use margay_types::{Incarnation, NodeId, Revision};
use margay_wire::admin::{MoveCounts, NodeRow, NodeState};

/// The nodes of the cluster, as one shard knows them.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeStates {
    /// The revision of the table of nodes.
    pub(crate) revision: Revision,
    /// The rows of the nodes that are not gone, sorted by node number.
    pub(crate) rows: Vec<NodeRow>,
    /// The rows of the gone nodes that may have missed a forced recovery. These nodes could still form a quorum among
    /// themselves. A row is left out if a current node has taken over its address.
    pub(crate) given_up: Vec<NodeRow>,
    /// How many times each data directory is known to have moved.
    pub(crate) moves: MoveCounts,
    /// The move count that this node announces for itself when it opens a connection.
    pub(crate) own_move_count: u32,
}

impl NodeStates {
    /// Returns the state of a node, or `None` if the node is gone or not known yet.
    pub(crate) fn state_of(&self, node: NodeId) -> Option<NodeState> {
        Some(self.row_by_node(node)?.state)
    }

    pub(crate) fn row_by_node(&self, node: NodeId) -> Option<&NodeRow> {
        let at = self.rows.binary_search_by_key(&node, |row| row.node);
        self.rows.get(at.ok()?)
    }

    /// Returns how many times the data directory of a node is known to have moved.
    pub(crate) fn confirmed_moves(&self, node: NodeId) -> u32 {
        self.row_by_node(node)
            .map_or(0, |row| self.moves.of(row.incarnation))
    }

    /// Returns the number of forced recoveries that the table has been through.
    pub(crate) fn recovery_count(&self) -> u32 {
        u32::try_from(self.revision.history.recoveries().len()).unwrap_or(u32::MAX)
    }

    /// Returns the row in `given_up` that has this incarnation.
    pub(crate) fn given_up_row(&self, incarnation: Incarnation) -> Option<&NodeRow> {
        self.given_up
            .iter()
            .find(|row| row.incarnation == incarnation)
    }

    /// Returns the row of the node that has this incarnation, unless the node is gone.
    pub(crate) fn row_by_incarnation(&self, incarnation: Incarnation) -> Option<&NodeRow> {
        self.rows.iter().find(|row| row.incarnation == incarnation)
    }

    /// Returns whether a node is draining or leaving. Such a node should lead only the Raft groups that no other node
    /// can lead.
    pub(crate) fn sheds_leadership(&self, node: NodeId) -> bool {
        matches!(
            self.state_of(node),
            Some(NodeState::Draining | NodeState::Leaving)
        )
    }

    pub(crate) fn revision(&self) -> &Revision {
        &self.revision
    }

    /// Asserts that `rows` is sorted by node number, as the binary search requires. Also asserts that `rows` has no
    /// gone node, because the nodes in it are accepted as peers.
    pub(crate) fn check_invariants(&self) {
        let rows = &self.rows;
        assert!(
            rows.is_sorted_by(|a, b| a.node < b.node),
            "the numbers of the nodes do not ascend: {rows:?}"
        );
        assert!(
            !rows.iter().any(NodeRow::is_gone),
            "a node that is gone counts as a peer: {rows:?}"
        );
    }
}
