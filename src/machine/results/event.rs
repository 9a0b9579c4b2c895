//! An event that a machine has published, and the events for which a command waits.

use alloc::boxed::Box;
use margay_types::{Index, LogTime, SessionId};

/// An event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The entry at which it was published.
    pub index: Index,
    /// Log time of that entry.
    pub time: LogTime,
    /// Tells it from the other events of that entry.
    pub(crate) ordinal: u64,
    /// The encoded event.
    pub bytes: &'a [u8],
}

/// The events that a command of level `Linearizable` has published. Its answer waits until they are received.
#[derive(Debug, PartialEq, Eq)]
pub struct Awaited {
    /// Log time of the command.
    pub time: LogTime,
    /// Each session that got events, with the number of the last one.
    pub receivers: Box<[(SessionId, u64)]>,
}
