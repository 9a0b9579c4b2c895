//! Defines the content of the files `nodes.a` and `nodes.b`, in which a node keeps its copy of the cluster's node
//! table.
//!
//! The table has rows for the current and former data directories of the cluster. A directory is identified by its
//! *incarnation*. Group 0 (the metadata group) owns the table.
//!
//! In a *forced recovery*, an operator lets group 0 continue without its quorum. The table can then lose recent rows,
//! so the files also retain the rows from before a recovery. The recovery later *merges* the rows that the surviving
//! nodes know back into the table.
//!
//! The files are first written when the cluster's nodes change. A node that has lost both files gets the table back
//! from group 0 or from another node.

use super::moves::MoveCounts;
use super::node_table::{NodeAddress, NodeEnd, NodeRow, NodeTable};
use margay_types::{Ballot, Incarnation};
use serde::{Deserialize, Serialize};

/// The maximum number of rows in `KeptNodes::former`. Beyond it, the oldest rows are dropped.
const FORMER_ROWS_MAX: usize = 256;

/// A node's stored knowledge of the cluster's nodes, which is the content of each of the files `nodes.a` and `nodes.b`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptNodes {
    /// The newest node table that this node has seen. It is empty while no table is needed: the cluster then has only
    /// its initial nodes or their replacements, which the query `system::Places` reports.
    pub table: NodeTable,
    /// The rows from before a forced recovery of group 0, if the recovered table lacks them or has them only in an
    /// older state. The recovery may still merge them back into the table.
    ///
    /// `end_of` falls back to these rows for a data directory that has no row in `table`. That is how a node that the
    /// table no longer lists knows that it is gone.
    pub former: Vec<NodeRow>,
    /// Node addresses that an operator has set directly on this node, and that are not in the table yet.
    pub addresses: Vec<NodeAddress>,
    /// How many times each data directory is confirmed to have moved to a new address. Serde skips this field. Instead,
    /// `encode` appends it after the other fields, unless it is empty.
    #[serde(skip)]
    pub moves: MoveCounts,
}

impl KeptNodes {
    /// Decodes the body of one of the two files. Returns `None` if it does not decode.
    #[must_use]
    pub fn decode(body: &[u8]) -> Option<Self> {
        let (kept, remainder): (Self, _) = postcard::take_from_bytes(body).ok()?;
        let moves = postcard::from_bytes(remainder).unwrap_or_default();
        Some(Self { moves, ..kept })
    }

    /// Encodes the body of one of the two files.
    ///
    /// # Panics
    /// Does not panic in practice, because the fields are plain data.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let body = match self.moves.is_empty() {
            true => postcard::to_allocvec(self),
            false => postcard::to_allocvec(&(self, &self.moves)),
        };
        body.expect("plain data is encoded")
    }

    /// Returns the reason why a data directory is gone from the cluster, or `None` if it is not known to be gone.
    #[must_use]
    pub fn end_of(&self, incarnation: Incarnation) -> Option<NodeEnd> {
        let former = || self.former.iter().find(|it| it.incarnation == incarnation);
        self.table.row_of(incarnation).or_else(former)?.end
    }

    /// Detects that the cluster was recovered by force and has continued without this node. If so, marks this node's
    /// row in `former` as `Forgotten`.
    ///
    /// `own` is the id of this node's data directory. Each recovery has a unique number, its *ballot*. `promised` is
    /// the greatest ballot of a recovery that this node has agreed to take part in.
    ///
    /// The node must have a row in `former`, and none in the table. A node that has just joined may also receive an
    /// older table without its row, but has no row in `former`. In addition, one of these must hold:
    ///
    /// * The table has changed since the latest recovery, and this node took no part in that recovery. A node that did
    ///   take part waits instead, because the recovery may still merge its row back.
    /// * Since that recovery, this node's number has been given to another data directory.
    pub fn end_if_forgotten(&mut self, own: Incarnation, promised: Ballot) {
        let table = &self.table;
        let row = self.former.iter_mut().find(|it| it.incarnation == own);
        let (Some(row), Some(recovery)) = (row, table.revision.history.recoveries().last()) else {
            return;
        };
        let has_continued = table.revision.index > recovery.kept && promised < recovery.ballot;
        let is_number_taken =
            (table.members()).any(|it| it.node == row.node && it.since > recovery.kept);
        if table.row_of(own).is_none() && (has_continued || is_number_taken) {
            row.end_as(NodeEnd::Forgotten);
        }
    }

    /// Returns whether the table lists a node other than `own` that is not gone. Returns `None` if the table has no
    /// rows.
    #[must_use]
    pub fn has_peers(&self, own: Incarnation) -> Option<bool> {
        let has_peers = self.table.members().any(|row| row.incarnation != own);
        (!self.table.rows.is_empty()).then_some(has_peers)
    }

    /// Replaces the stored table with `table`.
    ///
    /// If `table` is from after a forced recovery that the stored table does not know, the stored rows move to
    /// `former`.
    ///
    /// Then drops what the new table has made obsolete. A row stays in `former` if the table lacks it. It also stays if
    /// the table lists the node as a member, but the row says that the node is gone or has a newer address. An item
    /// stays in `addresses` if it is newer than the address of a member in the table.
    pub fn adopt(&mut self, table: NodeTable) {
        let before = std::mem::replace(&mut self.table, table);
        let table = &self.table;
        if before.revision.history < table.revision.history {
            let is_not_in_before = |row: &NodeRow| before.row_of(row.incarnation).is_none();
            self.former.retain(is_not_in_before);
            self.former.extend(before.rows);
        }
        self.former.retain(|row| {
            table.row_of(row.incarnation).is_none_or(|current| {
                !current.is_gone() && (row.is_gone() || current.move_count < row.move_count)
            })
        });
        let excess = self.former.len().saturating_sub(FORMER_ROWS_MAX);
        self.former.drain(..excess);
        self.addresses
            .retain(|address| table.members().any(|row| address.outranks(row)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::MapNode;
    use margay_types::{History, Index, NodeId, Revision};

    const OWN: Incarnation = Incarnation::new([4; 16]);
    const BALLOT: Ballot = Ballot::new(7);

    /// Returns a table at `index` with node 1. If `node_4` is given, that data directory is node 4. If `is_recovered`,
    /// the table's history has one forced recovery, which kept the entries up to index 10.
    fn table(is_recovered: bool, index: u64, node_4: Option<Incarnation>) -> NodeTable {
        let row = |node, incarnation| NodeRow {
            since: Index::new(index),
            ..NodeRow::from(&MapNode {
                node: NodeId::new(node),
                incarnation,
                address: format!("n{node}:7400"),
                shards: 1,
                shard_ports: Vec::new(),
            })
        };
        let mut rows = vec![row(1, Incarnation::new([1; 16]))];
        rows.extend(node_4.map(|it| row(4, it)));
        let history = History::FIRST.and(BALLOT, Index::new(10));
        let history = history.filter(|_| is_recovered).unwrap_or_default();
        NodeTable::new(Revision::new(history, Index::new(index)), rows)
    }

    fn end_after_adopting(promised: Ballot, tables: &[&NodeTable]) -> Option<NodeEnd> {
        let mut kept = KeptNodes::default();
        for table in tables {
            kept.adopt((*table).clone());
            kept.end_if_forgotten(OWN, promised);
        }
        kept.end_of(OWN)
    }

    #[test]
    fn a_node_is_forgotten_once_the_cluster_continues_without_it() {
        let (joined, no_promise) = (table(false, 20, Some(OWN)), Ballot::default());
        let (kept, later) = (table(true, 5, None), table(true, 12, None));
        assert_eq!(end_after_adopting(no_promise, &[&joined, &kept]), None);
        let forgotten = Some(NodeEnd::Forgotten);
        assert_eq!(
            end_after_adopting(no_promise, &[&joined, &kept, &later]),
            forgotten
        );
        let merged = table(true, 12, Some(OWN));
        assert_eq!(
            end_after_adopting(no_promise, &[&joined, &kept, &merged]),
            None
        );
        // A node that took part in the recovery waits for its row to be merged back, unless its number is taken.
        assert_eq!(end_after_adopting(BALLOT, &[&joined, &later]), None);
        let taken = table(true, 13, Some(Incarnation::new([5; 16])));
        assert_eq!(end_after_adopting(BALLOT, &[&joined, &taken]), forgotten);
    }

    #[test]
    fn tables_from_before_its_join_do_not_end_a_new_node() {
        let replaced = table(true, 12, Some(Incarnation::new([5; 16])));
        let older = [&table(false, 20, None), &table(true, 11, None), &replaced];
        assert_eq!(end_after_adopting(Ballot::default(), &older), None);
    }
}
