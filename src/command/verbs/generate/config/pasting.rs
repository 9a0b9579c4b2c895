//! Finds the damage that copying from a web page does to a line of etcd's settings.
//!
//! YAML and shell variables accept such a line, but with another meaning. For example, a key that is indented with a
//! no-break space silently leaves its section.

/// The typographic quotes that word processors substitute for straight quotes.
const CURLY_QUOTES: [char; 5] = ['\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{201e}'];

/// Returns an explanation if `line` looks as if it was damaged by copying it from a web page, a chat or a word
/// processor. Such a line often seems correct to the eye.
///
/// Detects Markdown code fences, curly quotes, and special or invisible spaces. A `#` comment is not checked. Quoted
/// text is checked only for curly quotes.
pub(super) fn pasting_mistake(line: &str) -> Option<String> {
    if ["```", "~~~"].iter().any(|it| line.trim().starts_with(it)) {
        return Some("the line is a Markdown code fence: remove it".to_owned());
    }
    let mut open_quote = None;
    for (column, character) in (1..).zip(line.trim_start_matches('\u{feff}').chars()) {
        let name = match character {
            '#' if open_quote.is_none() => break,
            '"' | '\'' if open_quote.is_none_or(|it| it == character) => {
                open_quote = open_quote.xor(Some(character));
                continue;
            }
            // Checked inside quoted text too, because a word processor may have changed only the closing quote.
            _ if CURLY_QUOTES.contains(&character) => {
                return Some("the line has curly quotes: write straight ones".to_owned());
            }
            _ if open_quote.is_some() || character.is_ascii() => continue,
            '\u{a0}' | '\u{2007}' | '\u{202f}' => "a no-break space",
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => {
                "an invisible character"
            }
            _ if character.is_whitespace() => "a special space",
            _ => continue,
        };
        let code = u32::from(character);
        return Some(format!(
            "the line has {name} (U+{code:04X}) in column {column}: remove it, or type an ordinary space"
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mistake_is_named_unless_it_is_quoted_or_in_a_comment() {
        for (line, cause) in [
            ("a:\u{a0}1", "no-break space (U+00A0) in column 3"),
            ("a='#'\u{202f}", "no-break space"),
            ("a\u{200b}=1", "invisible character (U+200B)"),
            ("```yaml", "Markdown code fence"),
            ("a=\u{201c}b\u{201d}", "curly quotes"),
        ] {
            assert!(
                pasting_mistake(line).is_some_and(|it| it.contains(cause)),
                "{line}"
            );
        }
        assert_eq!(pasting_mistake("a = 'b\u{a0}c' d #\u{a0}\u{201c}"), None);
    }
}
