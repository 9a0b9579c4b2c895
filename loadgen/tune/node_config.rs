//! Reads the configuration file of the node that is being tuned.
//!
//! A setting that helps with the defaults may do nothing with the node's own settings, so the search must start from
//! those. But the trial node cannot simply use the file: it would listen on the real node's ports, and contact its
//! cluster. Only the settings that determine speed are taken over.

use crate::failure::{Exit, Failure};
use crate::plan::nodes::Setting;
use crate::servers::processes::read_configuration;
use serde::Deserialize;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

/// The sections of the settings that the trial node takes over.
const SECTIONS: [&str; 5] = ["shards.", "io.", "disk.", "log.", "memory."];

/// The settings that a configuration file states.
#[derive(Debug, Default)]
pub(super) struct NodeConfig {
    settings: Vec<Setting>,
}

/// The output of `margay config show -o json`.
#[derive(Deserialize)]
struct ShownSettings {
    settings: Vec<ShownSetting>,
}

#[derive(Deserialize)]
struct ShownSetting {
    key: String,
    value: Option<String>,
    /// Where the value comes from, such as `default`, or `file` followed by a path.
    source: String,
}

impl NodeConfig {
    /// Lets the server program read the file at `path`, so that the file means the same as to the node.
    pub(super) fn read(path: &Path, server: Option<&Path>) -> Result<Self, Failure> {
        let [show, output, config] = ["show", "--output=json", "--config"].map(OsStr::new);
        let json = read_configuration(
            server,
            "read --config",
            &[show, output, config, path.as_os_str()],
        )?;
        Self::parse(&json).map_err(|error| {
            Failure::new(Exit::Usage, "cannot read --config").with("reason", error)
        })
    }

    fn parse(json: &str) -> serde_json::Result<Self> {
        let shown: ShownSettings = serde_json::from_str(json)?;
        let stated = shown
            .settings
            .into_iter()
            .filter(|it| it.source.starts_with("file "));
        Ok(Self {
            settings: stated.filter_map(|it| Some((it.key, it.value?))).collect(),
        })
    }

    /// Returns the value that the file gives to `key`.
    pub(super) fn value(&self, key: &str) -> Option<&str> {
        let setting = self.settings.iter().find(|it| it.0 == key);
        setting.map(|(_, value)| value.as_str())
    }

    /// Returns the node's data directory, if the file names it.
    pub(super) fn data(&self) -> Option<PathBuf> {
        self.value("data").map(PathBuf::from)
    }

    /// Returns the settings that the trial node takes over.
    pub(super) fn speed_settings(&self) -> Vec<Setting> {
        let is_taken = |(key, _): &&Setting| SECTIONS.iter().any(|it| key.starts_with(it));
        self.settings.iter().filter(is_taken).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_defaults_are_not_taken_over() {
        let json = r#"{"settings": [
            {"key": "data", "value": "/d", "source": "file m.toml:1"},
            {"key": "cluster.nodes", "value": "n1,n2", "source": "file m.toml:2"},
            {"key": "log.spares", "value": "3", "source": "file m.toml:3"},
            {"key": "disk.iops", "value": "none", "source": "default"}]}"#;
        let config = NodeConfig::parse(json).unwrap();
        assert_eq!(
            config.speed_settings(),
            [("log.spares".to_owned(), "3".to_owned())]
        );
        assert_eq!(config.data(), Some("/d".into()));
    }
}
