//! Defines where a watch of the key-value state machine `kv` starts, and which updates it delivers.
//!
//! A `kv` store numbers its modifications with consecutive *revisions*. One revision can change several keys.

use crate::watch::Interruption;

/// The point from which a watch delivers changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// The watch starts with the store's next revision.
    Now,
    /// The watch first delivers the current values of the watched keys in one update, and then their changes. If no
    /// watched key exists yet, there is no such initial update.
    PresentValues,
    /// The watch starts with the first revision after the given revision. To resume an earlier watch of the same keys,
    /// pass the value of its `KvWatcher::revision`.
    After(u64),
}

/// An item that a `KvWatcher` yields: the changes of one revision, or a notice about the state of the watch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// All changes that one revision made to the watched keys, in the order in which it made them. Each revision is
    /// delivered once, and is never split. The initial values of `Start::PresentValues` also arrive as one such update.
    Changed(Vec<Change>),
    /// The watch is connected to the store, and has delivered its backlog of changes.
    CaughtUp,
    /// The watch was interrupted, so changes may be delayed until the next `CaughtUp`. The watch recovers by itself,
    /// and skips no change.
    Interrupted(Interruption),
}

/// The state of a key after a put or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: Vec<u8>,
    /// The complete value, however large it is. After a deletion it is `None`, and the fields `created`, `version` and
    /// `lease` are 0.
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
