//! An *event* is a notification that a state machine publishes to client sessions. This file defines `Event` itself,
//! and `Awaited`, which lists the events that must be received before a command is answered.

use alloc::boxed::Box;
use margay_types::{Index, LogTime, SessionId};

/// An event that a state machine has published to one or more sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event<'a> {
    /// The index of the entry that published the event.
    pub index: Index,
    /// The log time (the group's replicated clock) of the entry that published the event.
    pub time: LogTime,
    /// The number that distinguishes the event from the other events of the same entry.
    pub(crate) ordinal: u64,
    /// The encoded event.
    pub bytes: &'a [u8],
}

/// The events that a command of the consistency level `Linearizable` has published. The answer to the command waits
/// until clients have received them. The wait is limited by `Machine::EVENT_WAIT_MS_MAX`.
#[derive(Debug, PartialEq, Eq)]
pub struct Awaited {
    /// The log time (the group's replicated clock) of the command.
    pub time: LogTime,
    /// The sessions to which the command published events. Each is paired with the sequence number of the last event
    /// that the command published to it.
    pub receivers: Box<[(SessionId, u64)]>,
}
