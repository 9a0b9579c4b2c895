//! Formats tables whose rows are all known before the first is printed.

use comfy_table::{Table, presets};

/// Returns a table without borders, in which each column is as wide as its widest cell.
pub(crate) fn aligned<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(header);
    table.add_rows(rows).trim_fmt()
}
