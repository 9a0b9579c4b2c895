//! An event that a machine has published, and the events for which a command waits.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ops::Range;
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

/// An event as it is stored.
#[derive(Clone, Debug)]
pub(crate) struct StoredEvent {
    pub(crate) index: Index,
    pub(crate) time: LogTime,
    pub(crate) ordinal: u64,
    pub(crate) payload: Payload,
}

/// Where the bytes of an event are.
#[derive(Clone, Debug)]
pub(crate) enum Payload {
    /// All sessions that got it from one call of `publish` share them.
    Shared(Arc<[u8]>),
    /// In a buffer of whoever holds the event. A small event for one session so needs no allocation.
    Within(Range<usize>),
}

impl Payload {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Shared(bytes) => bytes.len(),
            Self::Within(range) => range.len(),
        }
    }
}

/// The events that a command of level `Linearizable` has published. Its answer waits until they are received.
#[derive(Debug, PartialEq, Eq)]
pub struct Awaited {
    /// Log time of the command.
    pub time: LogTime,
    /// Each session that got events, with the number of the last one.
    pub receivers: Box<[(SessionId, u64)]>,
}
