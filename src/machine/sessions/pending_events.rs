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
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::{Index, LogTime};

/// A buffer that is smaller than this is never shrunk.
const SHRINK_ABOVE_BYTES: usize = 16 << 10;

/// What the pending events of one session may be at present.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) bytes_max: u64,
    /// Events from before this time are too old.
    pub(crate) since: LogTime,
}

/// An event without its bytes. It owns nothing, so any number of them are dropped without a look at them.
#[derive(Clone, Copy, Debug)]
struct EventHeader {
    index: Index,
    time: LogTime,
    ordinal: u64,
    /// Where its bytes begin in the buffer, or which of the shared payloads they are.
    at: usize,
    length: u32,
    is_shared: bool,
}

/// The newest events of a session, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingEvents {
    events: VecDeque<EventHeader>,
    bytes: u64,
    /// The payloads that no other session shares, one after the other. They need no allocation.
    buffer: Vec<u8>,
    /// Bytes that have left the front of the buffer. The positions in the heads include them.
    buffer_from: usize,
    /// The payloads that all receivers of one call of `publish` share.
    shared: VecDeque<Arc<[u8]>>,
    /// Payloads that have left the front of those.
    shared_from: usize,
}

/// Some pending events with their numbers, oldest first.
pub(crate) struct PendingEventsIter<'a> {
    pending: Option<&'a PendingEvents>,
    next: usize,
    /// The number of the event before all that are pending.
    before: u64,
}

impl PendingEventsIter<'_> {
    pub(crate) const fn none() -> Self {
        Self {
            pending: None,
            next: 0,
            before: 0,
        }
    }
}

impl<'a> Iterator for PendingEventsIter<'a> {
    type Item = (u64, Event<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let pending = self.pending?;
        let head = pending.events.get(self.next)?;
        self.next += 1;
        let event = Event {
            index: head.index,
            time: head.time,
            ordinal: head.ordinal,
            bytes: match head.is_shared {
                true => &pending.shared[head.at - pending.shared_from],
                false => &pending.buffer[head.at - pending.buffer_from..][..head.length as usize],
            },
        };
        Some((self.before + self.next as u64, event))
    }
}

impl PendingEvents {
    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    /// The newest `count`, or all if they are fewer. The very newest has the number `last`.
    #[inline]
    pub(crate) fn newest(&self, count: u64, last: u64) -> PendingEventsIter<'_> {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        PendingEventsIter {
            pending: Some(self),
            next: self.len().saturating_sub(count),
            before: last - self.len() as u64,
        }
    }

    /// Their size, as it counts towards the limits.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds an event, and returns its size. Its bytes are copied unless they are shared.
    #[inline]
    pub(crate) fn push(&mut self, event: &Event, shared: Option<&Arc<[u8]>>) -> u64 {
        let head = EventHeader {
            index: event.index,
            time: event.time,
            ordinal: event.ordinal,
            at: match shared {
                Some(_) => self.shared_from + self.shared.len(),
                None => self.buffer_from + self.buffer.len(),
            },
            length: u32::try_from(event.bytes.len()).expect("an event is at most 64 KiB"),
            is_shared: shared.is_some(),
        };
        self.events.push_back(head);
        match shared {
            Some(shared) => self.shared.push_back(Arc::clone(shared)),
            None => self.buffer.extend_from_slice(event.bytes),
        }
        self.bytes += bytes_of(&head);
        bytes_of(&head)
    }

    /// Drops all but the newest `count`.
    pub(crate) fn keep_newest(&mut self, count: u64) {
        if count == 0 {
            self.events.clear();
            self.shared.clear();
            self.bytes = 0;
            return self.free_up_to(Some(self.buffer_from + self.buffer.len()));
        }
        let mut end = None;
        while self.events.len() as u64 > count {
            end = self.pop().or(end);
        }
        self.free_up_to(end);
    }

    /// Are they too many, too large or too old?
    pub(crate) fn exceeds(&self, bounds: Bounds) -> bool {
        let is_old = self.events.front().is_some_and(|it| it.time < bounds.since);
        let is_large = self.bytes > bounds.bytes_max && self.events.len() > 1;
        is_old || is_large || self.events.len() > PENDING_EVENTS_MAX
    }

    /// Drops the oldest until the rest is within the bounds.
    pub(crate) fn drop_oldest(&mut self, bounds: Bounds) {
        while self.events.len() > 1 && self.exceeds(bounds) {
            let end = self.pop();
            self.free_up_to(end);
        }
    }

    /// Returns where its payload ended in the buffer, if it was there.
    fn pop(&mut self) -> Option<usize> {
        let oldest = self.events.pop_front().expect("there are too many");
        self.bytes -= bytes_of(&oldest);
        if !oldest.is_shared {
            return Some(oldest.at + oldest.length as usize);
        }
        self.shared.pop_front();
        self.shared_from += 1;
        None
    }

    /// Nothing in the buffer before `end` is needed. The rest moves to the front when it is the smaller part.
    fn free_up_to(&mut self, end: Option<usize>) {
        let Some(end) = end else { return };
        let dead_bytes = end - self.buffer_from;
        if 2 * dead_bytes < self.buffer.len() {
            return;
        }
        self.buffer.drain(..dead_bytes);
        self.buffer_from = end;
        if self.buffer.capacity() > SHRINK_ABOVE_BYTES.max(8 * self.buffer.len()) {
            self.buffer
                .shrink_to(SHRINK_ABOVE_BYTES.max(2 * self.buffer.len()));
        }
    }
}

fn bytes_of(head: &EventHeader) -> u64 {
    EVENT_OVERHEAD_BYTES + u64::from(head.length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Random;

    /// Shared payloads lie between the others, and the buffer moves under all of them.
    #[test]
    fn payloads_stay_what_they_were_and_a_drained_buffer_shrinks() {
        let (mut pending, mut expected) = (PendingEvents::default(), VecDeque::new());
        let mut random = Random::new(1);
        for number in (0..=u8::MAX).cycle().take(3_000) {
            let bytes = alloc::vec![number; 4 * usize::from(number)];
            let event = Event {
                index: Index::ZERO,
                time: LogTime::ZERO,
                ordinal: 0,
                bytes: &bytes,
            };
            let shared = random.chance(1, 4).then(|| Arc::from(&bytes[..]));
            pending.push(&event, shared.as_ref());
            expected.push_back(bytes);
            if random.chance(1, 50) {
                pending.keep_newest(random.below(60).saturating_sub(10));
                expected.drain(..expected.len() - pending.len());
                let stored = pending.newest(u64::MAX, 3_000).map(|(_, it)| it.bytes);
                assert!(stored.eq(expected.iter().map(Vec::as_slice)));
            }
        }
        pending.keep_newest(0);
        assert_eq!((pending.bytes(), pending.buffer.len()), (0, 0));
        assert!(pending.shared.is_empty());
        assert!(pending.buffer.capacity() <= SHRINK_ABOVE_BYTES);
    }
}
