//! The events of a session that its client may still need.
//!
//! ```text
//!   numbers   1 ... ─────────┬──────────────┬─────────────────┐
//!                   received │ lost, if any │ kept here       │
//!                     events_received                   event_counter
//! ```
//!
//! The newest event stays until it is received, whatever the bounds say. So an event always follows a loss, and tells
//! the client of it.

use crate::entries::limits::{EVENT_OVERHEAD_BYTES, PENDING_EVENTS_MAX};
use crate::results::event::Event;
use alloc::collections::VecDeque;
use margay_types::LogTime;

/// What the pending events of one session may be at present.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) bytes_max: u64,
    /// Events from before this time are too old.
    pub(crate) since: LogTime,
}

/// The newest events of a session, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingEvents {
    events: VecDeque<Event>,
    bytes: u64,
}

impl PendingEvents {
    pub(crate) fn all(&self) -> &VecDeque<Event> {
        &self.events
    }

    /// Their size, as it counts towards the limits.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn push(&mut self, event: Event) {
        self.bytes += bytes_of(&event);
        self.events.push_back(event);
    }

    /// Drops all but the newest `count`.
    pub(crate) fn keep_newest(&mut self, count: u64) {
        while self.events.len() as u64 > count {
            self.pop();
        }
    }

    /// Are they too many, too large or too old?
    pub(crate) fn is_beyond(&self, bounds: Bounds) -> bool {
        let is_old = self.events.front().is_some_and(|it| it.time < bounds.since);
        let is_large = self.bytes > bounds.bytes_max && self.events.len() > 1;
        is_old || is_large || self.events.len() > PENDING_EVENTS_MAX
    }

    /// Drops the oldest until the rest is within the bounds.
    pub(crate) fn lose_oldest(&mut self, bounds: Bounds) {
        while self.events.len() > 1 && self.is_beyond(bounds) {
            self.pop();
        }
    }

    fn pop(&mut self) {
        let oldest = self.events.pop_front().expect("there are too many");
        self.bytes -= bytes_of(&oldest);
    }
}

fn bytes_of(event: &Event) -> u64 {
    EVENT_OVERHEAD_BYTES + event.bytes.len() as u64
}
