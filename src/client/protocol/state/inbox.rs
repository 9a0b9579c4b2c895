//! The events of a session that have arrived and wait for their turn, and the answers to queries that wait for them.

use crate::protocol::keys::QueryKey;
use margay_types::{Index, SequenceNumber};
use std::collections::VecDeque;

/// Bytes of the events of a session that wait for a slow command. Beyond that, the program loses the oldest.
/// Test: `events_behind_a_slow_command_are_bounded`.
const HELD_BYTES_MAX: usize = 16 << 20;

/// What an event counts in addition to its payload.
const OVERHEAD_BYTES: usize = 64;

/// Memory that a payload may leave unused.
const UNUSED_BYTES_MAX: usize = 16;

/// A copy of a payload. It takes the memory of `spare` if that is about as large, so the bound of an inbox still holds.
pub(crate) fn copy_in(spare: &mut Vec<u8>, payload: &[u8]) -> Vec<u8> {
    if !(payload.len()..=payload.len() + UNUSED_BYTES_MAX).contains(&spare.capacity()) {
        return payload.to_vec();
    }
    payload.clone_into(spare);
    std::mem::take(spare)
}

/// An event that has arrived.
#[derive(Debug)]
pub(crate) struct HeldEvent {
    pub(crate) number: u64,
    pub(crate) index: Index,
    pub(crate) payload: Vec<u8>,
    /// Commands from this number on were submitted after it arrived, so they come after it.
    pub(crate) before: SequenceNumber,
}

/// The answer to a query that has seen events or commands which the program has not.
#[derive(Debug)]
pub(crate) struct HeldAnswer {
    pub(crate) query: QueryKey,
    pub(crate) index: Index,
    /// The last event before it.
    pub(crate) events: u64,
    /// The last command before it. One of level `Linearizable` may be answered later than the query.
    pub(crate) behind: SequenceNumber,
    pub(crate) output: Vec<u8>,
}

/// What waits in one session.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    events: VecDeque<HeldEvent>,
    bytes: usize,
    pub(crate) answers: VecDeque<HeldAnswer>,
}

impl Inbox {
    pub(crate) fn oldest(&self) -> Option<&HeldEvent> {
        self.events.front()
    }

    pub(crate) fn push(&mut self, event: HeldEvent) {
        self.bytes += OVERHEAD_BYTES + event.payload.len();
        self.events.push_back(event);
        while self.bytes > HELD_BYTES_MAX {
            self.pop();
        }
    }

    pub(crate) fn pop(&mut self) -> Option<HeldEvent> {
        let event = self.events.pop_front()?;
        self.bytes -= OVERHEAD_BYTES + event.payload.len();
        Some(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_event_does_not_hold_the_memory_of_a_large_one() {
        let mut spare = vec![1; 1_000];
        assert_eq!(copy_in(&mut spare, &[2]).capacity(), 1);
        let copy = copy_in(&mut spare, &[3; 990]);
        assert_eq!((copy.capacity(), &copy[..]), (1_000, &[3; 990][..]));
    }

    #[test]
    fn events_behind_a_slow_command_are_bounded() {
        let mut inbox = Inbox::default();
        for number in 1..=20 {
            let payload = vec![0; (1 << 20) - OVERHEAD_BYTES];
            inbox.push(HeldEvent {
                number,
                index: Index::ZERO,
                payload,
                before: SequenceNumber::new(2),
            });
        }
        assert_eq!(inbox.oldest().map(|event| event.number), Some(5));
    }
}
