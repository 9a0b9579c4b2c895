//! Defines the cluster-wide settings, which group 0 (the metadata group) stores, and two requests. `SettingsRequest`
//! reads and changes the settings. `TimingRequest` reports the timeouts that a node has derived from them.

use super::changes::ChangeRefusal;
use serde::{Deserialize, Serialize};

/// The choices of the setting `leases`. A choice is stored as its index in this list.
const LEASE_LABELS: &[&str] = &["auto", "on", "off"];

/// The definition of a cluster-wide setting.
///
/// Every value is a `u64`. There are two kinds of settings:
///
/// * A *duration* is in milliseconds, or is [`Self::NEVER`].
/// * A *choice* is an index into `words`. The fields whose names end in `_ms` then hold such indexes too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterSetting {
    /// The name of the setting.
    pub name: &'static str,
    /// The value that applies if none is set.
    pub default_ms: u64,
    /// The minimum value.
    pub least_ms: u64,
    /// The maximum value. For a choice, this is the last index of `words`.
    pub greatest_ms: u64,
    /// For a choice, the names of its values: value `i` is called `words[i]`. Empty for a duration.
    pub words: &'static [&'static str],
    /// A one-line description for users.
    pub meaning: &'static str,
}

impl ClusterSetting {
    /// The value for an infinite duration.
    pub const NEVER: u64 = u64::MAX;
    /// How long a node may be silent before its replicas move to other nodes.
    pub const DEAD_AFTER: Self = Self {
        name: "dead_after",
        default_ms: 15 * 60_000,
        least_ms: 5_000,
        greatest_ms: Self::NEVER,
        words: &[],
        meaning: "a node that is silent for this long loses its replicas to other nodes",
    };
    /// The minimum time that a follower waits for its leader before it starts an election.
    pub const ELECTION_TIMEOUT: Self = Self {
        name: "election_timeout",
        default_ms: 300,
        least_ms: 50,
        greatest_ms: 60_000,
        words: &[],
        meaning: "a leader that is silent for one to two times this long is replaced",
    };
    /// Whether leaders use leases, which let them answer `BoundedLinearizable` reads without a round trip to a quorum.
    pub const LEASES: Self = Self {
        name: "leases",
        default_ms: 0,
        least_ms: 0,
        greatest_ms: LEASE_LABELS.len() as u64 - 1,
        words: LEASE_LABELS,
        meaning: "bounded reads rely on the leader's clock; auto: not on virtual machines",
    };
    /// The definitions of all settings.
    pub const ALL: &'static [Self] = &[Self::DEAD_AFTER, Self::ELECTION_TIMEOUT, Self::LEASES];

    /// Returns the setting with this name, or `None` if there is none.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|it| it.name == name).copied()
    }

    /// Checks that `value` is valid for this setting. `None` stands for the default, and is always valid.
    ///
    /// # Errors
    /// Returns `ChangeRefusal::Invalid` if the value is out of range.
    pub fn check(&self, value: Option<u64>) -> Result<(), ChangeRefusal> {
        match value.is_none_or(|it| (self.least_ms..=self.greatest_ms).contains(&it)) {
            true => Ok(()),
            false => Err(self.out_of_range()),
        }
    }

    /// Returns the refusal for an invalid value. Its text lists the valid values.
    #[must_use]
    pub fn out_of_range(&self) -> ChangeRefusal {
        let (name, least_ms) = (self.name, self.least_ms);
        ChangeRefusal::Invalid(match (self.words, self.greatest_ms) {
            ([], Self::NEVER) => format!("{name} is at least {}s", least_ms / 1_000),
            ([], greatest_ms) => format!("{name} is {least_ms}ms to {}s", greatest_ms / 1_000),
            (words, _) => format!("{name} is one of: {}", words.join(" ")),
        })
    }

    /// Returns the name of `value` in `words`. Returns `None` if the value is out of range, or if the setting is a
    /// duration.
    #[must_use]
    pub fn word(&self, value: u64) -> Option<&'static str> {
        self.words.get(usize::try_from(value).ok()?).copied()
    }

    /// Returns the value whose name is `word`, or `None` if `words` does not contain that name.
    #[must_use]
    pub fn value_of(&self, word: &str) -> Option<u64> {
        let position = self.words.iter().position(|it| *it == word)?;
        u64::try_from(position).ok()
    }

    /// Returns the value of this setting in `set`, a list of names and values. Returns `None` if it is not listed.
    #[must_use]
    pub fn among(&self, set: &[(String, u64)]) -> Option<u64> {
        let found = set.iter().find(|(name, _)| name == self.name);
        found.map(|(_, value)| *value)
    }
}

/// Asks for the cluster-wide settings that have been set, and optionally changes one. The answer lists their names and
/// values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettingsRequest {
    /// The name and the new value of a setting to change first. A value of `None` restores the default.
    pub put: Option<(String, Option<u64>)>,
}

/// Asks a node for the timeouts that it currently uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimingRequest;

/// The timeouts that a node currently uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeTiming {
    /// The node's minimum election timeout. If the setting `election_timeout` is lowered, the node keeps the old value
    /// for a while.
    pub election_timeout_ms: u64,
    /// The interval between the heartbeats of the node's leaders.
    pub heartbeat_ms: u64,
    /// Whether the node's leaders use leases for reads.
    pub leases: Leases,
}

/// Whether the leaders on a node use leases for reads, or the reason why they do not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Leases {
    /// Leases are not in use yet. Either the node has not learned the setting `leases` since it started, or the cluster
    /// version is too old for leases.
    #[default]
    NotYet,
    /// The leaders use leases.
    On,
    /// The setting is `off`.
    Off,
    /// Leases are off because the setting is `auto` and the node may be on a virtual machine. This includes a node that
    /// cannot determine whether it is on one.
    Virtual,
}
