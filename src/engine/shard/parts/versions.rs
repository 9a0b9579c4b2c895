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

/// The highest versions of built-in machines that earlier releases support. Each row is `(machine, rules, version)`.
/// For example, the last release before `Rules::MEMBERS` supports `map` up to version 3.
const RELEASED_VERSIONS: [(&str, Rules, u32); 5] = [
    ("map", Rules::MEMBERS, 3),
    ("kv", Rules::TRUST, 1),
    ("queue", Rules::TRUST, 1),
    ("kv", Rules::GRACE, 3),
    ("lock", Rules::GRACE, 1),
];

/// The rules and the machine versions that the cluster has set, and that all groups should be upgraded to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    rules: Rules,
    /// The version of each machine, by name. A machine is listed only if its version was set under later rules than
    /// `Rules::FIRST`.
    machines: Vec<(String, u32)>,
}

impl Default for Versions {
    fn default() -> Self {
        Self {
            rules: Rules::FIRST,
            machines: Vec::new(),
        }
    }
}

impl Versions {
    pub(crate) const fn new(rules: Rules, machines: Vec<(String, u32)>) -> Self {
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

    /// Returns the highest version of `machine` that this node proposes for use. The binary supports the versions
    /// `oldest` to `newest`.
    ///
    /// The result is `newest`, unless the machine has no version yet. Its first version is capped by
    /// `RELEASED_VERSIONS`, because nodes may still go back to an earlier release that supports the current rules. The
    /// cap does not apply under `Rules::FIRST`, where a machine normally starts with its oldest version.
    pub(crate) fn offered(&self, machine: &str, (oldest, newest): (u32, u32)) -> u32 {
        let is_capped = self.rules > Rules::FIRST && self.version_of(machine).is_none();
        let caps = RELEASED_VERSIONS
            .iter()
            .filter(|it| is_capped && it.0 == machine && self.rules < it.1);
        caps.map(|it| it.2.max(oldest)).fold(newest, u32::min)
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
            written: node_manifest::format_of(Rules::FIRST),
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

    /// Returns whether the manifest already has the format that `rules` need. This works even if the node's replica of
    /// the cluster's metadata is damaged.
    ///
    /// A result of `true` does not prove that the cluster uses `rules`. The format is raised ahead of the first record
    /// that needs it, and some rules share a format.
    pub(crate) fn covers(self, rules: Rules) -> bool {
        self.written >= node_manifest::format_of(rules)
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

    #[test]
    fn the_first_version_of_a_machine_allows_a_downgrade() {
        let offered = |rules, machines| Versions::new(rules, machines).offered("kv", (1, 4));
        let all = [Rules::ACCESS, Rules::TRUST, Rules::GRACE];
        assert_eq!(all.map(|it| offered(it, Vec::new())), [1, 3, 4]);
        assert_eq!(offered(Rules::TRUST, vec![("kv".to_owned(), 3)]), 4);
    }

    /// Until the rules are raised, the binary before must be able to open the directory.
    #[test]
    fn only_the_format_that_the_rules_need_is_requested() {
        let mut format = ManifestFormat::default();
        assert!(!format.on_written(1));
        assert!(format.request(Rules::FIRST));
        assert_eq!(format.take_wanted(), None);
        assert!(!format.request(Rules::SLOTS));
        assert_eq!(format.take_wanted(), Some(2));
        assert!(format.on_written(2));
        assert!(format.request(Rules::SLOTS));
        assert!(!format.request(Rules::HEALING));
        assert_eq!(format.take_wanted(), Some(3));
        assert!(format.on_written(4));
        assert!(format.request(Rules::MEMBERS));
        assert!(!format.request(Rules::READERS));
    }
}
