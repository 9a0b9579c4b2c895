//! Tracks the versions that Raft groups should have, and the format that a shard may write to its log.
//!
//! During a rolling upgrade, a node must be able to go back to its previous binary. Three kinds of version control when
//! new behaviour begins:
//!
//! * The *rules* are the feature level of the whole cluster. New behaviour is enabled only when an operator raises
//!   them.
//! * Each kind of state machine (*machine*) has its own version.
//! * The *manifest*, the file with the node's identity, has a format version. Log records in a new format are written
//!   only after the manifest has been raised to that format.

use crate::storage::node_manifest;
use margay_types::Rules;

/// The rules and the machine versions that the cluster has set, and that all groups should be upgraded to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    rules: Rules,
    /// The version of each machine, by name.
    machines: Vec<(String, u32)>,
}

impl Default for Versions {
    fn default() -> Self {
        Self {
            rules: Rules::FLOOR,
            machines: Vec::new(),
        }
    }
}

impl Versions {
    /// Rules below the floor count as the floor, because every group raises itself to that.
    pub(crate) fn new(rules: Rules, machines: Vec<(String, u32)>) -> Self {
        let rules = rules.max(Rules::FLOOR);
        Self { rules, machines }
    }

    /// Returns the rules of the cluster.
    pub(crate) fn rules(&self) -> Rules {
        self.rules
    }

    /// Returns whether `later` has higher rules than `self`, or a higher version of any machine.
    pub(crate) fn is_older_than(&self, later: &Self) -> bool {
        let is_lower = |(name, version): &(String, u32)| self.version_of(name) < Some(*version);
        self.rules < later.rules || later.machines.iter().any(is_lower)
    }

    /// Returns the version that groups with this machine should have, if one is set.
    pub(crate) fn version_of(&self, machine: &str) -> Option<u32> {
        let mut machines = self.machines.iter();
        let known = machines.find(|(name, _)| name == machine);
        known.map(|(_, version)| *version)
    }
}

/// The format version that the node's manifest has (`written`), and the one that has been requested (`wanted`, or 0 if
/// none).
///
/// A binary refuses a data directory whose manifest has a format that it does not know. Raising the manifest first thus
/// keeps an old binary from reading log records that it cannot understand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ManifestFormat {
    written: u16,
    wanted: u16,
}

impl Default for ManifestFormat {
    fn default() -> Self {
        Self {
            written: node_manifest::format_of(Rules::FLOOR),
            wanted: 0,
        }
    }
}

impl ManifestFormat {
    /// Returns whether the manifest has the format that log records need under `rules`. If not, records a request for
    /// that format, which `take_wanted` returns. The caller must then wait before it writes such records.
    pub(crate) fn request(&mut self, rules: Rules) -> bool {
        let needed = node_manifest::format_of(rules);
        if self.written < needed {
            self.wanted = self.wanted.max(needed);
        }
        self.written >= needed
    }

    /// Returns the requested format, if it is newer than the manifest's. Clears the request, so that it is returned
    /// only once.
    pub(crate) fn take_wanted(&mut self) -> Option<u16> {
        let wanted = std::mem::take(&mut self.wanted);
        (wanted > self.written).then_some(wanted)
    }

    /// Records a request for `format`, for example from another shard.
    pub(crate) fn want(&mut self, format: u16) {
        self.wanted = self.wanted.max(format);
    }

    /// Records that the manifest is durable in this format. Returns whether the format is newer than before.
    pub(crate) fn on_written(&mut self, format: u16) -> bool {
        let is_raised = format > self.written;
        self.written = format;
        is_raised
    }

    /// Returns the current format of the manifest.
    pub(crate) fn written(self) -> u16 {
        self.written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Until the rules are raised, the binary before must be able to open the directory.
    #[test]
    fn only_the_format_that_the_rules_need_is_requested() {
        let mut format = ManifestFormat::default();
        assert!(!format.on_written(11));
        assert!(format.request(Rules::FLOOR));
        assert_eq!(format.take_wanted(), None);
        assert!(!format.request(Rules::SEALING));
        assert_eq!(format.take_wanted(), Some(12));
        assert!(format.on_written(12));
        assert!(format.request(Rules::SEALING));
    }
}
