//! The nodes of the cluster, as shard 0 tells them to all shards.

use margay_types::{Incarnation, NodeId, Revision};
use margay_wire::admin::{MoveCounts, NodeRow, NodeState};

/// The nodes as every shard knows them.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeStates {
    /// The revision of the table.
    pub(crate) revision: Revision,
    /// The rows that are not gone, by number.
    pub(crate) rows: Vec<NodeRow>,
    /// The rows that a recovery has ended, and whose addresses no member has.
    pub(crate) given_up: Vec<NodeRow>,
    pub(crate) moves: MoveCounts,
    /// The count that this node says in its hellos.
    pub(crate) own_moves: u32,
}

impl NodeStates {
    /// `None` for a node that is gone, or not known yet.
    pub(crate) fn state_of(&self, node: NodeId) -> Option<NodeState> {
        Some(self.row_numbered(node)?.state)
    }

    pub(crate) fn row_numbered(&self, node: NodeId) -> Option<&NodeRow> {
        let at = self.rows.binary_search_by_key(&node, |row| row.node);
        self.rows.get(at.ok()?)
    }

    /// The moves that the data directory of a node has confirmed.
    pub(crate) fn confirmed_moves(&self, node: NodeId) -> u32 {
        self.row_numbered(node)
            .map_or(0, |row| self.moves.of(row.incarnation))
    }

    pub(crate) fn recovery_count(&self) -> u32 {
        u32::try_from(self.revision.history.recoveries().len()).unwrap_or(u32::MAX)
    }

    /// The row of a data directory that a recovery has given up.
    pub(crate) fn given_up_row(&self, incarnation: Incarnation) -> Option<&NodeRow> {
        self.given_up
            .iter()
            .find(|row| row.incarnation == incarnation)
    }

    /// The row of a data directory, unless it is gone.
    pub(crate) fn row_of(&self, incarnation: Incarnation) -> Option<&NodeRow> {
        self.rows.iter().find(|row| row.incarnation == incarnation)
    }

    /// Shall a node lead only what no other can?
    pub(crate) fn is_shedding(&self, node: NodeId) -> bool {
        matches!(
            self.state_of(node),
            Some(NodeState::Draining | NodeState::Leaving)
        )
    }

    /// The revision of the table.
    pub(crate) fn revision(&self) -> &Revision {
        &self.revision
    }

    /// No node that is gone is let in, and rows can be found by number.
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
