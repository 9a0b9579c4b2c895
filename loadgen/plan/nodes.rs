//! The options for the server nodes that the load generator starts for a run.

use crate::plan::cores::{list_text, parse_list};
use clap::Args;
use std::path::PathBuf;

/// A server setting as a key and a value. `margay config reference` lists the keys.
pub(crate) type Setting = (String, String);

/// The key of the server setting that assigns cores to shards.
pub(crate) const CORES_KEY: &str = "shards.cores";

#[derive(Args, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nodes {
    /// Profile of the started nodes, as `margay run` takes it [env: MARGAY_PROFILE]
    #[arg(long, value_name = "NAME|FILE", conflicts_with = "endpoints")]
    pub(crate) profile: Option<String>,

    /// Change one setting of the started nodes. May be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting, conflicts_with = "endpoints")]
    pub(crate) set: Vec<Setting>,

    /// The directory in which the nodes' temporary directory is created. `None` means the system's default.
    #[arg(skip)]
    pub(crate) parent: Option<PathBuf>,

    /// For each node, the cores of its shards. They override `shards.cores`, which is the same for all nodes.
    #[arg(skip)]
    pub(crate) cores: Vec<Vec<usize>>,
}

impl Nodes {
    /// Returns a copy with `settings` appended. They override earlier values of the same keys.
    pub(crate) fn with_settings(&self, settings: &[Setting]) -> Self {
        Self {
            set: [&self.set, settings].concat(),
            ..self.clone()
        }
    }

    /// Takes the profile from `MARGAY_PROFILE`, unless `--profile` was given. The nodes would inherit the variable
    /// anyway, but reports must name the profile.
    pub(crate) fn adopt_profile_variable(&mut self) {
        let variable = std::env::var("MARGAY_PROFILE")
            .ok()
            .filter(|it| !it.trim().is_empty());
        self.profile = self.profile.take().or(variable);
    }

    /// Returns the value that `--set` gives to `shards.cores`.
    pub(crate) fn cores_setting(&self) -> Option<&str> {
        let setting = self.set.iter().rfind(|(key, _)| key == CORES_KEY);
        setting.map(|(_, value)| value.as_str())
    }

    /// Returns the cores to which the nodes' shards are pinned, as far as the options list them.
    pub(crate) fn shard_cores(&self) -> Vec<usize> {
        match self.cores.is_empty() {
            true => self
                .cores_setting()
                .and_then(parse_list)
                .unwrap_or_default(),
            false => self.cores.concat(),
        }
    }

    /// Returns the argument that gives the node with this index its own cores, if it has any.
    pub(crate) fn cores_argument(&self, index: usize) -> Option<String> {
        Some(format!(
            "--set={CORES_KEY}={}",
            list_text(self.cores.get(index)?)
        ))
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
