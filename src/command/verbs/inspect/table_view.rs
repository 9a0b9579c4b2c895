//! Formats the *node table* (the list of the cluster's nodes) that the inspected node has stored in its data directory.

use super::data_directory::FoundManifest;
use super::manifest_view::CopiesView;
use crate::terminal::table;
use margay_wire::admin::{KeptNodes, NodeRow};
use serde::Serialize;

/// The node table, for the JSON and text output.
#[derive(Serialize)]
pub(super) struct TableView {
    /// The state of the two files that each hold a copy of the table.
    files: CopiesView,
    rows: Vec<RowView>,
}

/// One node in the table.
#[derive(Serialize)]
struct RowView {
    node: u16,
    /// The random id of the node's data directory.
    incarnation: String,
    /// The address at which the inspected node would connect to this node.
    address: String,
    zone: String,
    /// The node's membership state, such as `active` or `leaving`.
    life: String,
    /// The reason why this node is no longer part of the cluster. Null if it still is.
    end: Option<String>,
}

impl TableView {
    /// Builds the view. Addresses that an operator has given to the inspected node override those in the table. If the
    /// stored table is unusable, the view has no rows.
    pub(super) fn of(manifest: &FoundManifest<KeptNodes>) -> Self {
        let mut stored = manifest.content.clone().unwrap_or_default();
        for address in &stored.addresses {
            address.apply_to(&mut stored.table.rows);
        }
        let view = |row: NodeRow| RowView {
            node: row.node.number(),
            incarnation: row.incarnation.to_string(),
            life: row.state.to_string(),
            end: row.end.map(|end| end.to_string()),
            address: row.address,
            zone: row.zone,
        };
        Self {
            files: CopiesView::of(manifest),
            rows: stored.table.rows.into_iter().map(view).collect(),
        }
    }

    pub(super) fn text(&self) -> String {
        let rows = self.rows.iter().map(|row| {
            let end = row.end.as_ref().map(|end| format!(": {end}"));
            vec![
                row.node.to_string(),
                row.address.clone(),
                row.incarnation.clone(),
                row.life.clone() + &end.unwrap_or_default(),
            ]
        });
        let rows = table(&["NODE", "ADDRESS", "INCARNATION", "LIFE"], rows);
        format!("table of nodes\n{}\n{rows}", self.files.table())
    }
}
