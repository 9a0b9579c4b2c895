//! Reads a TOML file into a flat list of entries. The file is a node's configuration file or a tuning profile. Each
//! entry has a dotted key, a value as text, and a line number.
//!
//! Reading continues after a syntax error, so that all problems can be reported at once.

use super::problem::{Problem, Subject};
use super::source::Source;
use margay_engine::codes::Code;
use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The typographic quotes that word processors substitute for straight quotes.
const CURLY_QUOTES: [char; 5] = ['\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{201e}'];

/// One key of a TOML file, with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The key, prefixed by the names of its enclosing tables and joined with dots, as in `log.spares`.
    pub(super) key: String,
    /// The value as it would be written in `--set KEY=VALUE`.
    pub(super) text: String,
    /// The line number, counted from 1.
    pub(super) line: usize,
}

/// Returns all entries of a file, in the order of their keys. `name` is the file's name, and `toml` is its content.
///
/// A line that is not valid TOML is skipped, and reported in `problems`. The same happens to a value that is an array,
/// a float or a non-decimal integer. `source_at` converts a line number to the `Source` for such a report.
pub(super) fn entries(
    name: &str,
    toml: &str,
    source_at: &dyn Fn(usize) -> Source,
    problems: &mut Vec<Problem>,
) -> Vec<Entry> {
    let mut reader = Reader {
        name,
        toml,
        source_at,
        entries: Vec::new(),
        problems,
    };
    let (table, errors) = DeTable::parse_recoverable(toml);
    let mut error_lines = Vec::new();
    for error in errors {
        let line = line(toml, error.span().map_or(0, |span| span.start));
        // The parser may report several errors for one mistake.
        if error_lines.last() != Some(&line) {
            let text = toml.lines().nth(line - 1).unwrap_or_default();
            let reason = pasting_mistake(text).unwrap_or_else(|| error.message().to_owned());
            reader.report_malformed(line, reason);
            error_lines.push(line);
        }
    }
    reader.table("", table.get_ref());
    // Drop the entries of lines with syntax errors, because the parser has only guessed their values.
    let mut entries = reader.entries;
    entries.retain(|entry| !error_lines.contains(&entry.line));
    entries
}

/// The limit for a configuration file or a profile. A wrong path may lead to a disk image or to `/dev/zero`.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads the text of a configuration file or a profile.
pub(super) fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)? as u64
        > FILE_BYTES_MAX
    {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    String::from_utf8(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Returns the problem for a file that could not be read.
pub(super) fn unreadable_file(name: &str, error: &io::Error) -> Problem {
    let problem = Problem::new(Code::FileUnreadable, Subject::File(name.to_owned()));
    if error.kind() == io::ErrorKind::InvalidData {
        return problem
            .reason("it is not text in UTF-8")
            .remedy("save it as UTF-8");
    }
    problem.reason(error)
}

/// Returns an explanation if `line` looks as if it was damaged by copying it from a web page, a chat or a word
/// processor. Such a line often seems correct to the eye, so a parser's own error message does not help.
///
/// Detects Markdown code fences, curly quotes, and special or invisible spaces. A `#` comment is not checked. Quoted
/// text is checked only for curly quotes.
#[must_use]
pub fn pasting_mistake(line: &str) -> Option<String> {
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

/// Flattens the tables of one TOML file into entries.
struct Reader<'a> {
    name: &'a str,
    toml: &'a str,
    source_at: &'a dyn Fn(usize) -> Source,
    entries: Vec<Entry>,
    problems: &'a mut Vec<Problem>,
}

impl Reader<'_> {
    /// Adds the entries of `table`, and puts `prefix` before their keys.
    fn table(&mut self, prefix: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            self.value(prefix, key, value);
        }
    }

    /// Adds the entry for one key, or the entries of a nested table. Reports a problem if the value's type is not
    /// supported.
    fn value(&mut self, prefix: &str, key: &Spanned<Cow<'_, str>>, value: &Spanned<DeValue<'_>>) {
        let line = line(self.toml, key.span().start);
        let key = format!("{prefix}{}", key.get_ref());
        let text = match value.get_ref() {
            DeValue::Table(table) => return self.table(&format!("{key}."), table),
            DeValue::String(text) => text.to_string(),
            DeValue::Integer(number) if number.radix() == 10 => number.to_string(),
            DeValue::Boolean(flag) => flag.to_string(),
            DeValue::Datetime(time) => time.to_string(),
            other @ (DeValue::Integer(_) | DeValue::Float(_) | DeValue::Array(_)) => {
                let hint = if other.is_array() {
                    r#": write a list as one string, "a,b""#
                } else {
                    ""
                };
                let reason = format!(
                    "`{key}` cannot be a value of type {}{hint}",
                    other.type_str()
                );
                return self.report_malformed(line, reason);
            }
        };
        self.entries.push(Entry { key, text, line });
    }

    /// Reports that the file is malformed at `line`.
    fn report_malformed(&mut self, line: usize, reason: String) {
        let subject = Subject::File(self.name.to_owned());
        let problem = Problem::new(Code::FileMalformed, subject)
            .source((self.source_at)(line))
            .reason(reason);
        self.problems.push(problem);
    }
}

/// Returns the number of the line that contains the byte offset `at`, counted from 1.
fn line(toml: &str, at: usize) -> usize {
    toml.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(toml: &str) -> (Vec<Entry>, Vec<Problem>) {
        let source_at = |line| Source::File {
            path: "m.toml".to_owned(),
            line,
        };
        let mut problems = Vec::new();
        let entries = entries("m.toml", toml, &source_at, &mut problems);
        (entries, problems)
    }

    #[test]
    fn nested_keys_become_dotted_keys_with_line_numbers() {
        let toml = "listen = \"0.0.0.0:1\"\n\n[log]\nspares = 3\nsegment_bytes = \"8MiB\"\n";
        let (entries, problems) = read(toml);
        let found: Vec<(&str, &str, usize)> = entries
            .iter()
            .map(|entry| (entry.key.as_str(), entry.text.as_str(), entry.line))
            .collect();
        assert_eq!(
            found,
            [
                ("listen", "0.0.0.0:1", 1),
                ("log.segment_bytes", "8MiB", 5),
                ("log.spares", "3", 4),
            ]
        );
        assert_eq!(problems, []);
    }

    #[test]
    fn bad_syntax_and_unsupported_types_are_refused_with_their_line() {
        for toml in [
            "a = 1\nb = ",
            "a = 1\nb = [1]",
            "a = 1\nb = 1.5",
            "a = 1\na = 2",
        ] {
            let (_, problems) = read(toml);
            let [problem] = &problems[..] else {
                panic!("one thing is wrong with {toml:?}: {problems:?}");
            };
            assert_eq!(problem.code, Code::FileMalformed);
            let source_at = problem.source.as_ref().and_then(Source::line);
            assert_eq!(source_at, Some(("m.toml", 2)));
        }
    }

    #[test]
    fn the_error_names_the_pasting_mistake() {
        for (toml, cause) in [
            ("a =\u{a0}1", "no-break space (U+00A0) in column 4"),
            ("\u{a0}\u{a0}a = 1", "no-break space"),
            ("a = '#'\u{202f}", "no-break space"),
            ("a\u{200b} = 1", "invisible character (U+200B)"),
            ("```toml\na = 1\n```", "Markdown code fence"),
            ("a = \u{201c}b\u{201d}", "curly quotes"),
        ] {
            let (_, problems) = read(toml);
            let names_cause =
                |it: &Problem| it.reason.as_ref().is_some_and(|it| it.contains(cause));
            assert!(
                !problems.is_empty() && problems.iter().all(names_cause),
                "{problems:?}"
            );
        }
        assert_eq!(pasting_mistake("a = 'b\u{a0}c' d #\u{a0}\u{201c}"), None);
    }

    #[test]
    fn all_broken_lines_are_reported_and_the_good_ones_are_read() {
        let (entries, problems) = read("a = \nb = 2\nc = [1]\nd = 4\ne 5\n");
        let lines = problems.iter().map(|problem| {
            let source_at = problem.source.as_ref().and_then(Source::line);
            source_at.expect("it stands in the file").1
        });
        let mut lines: Vec<usize> = lines.collect();
        lines.sort_unstable();
        assert_eq!(lines, [1, 3, 5], "{problems:?}");
        let keys: Vec<&str> = entries.iter().map(|entry| entry.key.as_str()).collect();
        assert_eq!(keys, ["b", "d"]);
    }
}
