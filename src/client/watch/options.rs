//! Which keys a watch is for, and where it begins.

use super::position::Position;
use margay_machine::Digest;
use margay_resources::map::{Reach, Watch};
use margay_types::GroupId;
use margay_wire::admin::Slots;
use margay_wire::client::QueryLevel;

/// The keys of a watch, and where it begins. By default it delivers the changes from now on.
#[derive(Clone, Debug)]
pub struct WatchOptions {
    key: Vec<u8>,
    reach: Reach,
    pub(super) start: Start,
    pub(super) level: QueryLevel,
}

/// Where a watch begins.
#[derive(Clone, Debug)]
pub(super) enum Start {
    Now,
    /// After version 0 lie all present values.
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

    /// Watches all keys that begin with `prefix`, in whichever groups they are.
    #[must_use]
    pub fn prefix(prefix: impl AsRef<[u8]>) -> Self {
        Self {
            reach: Reach::Prefix,
            ..Self::key(prefix)
        }
    }

    /// Begins with the present values.
    #[must_use]
    pub fn with_present_values(self) -> Self {
        self.after_version(0)
    }

    /// Begins with what has changed after a position of an earlier watch. If that cannot be told, the watch begins with
    /// [`Update::Reset`](super::Update::Reset).
    #[must_use]
    pub fn after(self, position: Position) -> Self {
        let start = Start::After(position);
        Self { start, ..self }
    }

    /// Begins with what has changed after a version, for keys in one group. Prefer [`Self::after`]: a version does not
    /// say from which keyspace and history it is, and one from `List` or `Get` says nothing about other keys.
    #[must_use]
    pub fn after_version(self, version: u64) -> Self {
        let start = Start::AfterVersion(version);
        Self { start, ..self }
    }

    /// The level of the queries by which the watch catches up; `Sequential` by default. No level loses a change.
    #[must_use]
    pub fn level(self, level: QueryLevel) -> Self {
        Self { level, ..self }
    }

    /// The groups that have the keys.
    pub(crate) fn groups(&self, slots: &Slots) -> Vec<GroupId> {
        match self.reach {
            Reach::Key => vec![slots.group_of(&self.key)],
            Reach::Prefix => slots.groups(),
        }
    }

    /// The same keys and level. A position has a mark for each group, too much to be copied for each.
    pub(super) fn without_position(&self) -> Self {
        Self {
            key: self.key.clone(),
            start: Start::Now,
            ..*self
        }
    }

    pub(super) fn keys(&self) -> Watch<'_> {
        let (key, reach) = (&self.key, self.reach);
        Watch { key, reach }
    }

    /// Tells these keys from others in a position.
    pub(super) fn fingerprint(&self) -> u64 {
        let mut digest = Digest::new();
        digest.bytes(&[u8::from(self.reach == Reach::Prefix)]);
        digest.bytes(&self.key);
        let [a, b, c, d, e, f, g, h, ..] = digest.finish();
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }
}
