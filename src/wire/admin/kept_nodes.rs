//! What a node keeps about the nodes of its cluster, in the files `nodes.a` and `nodes.b`.
//!
//! The files exist once the nodes differ from those of the genesis. They are a copy: a node that has lost both gets the
//! table back from group 0 or from a peer.

use super::moves::MoveCounts;
use super::node_table::{NodeAddress, NodeEnd, NodeRow, NodeTable};
use margay_types::{Ballot, Incarnation};
use serde::{Deserialize, Serialize};

/// Most rows that are remembered from before a recovery. The oldest ones make room.
const FORMER_ROWS_MAX: usize = 256;

/// The content of the files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptNodes {
    /// The newest table that the node has seen. It has no rows while the genesis and the places say everything.
    pub table: NodeTable,
    /// Rows that a recovery of group 0 has dropped, and may merge. Only the end of the own one is obeyed.
    pub former: Vec<NodeRow>,
    /// Addresses from an operator that the table does not have yet.
    pub addresses: Vec<NodeAddress>,
    /// The moves that data directories have confirmed. They follow the other fields, if there are any.
    #[serde(skip)]
    pub moves: MoveCounts,
}

impl KeptNodes {
    /// Reads the body of a copy. `None` if it does not decode.
    #[must_use]
    pub fn decode(body: &[u8]) -> Option<Self> {
        let (kept, remainder): (Self, _) = postcard::take_from_bytes(body).ok()?;
        let moves = postcard::from_bytes(remainder).unwrap_or_default();
        Some(Self { moves, ..kept })
    }

    /// The body of a copy.
    ///
    /// # Panics
    /// Never: the fields are plain data.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let body = match self.moves.is_empty() {
            true => postcard::to_allocvec(self),
            false => postcard::to_allocvec(&(self, &self.moves)),
        };
        body.expect("plain data is encoded")
    }

    /// Why a data directory is gone, if it is.
    #[must_use]
    pub fn end_of(&self, incarnation: Incarnation) -> Option<NodeEnd> {
        let former = || self.former.iter().find(|it| it.incarnation == incarnation);
        self.table.row_of(incarnation).or_else(former)?.end
    }

    /// Writes down the end of the node that keeps these files, if a recovery has dropped its row and gone on without
    /// it. `promised` is the greatest ballot that the node has promised.
    ///
    /// A node that has just joined may get an older table, but has no row from an earlier history. And a recovery
    /// merges the rows of its survivors only after it has begun the new history, so these wait.
    pub fn end_if_forgotten(&mut self, own: Incarnation, promised: Ballot) {
        let table = &self.table;
        let row = self.former.iter_mut().find(|it| it.incarnation == own);
        let (Some(row), Some(last)) = (row, table.revision.history.recoveries().last()) else {
            return;
        };
        let has_gone_on = table.revision.index > last.kept && promised < last.ballot;
        let is_taken = (table.members()).any(|it| it.node == row.node && it.since > last.kept);
        if table.row_of(own).is_none() && (has_gone_on || is_taken) {
            row.end_as(NodeEnd::Forgotten);
        }
    }

    /// Has the cluster another member than this one? `None` if the table has no rows.
    #[must_use]
    pub fn has_peers(&self, own: Incarnation) -> Option<bool> {
        let has_peers = self.table.members().any(|row| row.incarnation != own);
        (!self.table.rows.is_empty()).then_some(has_peers)
    }

    /// Takes another table in the place of its own.
    pub fn adopt(&mut self, table: NodeTable) {
        let before = std::mem::replace(&mut self.table, table);
        let table = &self.table;
        if before.revision.history < table.revision.history {
            let is_newer = |row: &NodeRow| before.row_of(row.incarnation).is_none();
            self.former.retain(is_newer);
            self.former.extend(before.rows);
        }
        self.former.retain(|row| {
            table.row_of(row.incarnation).is_none_or(|now| {
                !now.is_gone() && (row.is_gone() || now.move_count < row.move_count)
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

    /// Node 1, and perhaps this data directory as node 4. The recovery has kept ten entries.
    fn table(is_recovered: bool, index: u64, fourth: Option<Incarnation>) -> NodeTable {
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
        rows.extend(fourth.map(|it| row(4, it)));
        let history = History::FIRST.and(BALLOT, Index::new(10));
        let history = history.filter(|_| is_recovered).unwrap_or_default();
        NodeTable::new(Revision::new(history, Index::new(index)), rows)
    }

    fn end_after(promised: Ballot, tables: &[&NodeTable]) -> Option<NodeEnd> {
        let mut kept = KeptNodes::default();
        for table in tables {
            kept.adopt((*table).clone());
            kept.end_if_forgotten(OWN, promised);
        }
        kept.end_of(OWN)
    }

    #[test]
    fn a_node_is_forgotten_once_the_recovery_has_gone_on_without_it() {
        let (joined, absent) = (table(false, 20, Some(OWN)), Ballot::default());
        let (kept, later) = (table(true, 5, None), table(true, 12, None));
        assert_eq!(end_after(absent, &[&joined, &kept]), None);
        let forgotten = Some(NodeEnd::Forgotten);
        assert_eq!(end_after(absent, &[&joined, &kept, &later]), forgotten);
        let merged = table(true, 12, Some(OWN));
        assert_eq!(end_after(absent, &[&joined, &kept, &merged]), None);
        // A survivor waits for the merge, unless its number is taken.
        assert_eq!(end_after(BALLOT, &[&joined, &later]), None);
        let taken = table(true, 13, Some(Incarnation::new([5; 16])));
        assert_eq!(end_after(BALLOT, &[&joined, &taken]), forgotten);
    }

    #[test]
    fn a_new_node_outlives_tables_from_before_its_join() {
        let replaced = table(true, 12, Some(Incarnation::new([5; 16])));
        let older = [&table(false, 20, None), &table(true, 11, None), &replaced];
        assert_eq!(end_after(Ballot::default(), &older), None);
    }
}
