//! Where a watch of `kv` begins, and what it tells its program.

use crate::watch::Interruption;

/// Where a watch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// With the next revision.
    Now,
    /// With the present values of its keys, all in one update. Their changes follow.
    PresentValues,
    /// With the first revision after this one, such as the `revision()` of an earlier watcher of the same keys.
    After(u64),
}

/// The changes of a revision, or news about the watch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update {
    /// All that one revision did to the watched keys, in its order. Each revision comes once, and whole.
    Changed(Vec<Change>),
    /// The watch is in touch with its group, and has delivered what it had to catch up with.
    CaughtUp,
    /// Changes may be late from now on, until `CaughtUp`. The watch goes on by itself, and leaves none out.
    Interrupted(Interruption),
}

/// A key as a put or a deletion has left it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The key.
    pub key: Vec<u8>,
    /// The whole value, however large it is. `None` after a deletion, which makes the last three numbers 0.
    pub value: Option<Vec<u8>>,
    /// The revision that made the change.
    pub revision: u64,
    /// The revision that created the key.
    pub created: u64,
    /// The number of puts since then.
    pub version: u64,
    /// The lease with which the key ends, or 0.
    pub lease: i64,
}
