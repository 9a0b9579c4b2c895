//! Writes the *profile* that `loadgen tune` recommends. A profile is a TOML file with settings for the server.
//!
//! The user copies the profile to other nodes, perhaps over the profile from which the search has started. So it must
//! not refer to any file. It extends only built-in profiles, and contains whatever the starting files had.

use crate::failure::{Exit, Failure};
use crate::servers::processes::read_configuration;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::Path;
use toml::{Table, Value};

/// The profile from which the search has started, without references to files.
#[derive(Debug)]
pub(super) struct StartingProfile {
    table: Table,
}

/// A setting of the new profile.
pub(super) struct ProfileLine {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) comment: String,
}

impl StartingProfile {
    /// Reads the profiles in `names`, the value of `--profile`. If any of them is a file, the server program resolves
    /// them all.
    pub(super) fn read(names: Option<&str>, server: Option<&Path>) -> Result<Self, Failure> {
        let names = names.unwrap_or("base");
        if !names
            .split(',')
            .chain([names])
            .any(|it| Path::new(it.trim()).is_file())
        {
            return Ok(Self {
                table: Table::from_iter([("extends".to_owned(), names.into())]),
            });
        }
        let text = read_configuration(
            server,
            "read --profile",
            &["profile", names, "--flat"].map(OsStr::new),
        )?;
        let unreadable =
            |error| Failure::new(Exit::Usage, "cannot read --profile").with("reason", error);
        Ok(Self {
            table: text.parse().map_err(unreadable)?,
        })
    }

    /// Returns this profile as TOML, with `added` on top of its settings. Of several lines with one key, the last
    /// counts.
    pub(super) fn text_with(&self, added: impl Iterator<Item = ProfileLine>) -> String {
        let (mut others, mut settings) = (self.table.clone(), BTreeMap::new());
        let extends = others.remove("extends").unwrap_or_else(|| "base".into());
        if let Some(Value::Table(node)) = others.remove("node") {
            let inherited = dotted(&node).into_iter();
            settings
                .extend(inherited.map(|(key, value)| (key, format!("{value}  # from --profile"))));
        }
        for ProfileLine {
            key,
            value,
            comment,
        } in added
        {
            let value = value
                .parse()
                .map_or_else(|_| value.as_str().into(), Value::Integer);
            settings.insert(key, format!("{value}  # {comment}"));
        }
        let mut lines = vec![format!("extends = {extends}\n\n[node]")];
        lines.extend(
            settings
                .iter()
                .map(|(key, value)| format!("{key} = {value}")),
        );
        for (name, section) in others
            .iter()
            .filter_map(|(name, it)| Some((name, it.as_table()?)))
        {
            lines.push(format!("\n[{name}]"));
            lines.extend(
                dotted(section)
                    .iter()
                    .map(|(key, value)| format!("{key} = {value}")),
            );
        }
        lines.join("\n")
    }
}

/// Returns all values in `table` and in its nested tables, each with its dotted key.
fn dotted(table: &Table) -> Vec<(String, Value)> {
    let mut entries = Vec::new();
    for (key, value) in table {
        match value.as_table() {
            Some(inner) => entries.extend(
                dotted(inner)
                    .into_iter()
                    .map(|(rest, it)| (format!("{key}.{rest}"), it)),
            ),
            None => entries.push((key.clone(), value.clone())),
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_profile_has_the_starting_settings_and_expectations() {
        let start = "extends = 'base'\n[node.log]\nspares = 4\nsegment_bytes = '8MiB'\n\
            [expects.memory]\nat_least = '1GiB'";
        let line = |value: &str| ProfileLine {
            key: "log.spares".into(),
            value: value.into(),
            comment: "why".into(),
        };
        let text = StartingProfile {
            table: start.parse().unwrap(),
        }
        .text_with(["5", "6"].map(line).into_iter());
        assert_eq!(
            text.parse::<Table>(),
            start.replace("= 4", "= 6").parse(),
            "{text}"
        );
    }
}
