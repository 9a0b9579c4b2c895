//! The options of a watch of a `map`: which keys it covers, and where it starts.

use super::position::Position;
use margay_machine::Digest;
use margay_resources::map::{Reach, Watch};
use margay_types::GroupId;
use margay_wire::admin::Slots;
use margay_wire::client::QueryLevel;

/// Selects the keys of a watch, and where the watch starts. By default, a watch delivers only the changes that are made
/// after it has started.
#[derive(Clone, Debug)]
pub struct WatchOptions {
    key: Vec<u8>,
    /// Whether `key` is a single key or a prefix.
    reach: Reach,
    pub(super) start: Start,
    pub(super) level: QueryLevel,
}

/// The point from which a watch delivers changes.
#[derive(Clone, Debug)]
pub(super) enum Start {
    Now,
    /// The watch starts after this version. Version 0 precedes all changes, so it yields all current values.
    AfterVersion(u64),
    After(Position),
}

impl WatchOptions {
    /// Watches one key.
    #[must_use]
    pub fn key(key: impl AsRef<[u8]>) -> Self {
        Self {
            key: key.as_ref().to_vec(),
            reach: Reach::Key,
            start: Start::Now,
            level: QueryLevel::Sequential,
        }
    }

    /// Watches all keys that begin with `prefix`, in all groups of the keyspace.
    #[must_use]
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self {
            reach: Reach::Prefix,
            ..Self::key(prefix)
        }
    }

    /// Makes the watch deliver the current values of its keys first, and then their changes.
    #[must_use]
    pub fn with_present_values(self) -> Self {
        self.after_version(0)
    }

    /// Resumes an earlier watch: delivers the changes after `position`. If those changes cannot be determined, the
    /// watch starts with [`Update::Reset`](super::Update::Reset).
    #[must_use]
    pub fn after(self, position: Position) -> Self {
        let start = Start::After(position);
        Self { start, ..self }
    }

    /// Makes the watch deliver the changes after `version`. A version is the number of a change within one group, so
    /// all watched keys must be in one group, unless `version` is 0.
    ///
    /// Prefer [`Self::after`], for two reasons:
    ///
    /// * A bare version does not say which keyspace it is from, or whether a forced recovery has since rolled its group
    ///   back.
    /// * A version from `List` or `Get` describes only one key, so it is not a safe starting point for other keys.
    #[must_use]
    pub fn after_version(self, version: u64) -> Self {
        let start = Start::AfterVersion(version);
        Self { start, ..self }
    }

    /// Sets the consistency level of the queries with which the watch catches up. The default is `Sequential`. A weaker
    /// level does not make the watch miss changes.
    #[must_use]
    pub fn level(self, level: QueryLevel) -> Self {
        Self { level, ..self }
    }

    /// Returns the groups that may hold watched keys.
    pub(crate) fn groups(&self, slots: &Slots) -> Vec<GroupId> {
        match self.reach {
            Reach::Key => vec![slots.group_of(&self.key)],
            Reach::Prefix => slots.groups(),
        }
    }

    /// Returns a copy with the same keys and level, but without the starting point.
    ///
    /// The watch keeps one copy of the options per group, and a position has one entry per group. Copying the position
    /// too would take memory quadratic in the number of groups.
    pub(super) fn without_position(&self) -> Self {
        Self {
            key: self.key.clone(),
            start: Start::Now,
            ..*self
        }
    }

    /// Returns the watched key or prefix, in the form of the map's `Watch` command.
    pub(super) fn keys(&self) -> Watch<'_> {
        let (key, reach) = (&self.key, self.reach);
        Watch { key, reach }
    }

    /// Returns a hash of the watched key or prefix. A position stores this hash, so that a watch can detect a position
    /// that belongs to other keys.
    pub(super) fn fingerprint(&self) -> u64 {
        let mut digest = Digest::new();
        digest.bytes(&[u8::from(self.reach == Reach::Prefix)]);
        digest.bytes(&self.key);
        let [a, b, c, d, e, f, g, h, ..] = digest.finish();
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }
}
