//! The options for the server nodes that the load generator starts for a run.

use clap::Args;
use std::path::PathBuf;

/// A server setting as a key and a value. `margay config reference` lists the keys.
pub(crate) type Setting = (String, String);

#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nodes {
    /// Profile of the started nodes, as `margay run` takes it
    #[arg(long, value_name = "NAME|FILE", conflicts_with = "endpoints")]
    pub(crate) profile: Option<String>,

    /// Change one setting of the started nodes. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, conflicts_with = "endpoints")]
    pub(crate) set: Vec<Setting>,

    /// The directory in which the nodes' temporary directory is created. `None` means the system's default.
    #[arg(skip)]
    pub(crate) parent: Option<PathBuf>,
}

impl Nodes {
    /// Returns a copy with `settings` appended. They override earlier values of the same keys.
    pub(crate) fn with_settings(&self, settings: &[Setting]) -> Self {
        Self {
            set: [&self.set, settings].concat(),
            ..self.clone()
        }
    }

    /// Returns the `--profile` and `--set` arguments for the server's command line.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let profile = self.profile.iter().map(|it| format!("--profile={it}"));
        let set = self
            .set
            .iter()
            .map(|(key, value)| format!("--set={key}={value}"));
        profile.chain(set).collect()
    }
}

/// Parses `KEY=VALUE`, of which neither part may be empty. Rejects the keys `listen` and `data`, which the generator
/// sets itself. All other validation is left to the server, which knows the valid keys and values.
pub(crate) fn setting(text: &str) -> Result<Setting, &'static str> {
    match text
        .split_once('=')
        .map(|(key, value)| (key.trim(), value.trim()))
    {
        Some(("listen" | "data", _)) => Err("loadgen chooses the ports and directories itself"),
        None | Some(("", _) | (_, "")) => Err("write a key and a value, such as log.spares=4"),
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
    }
}
