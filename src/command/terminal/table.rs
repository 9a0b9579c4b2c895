//! Formats human-readable tables and paragraphs. Tables adapt to the width of the terminal, and paragraphs have a fixed
//! width. Programs read the JSON output instead.

use comfy_table::{ContentArrangement, Table, presets};
use rustix::termios::tcgetwinsize;
use std::io::stdout;

/// The headers of the columns that may be dropped if the terminal is too narrow. The first in this list is dropped
/// first.
const DROPPABLE: [&str; 15] = [
    "HOPPED",
    "UP",
    "SESSIONS",
    "VERSION",
    "TERM",
    "COMMIT",
    "CHECKPOINT",
    "DURABLE",
    "MATCH",
    "ROLE",
    "MACHINE",
    "SPACE",
    "REPLICAS",
    "SHARDS",
    "VOTERS",
];

/// Formats a table with a header, fitted to the terminal.
pub(crate) fn table(header: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    fit_to_width(header, rows.collect(), terminal_width())
}

/// Formats a table with a header. While the table is wider than `width`, drops the next `DROPPABLE` column that it
/// has. With a `width` of `None`, all columns stay.
fn fit_to_width(header: &[&str], mut rows: Vec<Vec<String>>, width: Option<usize>) -> String {
    let mut header = header.to_vec();
    let mut droppable = DROPPABLE.iter();
    loop {
        let mut table = Table::new();
        table.set_header(&header);
        let text = render(table, rows.iter().cloned());
        let widest = text.lines().map(|line| line.chars().count()).max();
        if width.is_none_or(|width| widest.unwrap_or_default() <= width) {
            return text;
        }
        let Some(column) = droppable.find_map(|name| header.iter().position(|it| it == name))
        else {
            return text;
        };
        header.remove(column);
        for row in &mut rows {
            row.remove(column);
        }
    }
}

/// Formats rows in columns, without a header. On a terminal, long cells are wrapped.
pub(crate) fn columns(rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    if let Some(width) = terminal_width().and_then(|width| u16::try_from(width).ok()) {
        table
            .set_content_arrangement(ContentArrangement::Dynamic)
            .set_width(width);
    }
    render(table, rows)
}

/// Returns the width of the terminal, or `None` if standard output is not a terminal of known width.
fn terminal_width() -> Option<usize> {
    let size = tcgetwinsize(stdout()).ok()?;
    (size.ws_col > 0).then_some(usize::from(size.ws_col))
}

/// Adds `rows` to `table`, and renders it without borders.
fn render(mut table: Table, rows: impl Iterator<Item = Vec<String>>) -> String {
    table.load_style(presets::NOTHING).add_rows(rows);
    // The library pads each cell. Remove the padding at both ends of each line.
    let lines: Vec<String> = table
        .lines()
        .map(|line| {
            line.strip_prefix(' ')
                .unwrap_or(&line)
                .trim_end()
                .to_owned()
        })
        .collect();
    lines.join("\n")
}

/// The width, in characters, to which paragraphs are wrapped. It fits a standard terminal.
const PARAGRAPH_WIDTH: u16 = 80;

/// Formats pairs of a name and a text in two columns, wrapped to `PARAGRAPH_WIDTH`.
pub(crate) fn paragraphs(texts: &[(&str, &str)]) -> String {
    let mut table = Table::new();
    table
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_width(PARAGRAPH_WIDTH);
    let rows = texts.iter().map(|(name, text)| [*name, *text]);
    render(table, rows.map(|row| row.map(str::to_owned).to_vec()))
}

#[cfg(test)]
mod tests {
    use super::{fit_to_width, table};

    #[test]
    fn columns_align_with_their_header_without_indentation() {
        let rows = [["a", "1"], ["long", "2"]].map(|row| row.map(str::to_owned).to_vec());
        let text = table(&["NAME", "N"], rows.into_iter());
        assert_eq!(text, "NAME  N\na     1\nlong  2");
    }

    /// The terminal is 60 characters wide, as on a phone.
    #[test]
    fn a_narrow_terminal_drops_the_least_important_columns() {
        let header = [
            "NODE", "ADDRESS", "STATE", "LAG", "SESSIONS", "HOPPED", "VERSION",
        ];
        let row = [
            "1",
            "node-17.example.net:7400",
            "ok",
            "0",
            "12401",
            "0 %",
            "0.4.1 (4be1c02)",
        ];
        let rows = || vec![row.map(str::to_owned).to_vec()];
        let wide = fit_to_width(&header, rows(), None);
        assert!(wide.contains("HOPPED"));
        let narrow = fit_to_width(&header, rows(), Some(60));
        let shown_headers = narrow.lines().next().expect("a header");
        let shown_headers: Vec<&str> = shown_headers.split_whitespace().collect();
        assert_eq!(
            shown_headers,
            ["NODE", "ADDRESS", "STATE", "LAG", "VERSION"]
        );
        assert!(narrow.lines().all(|line| line.len() <= 60), "{narrow}");
    }
}
