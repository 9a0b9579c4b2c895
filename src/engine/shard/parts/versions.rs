//! The versions that groups should have, and the format in which the log may be written.

use crate::storage::node_manifest;
use margay_types::Rules;

/// Ready machines, each with rules and with the newest version that the last release before those rules has.
const RELEASED: [(&str, Rules, u32); 5] = [
    ("map", Rules::MEMBERS, 3),
    ("kv", Rules::TRUST, 1),
    ("queue", Rules::TRUST, 1),
    ("kv", Rules::GRACE, 3),
    ("lock", Rules::GRACE, 1),
];

/// The versions that groups should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Versions {
    /// The rules of the cluster.
    rules: Rules,
    /// Versions of machines, by name. Machines that were not raised since the first rules are absent.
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

    /// The rules of the cluster.
    pub(crate) fn rules(&self) -> Rules {
        self.rules
    }

    /// Were these versions in force before `later`? Versions are only raised.
    pub(crate) fn are_before(&self, later: &Self) -> bool {
        let is_lower = |(name, version): &(String, u32)| self.of(name) < Some(*version);
        self.rules < later.rules || later.machines.iter().any(is_lower)
    }

    /// The newest of a binary's versions that it offers. Nodes can go back until the rules are raised, so the first
    /// keyspace of a machine must not get one that the previous release lacks. The first rules give it the oldest.
    pub(crate) fn offered(&self, machine: &str, (oldest, newest): (u32, u32)) -> u32 {
        let is_first = self.rules > Rules::FIRST && self.of(machine).is_none();
        let bounds = RELEASED
            .iter()
            .filter(|it| is_first && it.0 == machine && self.rules < it.1);
        bounds.map(|it| it.2.max(oldest)).fold(newest, u32::min)
    }

    /// The version that groups with this machine should have.
    pub(crate) fn of(&self, machine: &str) -> Option<u32> {
        let mut machines = self.machines.iter();
        let known = machines.find(|(name, _)| name == machine);
        known.map(|(_, version)| *version)
    }
}

/// The format of the manifest. Binaries that do not know it refuse the directory, so it says which records may be
/// written.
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
    /// Whether records of these rules may be written now. If not, they wait, and the format that they need is wanted.
    pub(crate) fn request(&mut self, rules: Rules) -> bool {
        let needed = node_manifest::format_of(rules);
        if self.written < needed {
            self.wanted = self.wanted.max(needed);
        }
        self.written >= needed
    }

    /// Were these rules ever in force here? Group 0 says which are, but it may be damaged.
    pub(crate) fn knows(self, rules: Rules) -> bool {
        self.written >= node_manifest::format_of(rules)
    }

    /// The format that a record waits for. The shard asks for it once.
    pub(crate) fn take_wanted(&mut self) -> Option<u16> {
        let wanted = std::mem::take(&mut self.wanted);
        (wanted > self.written).then_some(wanted)
    }

    /// Another shard waits for this format.
    pub(crate) fn want(&mut self, format: u16) {
        self.wanted = self.wanted.max(format);
    }

    /// The manifest is durable in this format. Returns whether it is a newer one.
    pub(crate) fn on_written(&mut self, format: u16) -> bool {
        let is_raised = format > self.written;
        self.written = format;
        is_raised
    }

    /// The format of the manifest.
    pub(crate) fn written(self) -> u16 {
        self.written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_keyspace_gets_no_version_that_ends_the_way_back() {
        let offered = |rules, machines| Versions::new(rules, machines).offered("kv", (1, 4));
        let all = [Rules::ACCESS, Rules::TRUST, Rules::GRACE];
        assert_eq!(all.map(|it| offered(it, Vec::new())), [1, 3, 4]);
        assert_eq!(offered(Rules::TRUST, vec![("kv".to_owned(), 3)]), 4);
    }

    /// Until the rules are raised, the binary before must be able to open the directory.
    #[test]
    fn a_record_wants_no_newer_format_than_its_rules_need() {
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
