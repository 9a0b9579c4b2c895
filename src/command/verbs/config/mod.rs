//! `margay config`: shows and changes settings. There are two kinds:
//!
//! * Each node has its own settings. `reference` lists their definitions, and `show` prints their values on this host.
//!   `profile` prints the presets for them.
//! * Cluster-wide settings are stored in the cluster. `get`, `set` and `unset` contact the cluster to read and change
//!   them.

mod cluster;
mod profile;

use crate::local::settings::SettingOptions;
use crate::terminal::{Console, Globals, Outcome, table};
use clap::{Args, Subcommand};
use margay_engine::codes::{Exit, Failure};
use margay_node::config::{self, Layers, Problems, Restart, SETTINGS, Setting, Source};
use serde::Serialize;

/// Show the settings of a node, or change those of the cluster
#[derive(Args, Debug)]
pub(crate) struct Config {
    #[command(subcommand)]
    verb: ConfigVerb,
}

/// The subcommands of `margay config`.
#[derive(Debug, Subcommand)]
enum ConfigVerb {
    /// List all settings with their defaults, units and ranges
    Reference,
    Show(Show),
    Profile(profile::PrintProfile),
    Get(cluster::Get),
    Set(cluster::Set),
    Unset(cluster::Unset),
}

/// Show the values that `margay run` would use, given the same options
#[derive(Args, Debug)]
struct Show {
    /// Show where each value comes from
    #[arg(long)]
    sources: bool,

    #[command(flatten)]
    settings: SettingOptions,
}

/// The JSON output of `margay config reference`.
#[derive(Serialize)]
struct Reference {
    settings: Vec<ReferenceRow>,
}

/// The definition of a setting. `least` and `greatest` are null if it has no range. `default` is null if the user must
/// supply a value.
#[derive(Serialize)]
struct ReferenceRow {
    key: &'static str,
    /// The name of the environment variable for this setting.
    variable: String,
    default: Option<&'static str>,
    unit: &'static str,
    least: Option<u64>,
    greatest: Option<u64>,
    restart_needed: bool,
    /// A description of the setting's effect.
    consequence: &'static str,
}

/// The JSON output of `margay config show`.
#[derive(Serialize)]
struct Values {
    settings: Vec<Value>,
    /// Null if no profile is named.
    profile: Option<NamedProfile>,
}

/// The profile in use.
#[derive(Serialize)]
struct NamedProfile {
    name: String,
    /// The flag or the environment variable that names the profile.
    source: String,
}

/// A setting and its value. If `value` is null, the user must supply one when starting the node.
#[derive(Serialize)]
struct Value {
    key: &'static str,
    value: Option<String>,
    /// Where the value was set, as in the column `SOURCE` of the text output; null if there is no value.
    source: Option<String>,
    file: Option<String>,
    line: Option<usize>,
    unit: &'static str,
    least: Option<u64>,
    greatest: Option<u64>,
    restart_needed: bool,
}

impl Config {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.verb {
            ConfigVerb::Reference => {
                let reference = Reference {
                    settings: SETTINGS.into_iter().map(row).collect(),
                };
                console.result(&reference, text);
            }
            ConfigVerb::Show(show) => show.execute(console, globals)?,
            ConfigVerb::Profile(profile) => profile.execute(console)?,
            ConfigVerb::Get(get) => get.execute(console, globals)?,
            ConfigVerb::Set(set) => set.execute(console, globals)?,
            ConfigVerb::Unset(unset) => unset.execute(console, globals)?,
        }
        Ok(Exit::Done)
    }

    /// Returns whether the subcommand reads the configuration of a node.
    pub(super) const fn reads_node_config(&self) -> bool {
        matches!(self.verb, ConfigVerb::Show(_))
    }

    /// Returns whether the subcommand concerns the cluster-wide settings, and so contacts the cluster.
    pub(super) const fn asks_cluster(&self) -> bool {
        !matches!(
            self.verb,
            ConfigVerb::Reference | ConfigVerb::Show(_) | ConfigVerb::Profile(_)
        )
    }
}

impl Show {
    /// Prints the values. Fails if a value is invalid. A required value that is missing is only shown as missing,
    /// because the user may still supply it to `margay run`.
    fn execute(&self, console: &Console, globals: &Globals) -> Result<(), Failure> {
        let layers = self.settings.layers(globals);
        let problems = config::Config::new(&layers).err();
        if let Some(problems) = problems.and_then(Problems::without_missing) {
            return Err(problems.into());
        }
        let flag = Source::Flag("--profile".to_owned());
        let values = Values {
            profile: layers.profile().map(|it| NamedProfile {
                name: it.name.clone(),
                source: layers.profile_variable().unwrap_or(&flag).to_string(),
            }),
            settings: SETTINGS
                .into_iter()
                .map(|setting| value(setting, &layers))
                .collect(),
        };
        console.result(&values, |values| values_text(values, self.sources));
        Ok(())
    }
}

fn row(setting: &Setting) -> ReferenceRow {
    ReferenceRow {
        key: setting.key,
        variable: setting.variable(),
        default: setting.default,
        unit: setting.unit,
        least: setting.range.map(config::Range::min),
        greatest: setting.range.map(config::Range::max),
        restart_needed: is_restart_needed(setting),
        consequence: setting.description,
    }
}

/// Looks up the value of a setting in `layers`, the stack of sources such as files, environment variables and flags.
fn value(setting: &'static Setting, layers: &Layers) -> Value {
    let (text, source) = layers.get(setting.key).unzip();
    let location = source.and_then(Source::line);
    Value {
        key: setting.key,
        value: text.map(str::to_owned),
        source: source.map(Source::to_string),
        file: location.map(|(file, _)| file.to_owned()),
        line: location.map(|(_, line)| line),
        unit: setting.unit,
        least: setting.range.map(config::Range::min),
        greatest: setting.range.map(config::Range::max),
        restart_needed: is_restart_needed(setting),
    }
}

const fn is_restart_needed(setting: &Setting) -> bool {
    match setting.restart {
        Restart::Needed => true,
    }
}

const fn restart_label(is_needed: bool) -> &'static str {
    if is_needed { "yes" } else { "no" }
}

/// Formats the output of `config reference`: a table of the settings, and then the description of each. The
/// descriptions are too long for a column.
fn text(reference: &Reference) -> String {
    let rows = SETTINGS.into_iter().map(|setting| {
        let range = setting.range.map(|range| range.to_string());
        vec![
            setting.key.to_owned(),
            setting.default.unwrap_or("must be given").to_owned(),
            setting.unit.to_owned(),
            range.unwrap_or_else(|| "-".to_owned()),
            restart_label(is_restart_needed(setting)).to_owned(),
        ]
    });
    let mut lines = vec![table(&["KEY", "DEFAULT", "UNIT", "RANGE", "RESTART"], rows)];
    for row in &reference.settings {
        lines.push(format!("\n{}\n  {}", row.key, row.consequence));
    }
    lines.join("\n")
}

/// Formats the table of values, with a column for their sources if `shows_sources` is set.
fn values_text(values: &Values, shows_sources: bool) -> String {
    let sources = shows_sources.then_some("SOURCE");
    let header: Vec<&str> = ["KEY", "VALUE"]
        .into_iter()
        .chain(sources)
        .chain(["UNIT/RANGE", "RESTART"])
        .collect();
    let rows = SETTINGS
        .iter()
        .zip(&values.settings)
        .map(|(setting, entry)| {
            let value = entry.value.as_deref().unwrap_or("must be given");
            let source = shows_sources.then(|| entry.source.as_deref().unwrap_or("-"));
            let unit = match setting.range {
                Some(range) => format!("{range} {}", setting.unit),
                None => setting.unit.to_owned(),
            };
            [setting.key, value]
                .into_iter()
                .chain(source)
                .chain([unit.as_str(), restart_label(entry.restart_needed)])
                .map(str::to_owned)
                .collect()
        });
    let text = table(&header, rows);
    match values.profile.as_ref().filter(|_| shows_sources) {
        Some(profile) => format!(
            "{text}
the profile {} comes from {}",
            profile.name, profile.source
        ),
        None => text,
    }
}
