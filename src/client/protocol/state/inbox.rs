//! Holds a session's events and query answers until they can be delivered to the application in order.
//!
//! An event (a message from the state machine to the session) may have to wait for the answer to an earlier command.
//! The answer to a query may have to wait for earlier events and commands.

use crate::protocol::keys::QueryKey;
use margay_types::{Index, SequenceNumber};
use std::collections::VecDeque;

/// The most bytes of events that a session holds while they wait for a slow command. Beyond that, the oldest events are
/// dropped. Test: `events_behind_a_slow_command_are_bounded`.
const HELD_BYTES_MAX: usize = 16 << 20;

/// The bytes that each event counts towards `HELD_BYTES_MAX` in addition to its payload.
const OVERHEAD_BYTES: usize = 64;

/// The most unused capacity that `copy_reusing` accepts in a reused buffer.
const UNUSED_BYTES_MAX: usize = 16;

/// Returns a copy of `payload`. Reuses the buffer `spare` only if its capacity is close to the payload's size. Unused
/// capacity does not count towards `HELD_BYTES_MAX`, so it must stay small.
pub(crate) fn copy_reusing(spare: &mut Vec<u8>, payload: &[u8]) -> Vec<u8> {
    if !(payload.len()..=payload.len() + UNUSED_BYTES_MAX).contains(&spare.capacity()) {
        return payload.to_vec();
    }
    payload.clone_into(spare);
    std::mem::take(spare)
}

/// An event that has arrived, but has not been delivered yet.
#[derive(Debug)]
pub(crate) struct HeldEvent {
    pub(crate) number: u64,
    pub(crate) index: Index,
    pub(crate) payload: Vec<u8>,
    /// The session's next unused sequence number at the time the event arrived. Commands from this number on were
    /// submitted after the event, so the event does not wait for them.
    pub(crate) next_sequence: SequenceNumber,
}

/// The answer to a query, held until the events, commands and other held answers that precede it have been delivered.
#[derive(Debug)]
pub(crate) struct HeldAnswer {
    pub(crate) query: QueryKey,
    pub(crate) index: Index,
    /// The number of the last event that must be delivered before this answer.
    pub(crate) events: u64,
    /// The last command that must complete before this answer. The server may answer a `Linearizable` command later
    /// than a query that follows it.
    pub(crate) after_command: SequenceNumber,
    pub(crate) output: Vec<u8>,
}

/// The held events and query answers of one session.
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

    /// Appends an event. Drops the oldest events if the total exceeds `HELD_BYTES_MAX`.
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
        assert_eq!(copy_reusing(&mut spare, &[2]).capacity(), 1);
        let copy = copy_reusing(&mut spare, &[3; 990]);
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
                next_sequence: SequenceNumber::new(2),
            });
        }
        assert_eq!(inbox.oldest().map(|event| event.number), Some(5));
    }
}
