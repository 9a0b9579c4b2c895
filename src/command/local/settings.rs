//! Builds the configuration of a node from layers of settings: defaults, profile, configuration file, environment and
//! command line.

use crate::terminal::{Console, Globals};
use clap::Args;
use margay_engine::codes::{Code, Failure};
use margay_node::config::{Config, Layers, Profile, SETTINGS};
use std::path::PathBuf;

/// Options that give settings: those of a server, and of whoever looks at what a server would be told.
#[derive(Args, Clone, Debug)]
pub(crate) struct SettingOptions {
    /// Data directory of the node, created by `margay format`
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<String>,

    /// A name, a file, or a list such as nvme,wan [env: MARGAY_PROFILE]
    #[arg(long, value_name = "NAME|FILE")]
    pub(crate) profile: Option<String>,

    /// Cores, one shard on each: auto, 0,2-5, or anywhere:2 (not pinned)
    #[arg(long, value_name = "LIST")]
    pub(crate) cores: Option<String>,

    /// Change one setting; wins over file and environment; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
}

impl SettingOptions {
    /// Returns the settings of all sources, including these options. Errors in a source are recorded in the result.
    pub(crate) fn layers(&self, globals: &Globals) -> Layers {
        let mut layers = Layers::new();
        match (&self.profile, std::env::var_os(Profile::VARIABLE)) {
            (Some(name), _) => layers.add_profile(name),
            (None, Some(value)) => layers.add_profile_variable(&value),
            (None, None) => {}
        }
        add_file_and_environment(&mut layers, globals);
        for assignment in &self.set {
            layers.add_assignment(assignment);
        }
        for (key, text, flag) in [
            ("data", &self.data, "--data"),
            ("shards.cores", &self.cores, "--cores"),
        ] {
            if let Some(text) = text {
                layers.add_flag(key, text.clone(), flag);
            }
        }
        layers
    }
}

/// Returns the data directory, for a subcommand that needs no other setting. `flag` is the value of `--data`, which
/// overrides the configuration file and the environment.
///
/// # Errors
/// Fails if a setting is invalid.
pub(crate) fn data_directory(
    console: &Console,
    globals: &Globals,
    flag: Option<&str>,
) -> Result<PathBuf, Failure> {
    let mut layers = Layers::new();
    add_file_and_environment(&mut layers, globals);
    if let Some(data) = flag {
        layers.add_flag("data", data.to_owned(), "--data");
    }
    Ok(resolve(console, &layers)?.data)
}

fn add_file_and_environment(layers: &mut Layers, globals: &Globals) {
    if let Some(path) = &globals.config {
        layers.add_file(path);
    }
    layers.add_environment(std::env::vars_os());
}

/// Builds the configuration from the layers. With `-v`, prints each value and its source.
///
/// # Errors
/// Fails if a setting is invalid.
pub(crate) fn resolve(console: &Console, layers: &Layers) -> Result<Config, Failure> {
    for setting in SETTINGS {
        if let Some((text, source)) = layers.get(setting.key) {
            console.detail(&format!("{:<22}{text:<22}{source}", setting.key));
        }
    }
    Ok(Config::new(layers)?)
}

/// Returns warnings about four kinds of settings:
///
/// * A setting in the configuration file that an environment variable or an option overrides. This is easy to miss when
///   editing the file of a service, because the unit hides both.
/// * A setting of the profile that the configuration file overrides, which can undo a tuned value.
/// * A certificate that is not used, because TLS is off.
/// * A value that is probably a mistake.
pub(crate) fn warnings(layers: &Layers) -> impl Iterator<Item = (Code, String)> {
    let is_unset_or = |key, expected: &str| {
        layers
            .get(key)
            .is_none_or(|(value, _)| value.trim().eq_ignore_ascii_case(expected))
    };
    let unused_cert =
        (is_unset_or("security.mode", "off") && !is_unset_or("security.cert", "none")).then(|| {
            let text = "`security.cert` has no effect: `security.mode` is off";
            (Code::Unprotected, text.to_owned())
        });
    let overridden = SETTINGS.iter().filter_map(|setting| {
        let (winner, file) = layers.file_override(setting.key)?;
        let text = format!(
            "`{}` of {file} has no effect: {winner} overrides it",
            setting.key
        );
        Some((Code::FileOverridden, text))
    });
    let profile_overridden = SETTINGS.iter().filter_map(|setting| {
        let found = layers.profile_override(setting.key)?;
        let text = format!(
            "`{}` = {} of {} has no effect: {} sets {}",
            setting.key, found.profile_value, found.profile, found.file, found.file_value
        );
        Some((Code::ProfileOverridden, text))
    });
    let mistakes = super::likely_mistakes::likely_mistakes(layers).into_iter();
    overridden
        .chain(profile_overridden)
        .chain(unused_cert)
        .chain(mistakes.map(|it| (Code::DoubtfulValue, it)))
}
