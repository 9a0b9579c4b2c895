//! Stores a session's *pending events*: the notifications from the state machine that its client has not acknowledged
//! yet.
//!
//! A client that reconnects may need these events again. The queue is bounded in count, size and age, so a slow client
//! can lose the oldest ones. A session's events are numbered from 1, and form three consecutive ranges:
//!
//! 1. the events that the client has acknowledged;
//! 2. the events that were lost, if any;
//! 3. the events that are stored here.
//!
//! The newest event is stored until it is acknowledged, even if it exceeds the bounds. So a loss is always followed by
//! an event, whose number reveals the gap to the client.

use crate::entries::limits::{EVENT_OVERHEAD_BYTES, PENDING_EVENTS_MAX};
use crate::results::event::Event;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use margay_types::{Index, LogTime};

/// `PendingEvents::buffer` is never shrunk below this capacity.
const SHRINK_ABOVE_BYTES: usize = 16 << 10;

/// The current limits on the size and age of one session's pending events.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) bytes_max: u64,
    /// Events that were published before this time are too old.
    pub(crate) since: LogTime,
}

/// An event without its payload. It has no destructor, so any number of headers can be dropped in constant time.
#[derive(Clone, Copy, Debug)]
struct EventHeader {
    index: Index,
    time: LogTime,
    ordinal: u64,
    /// The position of the payload: in `PendingEvents::shared` if `is_shared`, and otherwise in
    /// `PendingEvents::buffer`. It does not change when older payloads are removed. To get the current index, subtract
    /// `shared_base` or `buffer_base`.
    at: usize,
    length: u32,
    is_shared: bool,
}

/// The pending events of one session, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingEvents {
    events: VecDeque<EventHeader>,
    /// The total size of the events, including a fixed overhead for each.
    bytes: u64,
    /// The concatenated payloads of the events that are not shared. Copying them here avoids an allocation for each
    /// event.
    buffer: Vec<u8>,
    /// The number of bytes that were removed from the front of `buffer`.
    buffer_base: usize,
    /// The reference-counted payloads, which all receivers of an event share.
    shared: VecDeque<Arc<[u8]>>,
    /// The number of payloads that `pop` has removed from the front of `shared`.
    shared_base: usize,
}

/// An iterator over pending events and their numbers, oldest first.
pub(crate) struct PendingEventsIter<'a> {
    pending: Option<&'a PendingEvents>,
    next: usize,
    /// The number of the event that precedes the oldest stored event.
    base_number: u64,
}

impl PendingEventsIter<'_> {
    pub(crate) const fn empty() -> Self {
        Self {
            pending: None,
            next: 0,
            base_number: 0,
        }
    }
}

impl<'a> Iterator for PendingEventsIter<'a> {
    type Item = (u64, Event<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let pending = self.pending?;
        let header = pending.events.get(self.next)?;
        self.next += 1;
        let event = Event {
            index: header.index,
            time: header.time,
            ordinal: header.ordinal,
            bytes: match header.is_shared {
                true => &pending.shared[header.at - pending.shared_base],
                false => {
                    &pending.buffer[header.at - pending.buffer_base..][..header.length as usize]
                }
            },
        };
        Some((self.base_number + self.next as u64, event))
    }
}

impl PendingEvents {
    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    /// Returns the newest `count` events, or all events if there are fewer. `newest_number` is the number of the newest
    /// event.
    #[inline]
    pub(crate) fn newest(&self, count: u64, newest_number: u64) -> PendingEventsIter<'_> {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        PendingEventsIter {
            pending: Some(self),
            next: self.len().saturating_sub(count),
            base_number: newest_number - self.len() as u64,
        }
    }

    /// Returns the total size of the events as it counts towards the limits, including overhead.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Appends an event, and returns its size including overhead. If `shared` is given, it holds the payload. Otherwise
    /// the payload is copied from `event`.
    #[inline]
    pub(crate) fn push(&mut self, event: &Event, shared: Option<&Arc<[u8]>>) -> u64 {
        let header = EventHeader {
            index: event.index,
            time: event.time,
            ordinal: event.ordinal,
            at: match shared {
                Some(_) => self.shared_base + self.shared.len(),
                None => self.buffer_base + self.buffer.len(),
            },
            length: u32::try_from(event.bytes.len()).expect("an event is at most 64 KiB"),
            is_shared: shared.is_some(),
        };
        self.events.push_back(header);
        match shared {
            Some(shared) => self.shared.push_back(Arc::clone(shared)),
            None => self.buffer.extend_from_slice(event.bytes),
        }
        self.bytes += charged_bytes(&header);
        charged_bytes(&header)
    }

    /// Drops all events except the newest `count`.
    pub(crate) fn keep_newest(&mut self, count: u64) {
        if count == 0 {
            self.events.clear();
            self.shared.clear();
            self.bytes = 0;
            return self.free_up_to(Some(self.buffer_base + self.buffer.len()));
        }
        let mut end = None;
        while self.events.len() as u64 > count {
            end = self.pop().or(end);
        }
        self.free_up_to(end);
    }

    /// Returns whether the events are too many, too large in total, or too old. A single event is never too large.
    pub(crate) fn exceeds(&self, bounds: Bounds) -> bool {
        let is_old = self.events.front().is_some_and(|it| it.time < bounds.since);
        let is_large = self.bytes > bounds.bytes_max && self.events.len() > 1;
        is_old || is_large || self.events.len() > PENDING_EVENTS_MAX
    }

    /// Drops the oldest events until the rest are within `bounds`, or only one is left.
    pub(crate) fn drop_oldest(&mut self, bounds: Bounds) {
        while self.events.len() > 1 && self.exceeds(bounds) {
            let end = self.pop();
            self.free_up_to(end);
        }
    }

    /// Removes the oldest event. Returns the position at which its payload ends in `buffer`, or `None` if the payload
    /// is shared.
    fn pop(&mut self) -> Option<usize> {
        let oldest = self.events.pop_front().expect("there are too many");
        self.bytes -= charged_bytes(&oldest);
        if !oldest.is_shared {
            return Some(oldest.at + oldest.length as usize);
        }
        self.shared.pop_front();
        self.shared_base += 1;
        None
    }

    /// Frees the bytes of `buffer` before the position `end`, but only if they make up at least half of the buffer.
    /// Freeing them moves the remaining bytes to the front. Does nothing if `end` is `None`.
    fn free_up_to(&mut self, end: Option<usize>) {
        let Some(end) = end else { return };
        let dead_bytes = end - self.buffer_base;
        if 2 * dead_bytes < self.buffer.len() {
            return;
        }
        self.buffer.drain(..dead_bytes);
        self.buffer_base = end;
        if self.buffer.capacity() > SHRINK_ABOVE_BYTES.max(8 * self.buffer.len()) {
            self.buffer
                .shrink_to(SHRINK_ABOVE_BYTES.max(2 * self.buffer.len()));
        }
    }
}

fn charged_bytes(header: &EventHeader) -> u64 {
    EVENT_OVERHEAD_BYTES + u64::from(header.length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::Random;

    /// Mixes shared and copied payloads, and drops old events so that the buffer is compacted.
    #[test]
    fn payloads_stay_intact_and_a_drained_buffer_shrinks() {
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
