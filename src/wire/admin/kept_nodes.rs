//! What a node keeps about the nodes of its cluster, in the files `nodes.a` and `nodes.b`.
//!
//! The files exist once the nodes differ from those of the genesis. They are a copy: a node that has lost both gets the
//! table back from group 0 or from a peer.

use super::node_table::{NodeAddress, NodeEnd, NodeRow, NodeTable};
use margay_types::Incarnation;
use serde::{Deserialize, Serialize};

/// Most rows that are remembered from before a recovery. The oldest ones make room.
const FORMER_ROWS_MAX: usize = 256;

/// The content of the files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeptNodes {
    /// The newest table that the node has seen. It has no rows while the genesis and the places say everything.
    pub table: NodeTable,
    /// Rows that a recovery of group 0 has dropped. Nothing obeys them, but the recovery may merge them.
    pub former: Vec<NodeRow>,
    /// Addresses from an operator that the table does not have yet.
    pub addresses: Vec<NodeAddress>,
}

impl KeptNodes {
    /// Reads the body of a copy. `None` if it does not decode.
    #[must_use]
    pub fn decode(body: &[u8]) -> Option<Self> {
        postcard::from_bytes(body).ok()
    }

    /// Why a data directory is gone, if it is.
    #[must_use]
    pub fn end_of(&self, incarnation: Incarnation) -> Option<NodeEnd> {
        self.table.row_of(incarnation)?.end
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
