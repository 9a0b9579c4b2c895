//! The settings of the nodes that are started for a run.

use clap::Args;
use std::path::PathBuf;

/// A key of `margay config reference`, and its value.
pub(crate) type Setting = (String, String);

#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nodes {
    /// Profile of the started nodes, as `margay run` takes it
    #[arg(long, value_name = "NAME|FILE", conflicts_with = "endpoints")]
    pub(crate) profile: Option<String>,

    /// Change one setting of the started nodes. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, conflicts_with = "endpoints")]
    pub(crate) set: Vec<Setting>,

    /// Where their temporary directory is made, if not in that of the system.
    #[arg(skip)]
    pub(crate) parent: Option<PathBuf>,
}

impl Nodes {
    /// The same nodes with further settings, which win.
    pub(crate) fn with(&self, settings: &[Setting]) -> Self {
        Self {
            set: [&self.set, settings].concat(),
            ..self.clone()
        }
    }

    /// The options for the server.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let profile = self.profile.iter().map(|it| format!("--profile={it}"));
        let set = self
            .set
            .iter()
            .map(|(key, value)| format!("--set={key}={value}"));
        profile.chain(set).collect()
    }
}

/// Only the server knows its keys and their values.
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
