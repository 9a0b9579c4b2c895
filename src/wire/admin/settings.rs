//! The settings of the cluster, which group 0 keeps, and what a node has made of them.

use super::changes::ChangeRefusal;
use margay_types::Rules;
use serde::{Deserialize, Serialize};

/// The values of the setting `leases`. Each is stored as its place in this list.
const LEASE_LABELS: &[&str] = &["auto", "on", "off"];

/// A setting of the cluster. Its value is a time in milliseconds, [`Self::NEVER`], or the place of one of its words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterSetting {
    /// Its name.
    pub name: &'static str,
    /// Its value if none is set.
    pub default_ms: u64,
    /// Its least value.
    pub least_ms: u64,
    /// Its greatest value. For a setting with words, that is the place of the last word, and no time.
    pub greatest_ms: u64,
    /// The names of its values, from 0. Empty for a time.
    pub words: &'static [&'static str],
    /// The first rules under which it can be set.
    pub since: Rules,
    /// What it means.
    pub meaning: &'static str,
}

impl ClusterSetting {
    /// The time that never passes.
    pub const NEVER: u64 = u64::MAX;
    /// How long a node may be silent before its replicas move to other nodes.
    pub const DEAD_AFTER: Self = Self {
        name: "dead_after",
        default_ms: 15 * 60_000,
        least_ms: 5_000,
        greatest_ms: Self::NEVER,
        words: &[],
        since: Rules::MEMBERS,
        meaning: "a node that is silent for this long loses its replicas to other nodes",
    };
    /// How long a follower waits for its leader at least.
    pub const ELECTION_TIMEOUT: Self = Self {
        name: "election_timeout",
        default_ms: 300,
        least_ms: 50,
        greatest_ms: 60_000,
        words: &[],
        since: Rules::READERS,
        meaning: "a leader that is silent for one to two times this long is replaced",
    };
    /// Whether leaders answer bounded linearizable reads without a round trip.
    pub const LEASES: Self = Self {
        name: "leases",
        default_ms: 0,
        least_ms: 0,
        greatest_ms: LEASE_LABELS.len() as u64 - 1,
        words: LEASE_LABELS,
        since: Rules::READERS,
        meaning: "bounded reads rely on the leader's clock; auto: not on virtual machines",
    };
    /// All settings.
    pub const ALL: &'static [Self] = &[Self::DEAD_AFTER, Self::ELECTION_TIMEOUT, Self::LEASES];

    /// The setting with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|it| it.name == name).copied()
    }

    /// Checks a value for it. `None` stands for the default.
    ///
    /// # Errors
    /// If the value is out of its range.
    pub fn check(&self, value: Option<u64>) -> Result<(), ChangeRefusal> {
        match value.is_none_or(|it| (self.least_ms..=self.greatest_ms).contains(&it)) {
            true => Ok(()),
            false => Err(self.out_of_range()),
        }
    }

    /// The refusal that names its values.
    #[must_use]
    pub fn out_of_range(&self) -> ChangeRefusal {
        let (name, least_ms) = (self.name, self.least_ms);
        ChangeRefusal::Invalid(match (self.words, self.greatest_ms) {
            ([], Self::NEVER) => format!("{name} is at least {}s", least_ms / 1_000),
            ([], greatest_ms) => format!("{name} is {least_ms}ms to {}s", greatest_ms / 1_000),
            (words, _) => format!("{name} is one of: {}", words.join(" ")),
        })
    }

    /// The word for a value, if it has one.
    #[must_use]
    pub fn word(&self, value: u64) -> Option<&'static str> {
        self.words.get(usize::try_from(value).ok()?).copied()
    }

    /// The value for one of its words.
    #[must_use]
    pub fn value_of(&self, word: &str) -> Option<u64> {
        let position = self.words.iter().position(|it| *it == word)?;
        u64::try_from(position).ok()
    }

    /// Its value among those that are set, if it is one of them.
    #[must_use]
    pub fn among(&self, set: &[(String, u64)]) -> Option<u64> {
        let found = set.iter().find(|(name, _)| name == self.name);
        found.map(|(_, value)| *value)
    }
}

/// Asks for the settings of the cluster that are set, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettingsRequest {
    /// A setting to change first. Without a value, it gets its default.
    pub put: Option<(String, Option<u64>)>,
}

/// Asks a node for the timeouts that it goes by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimingRequest;

/// The timeouts that a node goes by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeTiming {
    /// Its shortest election timeout. After the setting was lowered, it is the old one for a while.
    pub election_timeout_ms: u64,
    /// The time between two heartbeats of its leaders.
    pub heartbeat_ms: u64,
    /// Whether its leaders use leases.
    pub leases: Leases,
}

/// Whether the leaders of a node use leases, or why not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Leases {
    /// The node has not learned the setting since its start, or older rules are in force.
    #[default]
    NotYet,
    /// They do.
    On,
    /// The setting is `off`.
    Off,
    /// The setting is `auto`, and the node runs on a virtual machine, or cannot tell.
    Virtual,
}
