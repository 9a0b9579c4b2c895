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
            // The escapes of `Debug` reveal a no-break space, or another character that the eye cannot find.
            let reason = match toml.lines().nth(line - 1) {
                Some(text) if !text.is_ascii() || text.contains('\0') => {
                    format!("{}: {text:?}", error.message())
                }
                Some(_) | None => error.message().to_owned(),
            };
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
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err(io::ErrorKind::InvalidData.into()),
    }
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
    fn the_error_shows_a_character_that_was_pasted_by_mistake() {
        for (toml, cause) in [
            ("a =\u{a0}1", r"\u{a0}"),
            ("\u{a0}\u{a0}a = 1", r"\u{a0}"),
            ("\u{a0} a = 1", r"\u{a0}"),
            ("a = \"b\u{201d}", "\u{201d}"),
            ("a = '#'\u{202f}", r"\u{202f}"),
            ("a\u{200b} = 1", r"\u{200b}"),
            ("a = \u{201c}b\u{201d}", "\u{201c}"),
        ] {
            let (_, problems) = read(toml);
            let names_cause =
                |it: &Problem| it.reason.as_ref().is_some_and(|it| it.contains(cause));
            assert!(
                !problems.is_empty() && problems.iter().all(names_cause),
                "{problems:?}"
            );
        }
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
