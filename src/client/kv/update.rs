//! The starting points and the updates of a watch of the state machine `kv`. A `kv` store numbers its modifications
//! with consecutive *revisions*. One revision can change several keys.

use crate::watch::Interruption;

/// The point from which a watch delivers changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// The watch starts with the store's next revision.
    Now,
    /// The watch first delivers the current values of the watched keys in one update, and then their changes. That
    /// first update is left out if none of the keys exists.
    PresentValues,
    /// The watch starts with the first revision after this one. To resume an earlier watcher of the same keys, pass its
    /// `revision()`.
    After(u64),
}

/// An item that a `KvWatcher` yields: the changes of one revision, or a notice about the state of the watch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// All changes that one revision made to the watched keys, in the order in which it made them. Each revision is
    /// delivered once, and is never split. The initial values of `Start::PresentValues` also arrive as one such update.
    Changed(Vec<Change>),
    /// The watch is in contact with its group, and has delivered all changes that it had to catch up on.
    CaughtUp,
    /// Changes may be delayed until the next `CaughtUp`. The watch recovers by itself, and skips no change.
    Interrupted(Interruption),
}

/// The state of a key after a put or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: Vec<u8>,
    /// The complete value, however large it is. `None` after a deletion, in which case `created`, `version` and `lease`
    /// are 0.
    pub value: Option<Vec<u8>>,
    /// The revision that made the change.
    pub revision: u64,
    /// The revision that created the key.
    pub created: u64,
    /// The number of puts since the key was created, including the put that created it.
    pub version: u64,
    /// The id of the lease to which the key is attached, or 0 if there is none.
    pub lease: i64,
}
