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
use crate::results::event::{Event, Payload, StoredEvent};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use margay_types::LogTime;

/// A buffer that is smaller than this is never shrunk.
const SHRINK_ABOVE_BYTES: usize = 16 << 10;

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
    events: VecDeque<StoredEvent>,
    bytes: u64,
    /// The payloads that no other session shares, one after the other. Their ranges count from the first one ever.
    buffer: Vec<u8>,
    /// Where the buffer begins in that count.
    buffer_from: usize,
}

impl PendingEvents {
    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    /// The newest `count`, oldest first.
    pub(crate) fn newest(&self, count: usize) -> impl Iterator<Item = Event<'_>> {
        let newest = self.events.range(self.events.len() - count..);
        newest.map(|event| Event {
            index: event.index,
            time: event.time,
            ordinal: event.ordinal,
            bytes: match &event.payload {
                Payload::Shared(bytes) => bytes,
                Payload::Within(range) => {
                    &self.buffer[range.start - self.buffer_from..][..range.len()]
                }
            },
        })
    }

    /// Their size, as it counts towards the limits.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds an event. `from` is the buffer of its present holder.
    pub(crate) fn push(&mut self, mut event: StoredEvent, from: &[u8]) {
        if let Payload::Within(range) = &mut event.payload {
            let start = self.buffer_from + self.buffer.len();
            self.buffer.extend_from_slice(&from[range.clone()]);
            *range = start..start + range.len();
        }
        self.bytes += bytes_of(&event);
        self.events.push_back(event);
    }

    /// Drops all but the newest `count`.
    pub(crate) fn keep_newest(&mut self, count: u64) {
        let mut end = None;
        while self.events.len() as u64 > count {
            end = self.pop().or(end);
        }
        self.free_up_to(end);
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
            let end = self.pop();
            self.free_up_to(end);
        }
    }

    /// Returns where its payload ended in the buffer, if it was there.
    fn pop(&mut self) -> Option<usize> {
        let oldest = self.events.pop_front().expect("there are too many");
        self.bytes -= bytes_of(&oldest);
        match oldest.payload {
            Payload::Shared(_) => None,
            Payload::Within(range) => Some(range.end),
        }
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

fn bytes_of(event: &StoredEvent) -> u64 {
    EVENT_OVERHEAD_BYTES + event.payload.len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{Index, Random};

    /// Shared payloads lie between the others, and the buffer moves under all of them.
    #[test]
    fn payloads_stay_what_they_were_and_a_drained_buffer_shrinks() {
        let (mut pending, mut expected) = (PendingEvents::default(), VecDeque::new());
        let mut random = Random::new(1);
        for number in (0..=u8::MAX).cycle().take(3_000) {
            let bytes = alloc::vec![number; 4 * usize::from(number)];
            let event = StoredEvent {
                index: Index::ZERO,
                time: LogTime::ZERO,
                ordinal: 0,
                payload: match random.chance(1, 4) {
                    true => Payload::Shared(bytes[..].into()),
                    false => Payload::Within(0..bytes.len()),
                },
            };
            pending.push(event, &bytes);
            expected.push_back(bytes);
            if random.chance(1, 50) {
                pending.keep_newest(random.below(60));
                expected.drain(..expected.len() - pending.len());
                let stored = pending.newest(pending.len()).map(|it| it.bytes);
                assert!(stored.eq(expected.iter().map(Vec::as_slice)));
            }
        }
        pending.keep_newest(0);
        assert_eq!((pending.bytes(), pending.buffer.len()), (0, 0));
        assert!(pending.buffer.capacity() <= SHRINK_ABOVE_BYTES);
    }
}
