//! Reads `ETCD_*` variables from an environment file, a shell script of assignments, or a systemd unit.
//!
//! The reader accepts:
//!
//! * empty lines, comments and section headers,
//! * assignments and exports of variables, including `set -a` and `set +a`,
//! * the directives of a systemd unit.
//!
//! It refuses any other line, because that line could change a setting of etcd. For the same reason, it refuses
//! command-line flags of etcd and references to other files.
//!
//! A later assignment overrides an earlier one, as in a shell and in systemd. There is one exception, because the
//! sections of an environment file may describe different etcd members: the file is refused if two sections give an
//! `ETCD_*` variable different values.

use super::pasting::pasting_mistake;
use std::collections::{BTreeMap, BTreeSet};

/// The contents of a file that was accepted.
#[derive(Debug, Default)]
pub(super) struct Settings {
    /// The value of each setting, by the name of etcd's equivalent flag: `data-dir` for `ETCD_DATA_DIR`.
    pub(super) flags: BTreeMap<String, String>,
    /// The names of the variables that etcd does not read.
    pub(super) ignored_variables: BTreeSet<String>,
}

/// The prefix of the variables that etcd reads.
pub(super) const PREFIX: &str = "ETCD_";

/// The words with which a shell exports the assignments that follow.
const EXPORTS: [&str; 3] = ["export", "declare -x", "typeset -x"];

/// Guesses whether the text assigns variables, as opposed to being YAML.
pub(super) fn has_assignment(text: &str) -> bool {
    text.lines().any(|line| {
        // Ignore an indented `Name=URL`, which may be one line of a multi-line YAML value such as `initial-cluster`.
        let is_indented = line.starts_with(char::is_whitespace);
        split_assignment(without_export(line.trim())).is_some_and(|(name, _)| {
            name.starts_with(PREFIX)
                || name == "Environment"
                || (!is_indented && name.starts_with(char::is_uppercase))
        })
    })
}

/// Returns the value of each `ETCD_*` variable, by the name of its flag, and the names of the other variables.
///
/// # Errors
/// Fails at the first line that is not understood. The message has the line number.
pub(super) fn read(text: &str) -> Result<Settings, String> {
    let mut reader = Reader {
        lines: text.lines(),
        line_number: 0,
        is_unit: text
            .lines()
            .any(|it| ["[Unit]", "[Service]", "[Install]"].contains(&it.trim())),
        // The output of `systemctl show` has `Environment=` without a `[Service]` header, so start inside that section.
        // But if a line begins with `ETCD_`, assume an environment file, where `Environment=` has no effect.
        is_in_service: !text
            .lines()
            .any(|it| without_export(it.trim()).starts_with(PREFIX)),
        earlier_sections: BTreeMap::new(),
        settings: Settings::default(),
    };
    while let Some(line) = reader.next_line() {
        let number = reader.line_number;
        let read = reader.read_statement(line.trim_ascii_start());
        read.map_err(|reason| format!("line {number}: {reason}"))?;
    }
    Ok(reader.settings)
}

/// The position in a file, and the variables that were found so far.
struct Reader<'a> {
    lines: std::str::Lines<'a>,
    /// The number of the last line that was taken from `lines`.
    line_number: usize,
    /// Whether the file is a systemd unit.
    is_unit: bool,
    /// Whether the reader is in `[Service]`, the only section in which systemd reads `Environment=`. Before the first
    /// section header, this is a guess that the function `read` makes.
    is_in_service: bool,
    /// A copy of `settings.flags`, taken at the most recent section header. Stays empty for a systemd unit.
    earlier_sections: BTreeMap<String, String>,
    settings: Settings,
}

impl<'a> Reader<'a> {
    /// Returns the next line that is not a comment. A comment ends with its line, even if it has a trailing backslash.
    fn next_line(&mut self) -> Option<&'a str> {
        let line_number = &mut self.line_number;
        self.lines.find(|line| {
            *line_number += 1;
            !line.trim_start().starts_with(['#', ';'])
        })
    }

    /// Reads the statement that begins with `first_line`, and consumes the lines that continue it.
    fn read_statement(&mut self, first_line: &str) -> Result<(), String> {
        let mut line = first_line.to_owned();
        // A trailing backslash continues the line, unless it is part of a comment. `shlex` tells the two cases apart,
        // because it fails on an unfinished escape but skips comments.
        while line.ends_with('\\') && shlex::split(&line).is_none() {
            line.pop();
            line.extend(self.is_unit.then_some(' '));
            line += self.next_line().unwrap_or_default();
        }
        let statement = without_export(&line);
        let is_header = line.starts_with('[') && line.trim_end().ends_with(']');
        if is_header {
            self.is_in_service = line.trim_end() == "[Service]";
            if !self.is_unit {
                self.earlier_sections = self.settings.flags.clone();
            }
        }
        let exports_only = statement != line && statement.split_whitespace().all(is_variable_name);
        if line.trim().is_empty()
            || is_header
            || exports_only
            || ["set -a", "set +a"].contains(&line.trim_end())
        {
            return Ok(());
        }
        match split_assignment(statement) {
            Some(("EnvironmentFile", path)) if !path.trim().is_empty() => Err(format!(
                "the unit takes variables from {}, so name that file, or a copy that has the unit's variables too",
                path.trim().trim_start_matches('-')
            )),
            Some(("ExecStart", command)) if !is_plain_etcd(command) => {
                Err("ExecStart has flags or another program than etcd; neither is read".to_owned())
            }
            Some((name @ ("PassEnvironment" | "UnsetEnvironment"), _)) => {
                Err(format!("{name} is not read"))
            }
            Some(("Environment", _)) if !self.is_in_service => Err(
                "systemd ignores Environment= outside [Service]: move the line there, or remove it"
                    .to_owned(),
            ),
            Some((name, value)) if self.is_unit && name != "Environment" => {
                // Detect misplaced or misspelled attempts to set a variable. A name with an underscore is one, because
                // no systemd directive has an underscore.
                let sets_variable = name.contains('_')
                    || name.to_lowercase().starts_with("environment") && name != "EnvironmentFile"
                    || value
                        .trim_start_matches([' ', '"', '\''])
                        .starts_with(PREFIX);
                match sets_variable {
                    true => Err(format!(
                        "systemd takes no variable from {name}=: use Environment= under [Service], or remove the line"
                    )),
                    false => Ok(()),
                }
            }
            parsed => match (pasting_mistake(&line), parsed) {
                (Some(mistake), _) => Err(mistake),
                (None, Some(("Environment", list))) => self.read_environment(list),
                (None, Some((name, value))) => self.read_assignments(format!("{name}={value}")),
                (None, None) => Err(format!(
                    "`{}` is not of the form NAME=VALUE",
                    line.trim_end()
                )),
            },
        }
    }

    /// Reads the assignments of one `Environment=` line. As in systemd, an empty list discards all earlier assignments.
    fn read_environment(&mut self, list: &str) -> Result<(), String> {
        let words = shlex::split(list).ok_or("a quote is not closed")?;
        if words.is_empty() {
            self.settings = Settings::default();
        }
        words.iter().try_for_each(|word| {
            let parsed = split_assignment(word);
            let (name, value) =
                parsed.ok_or_else(|| format!("`{word}` is not of the form NAME=VALUE"))?;
            self.set(name, value)
        })
    }

    /// Reads one or more assignments. A value in quotes may continue on the following lines.
    fn read_assignments(&mut self, mut text: String) -> Result<(), String> {
        let words = loop {
            if let Some(words) = shlex::split(&text) {
                break words;
            }
            // A quoted value must not continue into a line that begins with `ETCD_`. Otherwise, two unclosed quotes
            // would pair up and hide all variables between them.
            let may_continue_value = |line: &&str| !without_export(line.trim()).starts_with(PREFIX);
            let line = self.next_line().filter(may_continue_value);
            text = format!("{text}\n{}", line.ok_or("a quote is not closed")?);
        };
        let mut variables: Vec<(&str, String)> = Vec::new();
        for word in &words {
            match (split_assignment(word), variables.last_mut()) {
                (Some((name, value)), None) => variables.push((name, value.to_owned())),
                (Some((name, value)), Some(_)) if name.starts_with(PREFIX) => {
                    variables.push((name, value.to_owned()));
                }
                // systemd allows unquoted spaces in a value, as in `NAME= a` or `NAME=a, b`. So this word continues the
                // previous value.
                (_, Some((_, value))) if value.is_empty() || value.ends_with(',') => *value += word,
                (Some((name, value)), Some(_)) => variables.push((name, value.to_owned())),
                (None, _) => {
                    return Err(format!(
                        "`{word}` follows a value without quotes: put the whole value in quotes, or remove that word"
                    ));
                }
            }
        }
        variables
            .iter()
            .try_for_each(|(name, value)| self.set(name, value))
    }

    /// Records the value of an `ETCD_*` variable. For any other variable, records only the name.
    ///
    /// Fails if the value contains command-line flags, as Debian's `DAEMON_ARGS` can, or if it contradicts an earlier
    /// section.
    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let is_flag = |word: &str| {
            word.starts_with('-')
                && word
                    .trim_start_matches('-')
                    .starts_with(char::is_alphabetic)
        };
        if value.split_whitespace().any(is_flag) {
            return Err(format!("{name} has flags, which are not read"));
        }
        let Some(flag) = name
            .strip_prefix(PREFIX)
            .filter(|it| !it.contains(char::is_lowercase))
        else {
            self.settings.ignored_variables.insert(name.to_owned());
            return Ok(());
        };
        let (flag, value) = (flag.to_lowercase().replace('_', "-"), value.trim());
        if self
            .earlier_sections
            .get(&flag)
            .is_some_and(|it| it != value)
        {
            return Err(format!(
                "{name} has another value in an earlier section: keep only the section of the member on this host"
            ));
        }
        self.settings.flags.insert(flag, value.to_owned());
        Ok(())
    }
}

/// Returns whether the `ExecStart=` command runs etcd directly, and has no arguments other than `$VARIABLE` references.
/// Also returns true for an empty command, which resets `ExecStart=`.
fn is_plain_etcd(command: &str) -> bool {
    let mut words = command.split_whitespace();
    let is_etcd = |program: &str| program.rsplit('/').next() == Some("etcd");
    words.next().is_none_or(is_etcd) && words.all(|it| it.starts_with('$'))
}

fn without_export(line: &str) -> &str {
    let rest = |export: &&str| line.strip_prefix(*export)?.strip_prefix([' ', '\t']);
    EXPORTS.iter().find_map(rest).map_or(line, str::trim_start)
}

/// Splits `NAME=VALUE`, and allows spaces after the name.
fn split_assignment(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    is_variable_name(name.trim_end()).then_some((name.trim_end(), value))
}

fn is_variable_name(word: &str) -> bool {
    !word.is_empty()
        && word
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_')
}
