//! Embeds text in a Markdown page.
//!
//! The names of directories and the strings in a saved report can contain anything, and a report may come from another
//! person. Unescaped, they could add HTML, links or images to the page, or break its tables.

/// Returns `plain` as inline text, which may also be a table cell.
pub(crate) fn text(plain: &str) -> String {
    let mut escaped = String::new();
    for character in one_line(plain).chars() {
        match character {
            '<' => escaped += "&lt;",
            '&' => escaped += "&amp;",
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '#' | '~' | '$' => {
                escaped.extend(['\\', character])
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

/// Returns `plain` as a code span.
pub(crate) fn code(plain: &str) -> String {
    let (plain, fence) = (one_line(plain), fence(plain, 1));
    let padding = if fence.len() > 1 { " " } else { "" };
    format!("{fence}{padding}{plain}{padding}{fence}")
}

/// Returns `plain` as a fenced code block.
pub(crate) fn block(language: &str, plain: &str) -> String {
    let (lines, fence) = (
        Vec::from_iter(plain.split('\n').map(one_line)),
        fence(plain, 3),
    );
    format!("{fence}{language}\n{}\n{fence}", lines.join("\n"))
}

/// Returns at least `count_min` backticks, and more than `plain` has in a row.
fn fence(plain: &str, count_min: usize) -> String {
    let longest = plain.split(|it| it != '`').map(str::len).max();
    "`".repeat(count_min.max(longest.unwrap_or_default() + 1))
}

/// Replaces control characters, which include line breaks, with escapes. The charts of a page need this too, because
/// XML cannot hold most of them.
pub(crate) fn one_line(plain: &str) -> String {
    let escape = |it: char| match it.is_control() {
        true => it.escape_default().to_string(),
        false => it.to_string(),
    };
    plain.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_can_end_its_span_its_block_or_its_cell() {
        assert_eq!(text("<b>[a](b)|\n# &"), r"&lt;b>\[a\](b)\|\\n\# &amp;");
        assert_eq!(code("a=1"), "`a=1`");
        assert_eq!(code("`<b>\n"), r"`` `<b>\n ``");
        assert_eq!(block("sh", "a\n```\n<b>"), "````sh\na\n```\n<b>\n````");
    }
}
