//! Shows a node's copy of the table of nodes.

use super::data_directory::FoundManifest;
use super::manifest_view::CopiesView;
use crate::terminal::table;
use margay_wire::admin::{KeptNodes, NodeRow};
use serde::Serialize;

/// The files and their rows, for programs.
#[derive(Serialize)]
pub(super) struct TableView {
    files: CopiesView,
    rows: Vec<RowView>,
}

/// A row, with the address that the node dials.
#[derive(Serialize)]
struct RowView {
    node: u16,
    incarnation: String,
    address: String,
    zone: String,
    life: String,
    /// Why it is gone, if it is.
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
