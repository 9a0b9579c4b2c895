//! Formats a node's local copy of the cluster's table of nodes.

use super::data_directory::FoundManifest;
use super::manifest_view::CopiesView;
use crate::terminal::table;
use margay_wire::admin::{KeptNodes, NodeRow};
use serde::Serialize;

/// The state of the table's two files and the table's rows, for the JSON and text output.
#[derive(Serialize)]
pub(super) struct TableView {
    files: CopiesView,
    rows: Vec<RowView>,
}

/// One node in the table, with the address at which the inspected node would connect to it.
#[derive(Serialize)]
struct RowView {
    node: u16,
    /// The random id of the node's data directory.
    incarnation: String,
    address: String,
    zone: String,
    /// The node's membership state, such as `active` or `leaving`.
    life: String,
    /// The reason why this node is no longer part of the cluster. Null if it still is.
    end: Option<String>,
}

impl TableView {
    pub(super) fn of(found: &FoundManifest<KeptNodes>) -> Self {
        let mut kept = found.content.clone().unwrap_or_default();
        for address in &kept.addresses {
            address.apply_to(&mut kept.table.rows);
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
            files: CopiesView::of(found),
            rows: kept.table.rows.into_iter().map(view).collect(),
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
