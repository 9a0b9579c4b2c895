//! One client's exactly-once context: which of its commands were applied, and what came of them.
//!
//! ```text
//!   sequence numbers   1 ... ───────┬───────────────────┬─────────────
//!                      output gone  │   output is kept  │ not applied
//!                           acknowledged_below       applied + 1
//! ```
//!
//! Invariants:
//! * `outputs` are those of `acknowledged_below..=applied`, without a hole: whatever took a number
//!   has an output, were it only the code that says why there is none. So their count tells the
//!   applied number.
//! * Neither of the two ever goes back.
//! * `cached_bytes` is the sum over `outputs`.

use crate::entries::command_digest::CommandDigest;
use crate::entries::limits::OUTPUT_OVERHEAD_BYTES;
use crate::results::code::Code;
use crate::results::event::Awaited;
use crate::sessions::pending_events::{PendingEvents, PendingEventsIter};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use margay_types::Overflow;
use margay_types::mutant::{self, Mutant};
use margay_types::{ClientId, Index, LogTime, SequenceNumber, SessionId};

/// Outputs up to this size live inside the table.
const INLINE_BYTES: usize = 32;
/// What a kept output needs for each session that it waits for.
const RECEIVER_BYTES: u64 = 16;
/// A queue of outputs that is smaller than this is never shrunk.
const OUTPUTS_SHRINK_ABOVE: usize = 16;

/// The bytes of a kept output.
#[derive(Clone, Debug)]
enum Bytes {
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES],
    },
    Shared(Arc<[u8]>),
    /// The answer waits for these events, under any later leader, too.
    Awaiting(Arc<[u8]>, Arc<Awaited>),
}

/// The result of a command.
#[derive(Clone, Debug)]
pub(crate) struct CachedOutput {
    /// The index of its entry.
    pub(crate) index: Index,
    /// The session's event counter before it ran.
    pub(crate) event_counter: u64,
    /// The result code.
    pub(crate) code: Code,
    /// That of its command. Unknown if the command was applied before rules 12.
    pub(crate) digest: CommandDigest,
    bytes: Bytes,
}

impl CachedOutput {
    pub(crate) fn new(index: Index, event_counter: u64, code: Code, output: &[u8]) -> Self {
        let bytes = match u8::try_from(output.len()) {
            Ok(length) if output.len() <= INLINE_BYTES => {
                let mut bytes = [0; INLINE_BYTES];
                bytes[..output.len()].copy_from_slice(output);
                Bytes::Inline { length, bytes }
            }
            Ok(_) | Err(_) => Bytes::Shared(Arc::from(output)),
        };
        Self {
            index,
            event_counter,
            code,
            digest: CommandDigest::UNKNOWN,
            bytes,
        }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        match &self.bytes {
            Bytes::Inline { length, bytes } => &bytes[..usize::from(*length)],
            Bytes::Shared(bytes) | Bytes::Awaiting(bytes, _) => bytes,
        }
    }

    /// The same result, which is answered when these events are received.
    pub(crate) fn awaiting(self, awaited: Awaited) -> Self {
        let bytes = Bytes::Awaiting(Arc::from(self.bytes()), Arc::new(awaited));
        Self { bytes, ..self }
    }

    pub(crate) fn awaited(&self) -> Option<&Arc<Awaited>> {
        match &self.bytes {
            Bytes::Awaiting(_, awaited) => Some(awaited),
            Bytes::Inline { .. } | Bytes::Shared(_) => None,
        }
    }

    pub(crate) fn cached_bytes(&self) -> u64 {
        let receivers = self.awaited().map_or(0, |it| it.receivers.len() as u64);
        OUTPUT_OVERHEAD_BYTES + self.bytes().len() as u64 + receivers * RECEIVER_BYTES
    }
}

/// The state of a sequence number in its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceStatus {
    /// Applied already.
    Duplicate,
    /// The one to be applied next.
    Next,
    /// One before it is missing.
    Ahead,
}

/// A session's part of the table.
///
/// The order of the fields is the order in memory: those that every command needs are in one cache line.
#[derive(Clone, Debug)]
#[repr(C, align(64))]
pub(crate) struct Session {
    outputs: VecDeque<CachedOutput>,
    acknowledged_below: SequenceNumber,
    cached_bytes: u64,
    /// Log time of the last entry of its client. The start of a new term may count as a later sign.
    pub(crate) refreshed: LogTime,
    /// Events that were published to it.
    pub(crate) event_counter: u64,
    /// The last event its client has received.
    pub(crate) events_received: u64,
    /// The index of the entry that opened it.
    pub(crate) id: SessionId,
    /// The client that opened it.
    pub(crate) client: ClientId,
    /// With which attempt.
    pub(crate) attempt: u64,
    /// How long it lives without a sign of its client.
    pub(crate) timeout_ns: u64,
    /// The events that its client may still need; `None` if there are none.
    pub(crate) pending: Option<Box<PendingEvents>>,
    pub(crate) overflow: Overflow,
    /// An operator has ended it, at the time in `refreshed`: see `revoking.rs`.
    pub(crate) is_revoked: bool,
}

impl Session {
    pub(crate) fn new(
        id: SessionId,
        client: ClientId,
        attempt: u64,
        timeout_ns: u64,
        now: LogTime,
    ) -> Self {
        Self {
            id,
            client,
            attempt,
            timeout_ns,
            refreshed: now,
            events_received: 0,
            event_counter: 0,
            pending: None,
            overflow: Overflow::default(),
            is_revoked: false,
            acknowledged_below: SequenceNumber::new(1),
            cached_bytes: 0,
            outputs: VecDeque::new(),
        }
    }

    /// The highest number that was applied.
    pub(crate) fn applied(&self) -> SequenceNumber {
        SequenceNumber::new(self.acknowledged_below.number() + self.outputs.len() as u64 - 1)
    }

    /// The lowest number whose output is kept.
    pub(crate) fn acknowledged_below(&self) -> SequenceNumber {
        self.acknowledged_below
    }

    /// Size of its kept outputs in bytes.
    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cached_bytes
    }

    /// Size of the outputs that remain once those below `below` are dropped.
    pub(crate) fn kept_bytes(&self, below: SequenceNumber) -> u64 {
        let gone = below
            .number()
            .saturating_sub(self.acknowledged_below.number());
        let gone = usize::try_from(gone).unwrap_or(usize::MAX);
        let kept = self.outputs.iter().skip(gone);
        let kept_bytes = kept.map(CachedOutput::cached_bytes).sum();
        assert!(
            kept_bytes <= self.cached_bytes,
            "session {} would keep {kept_bytes} bytes of {}",
            self.id,
            self.cached_bytes
        );
        kept_bytes
    }

    /// The kept outputs, from `acknowledged_below` up.
    pub(crate) fn outputs(&self) -> impl ExactSizeIterator<Item = &CachedOutput> {
        self.outputs.iter()
    }

    /// Begins to fetch the output that the next command acknowledges.
    #[inline]
    pub(crate) fn prefetch_outputs(&self) {
        if let Some(oldest) = self.outputs.front() {
            crate::shared::prefetch_ends(oldest);
        }
    }

    /// Puts a session back as a checkpoint has it. The outputs follow by `cache_output`.
    pub(crate) fn starting_at(mut self, acknowledged_below: SequenceNumber) -> Self {
        assert!(
            self.outputs.is_empty(),
            "session {} has applied something already",
            self.id
        );
        assert!(
            acknowledged_below.number() > 0,
            "sequence numbers of session {} start at 1",
            self.id
        );
        self.acknowledged_below = acknowledged_below;
        self
    }

    /// The state of a sequence number.
    pub(crate) fn sequence_status(&self, sequence: SequenceNumber) -> SequenceStatus {
        let applied = self.applied();
        if sequence <= applied {
            SequenceStatus::Duplicate
        } else if sequence == applied.next() {
            SequenceStatus::Next
        } else {
            SequenceStatus::Ahead
        }
    }

    /// The result of an applied command, unless the client has acknowledged it.
    pub(crate) fn output(&self, sequence: SequenceNumber) -> Option<&CachedOutput> {
        let position = sequence
            .number()
            .checked_sub(self.acknowledged_below.number())?;
        self.outputs.get(usize::try_from(position).ok()?)
    }

    /// The client was heard from.
    pub(crate) fn on_heard(&mut self, now: LogTime) {
        assert!(
            self.refreshed <= now,
            "session {} was heard from at {}, and again at {now}",
            self.id,
            self.refreshed
        );
        self.refreshed = now;
    }

    /// The client has received the events up to this one.
    pub(crate) fn on_received(&mut self, received: u64) {
        self.events_received = self.events_received.max(received.min(self.event_counter));
        if let Some(pending) = &mut self.pending {
            pending.keep_newest(self.event_counter - self.events_received);
        }
    }

    /// Frees the queue of its events, if that is empty. A session that sends commands keeps it for the next ones.
    pub(crate) fn free_empty_queue(&mut self) {
        self.pending.take_if(|pending| pending.len() == 0);
    }

    /// Size of its pending events in bytes.
    pub(crate) fn event_bytes(&self) -> u64 {
        self.pending.as_ref().map_or(0, |pending| pending.bytes())
    }

    /// Is the event behind `number` lost, although the session would rather end than lose one?
    pub(crate) fn is_cut_off_at(&self, number: u64) -> bool {
        let kept = self.pending.as_ref().map_or(0, |it| it.len() as u64);
        self.overflow == Overflow::EndSession && kept > 0 && number < self.event_counter - kept
    }

    /// Its pending events with numbers above `number`.
    #[inline]
    pub(crate) fn events_after(&self, number: u64) -> PendingEventsIter<'_> {
        let count = self.event_counter.saturating_sub(number);
        let pending = self.pending.as_ref();
        pending.map_or_else(PendingEventsIter::none, |it| {
            it.newest(count, self.event_counter)
        })
    }

    /// Drops the outputs below `below`, and says how many bytes that freed.
    #[inline(always)]
    pub(crate) fn acknowledge(&mut self, below: SequenceNumber) -> u64 {
        let below = if mutant::is(Mutant::OutputsDroppedEarly) {
            self.applied().next()
        } else {
            below
        };
        // An empty queue goes on shrinking.
        if below <= self.acknowledged_below && !self.outputs.is_empty() {
            return 0;
        }
        let below = below.min(self.applied().next());
        let mut freed = 0;
        while self.acknowledged_below < below {
            let output = self
                .outputs
                .pop_front()
                .expect("outputs reach up to the applied number");
            freed += output.cached_bytes();
            self.acknowledged_below = self.acknowledged_below.next();
        }
        self.cached_bytes -= freed;
        if self.outputs.is_empty() {
            // The next one is kept where the first one was: that memory is still near.
            self.outputs.clear();
        }
        let capacity = self.outputs.capacity();
        if capacity > OUTPUTS_SHRINK_ABOVE && self.outputs.len() < capacity / 4 {
            self.outputs.shrink_to(capacity / 2);
        }
        freed
    }

    /// The next number was applied: keeps what came of it, and says how many bytes that took.
    #[inline(always)]
    pub(crate) fn cache_output(&mut self, output: CachedOutput) -> u64 {
        let bytes = output.cached_bytes();
        let newest = self.outputs.back().map(|newest| newest.index);
        assert!(
            newest < Some(output.index),
            "session {} applied a command at {newest:?}, and its next one at {}",
            self.id,
            output.index
        );
        self.cached_bytes += bytes;
        self.outputs.push_back(output);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session_with(outputs: u64) -> Session {
        let mut session = Session::new(SessionId::new(1), ClientId::ZERO, 1, 5, LogTime::ZERO);
        for number in 1..=outputs {
            session.cache_output(CachedOutput::new(
                Index::new(number),
                0,
                Code::Output,
                &[7; 40],
            ));
        }
        session
    }

    #[test]
    fn an_acknowledgement_drops_outputs_and_never_goes_back() {
        let mut session = session_with(5);
        assert_eq!(
            session.acknowledge(SequenceNumber::new(3)),
            2 * (40 + OUTPUT_OVERHEAD_BYTES)
        );
        assert_eq!(session.acknowledge(SequenceNumber::new(2)), 0);
        assert!(session.output(SequenceNumber::new(2)).is_none());
        assert_eq!(
            session.output(SequenceNumber::new(3)).unwrap().index,
            Index::new(3)
        );
    }

    #[test]
    fn nothing_is_acknowledged_that_was_not_applied() {
        let mut session = session_with(2);
        session.acknowledge(SequenceNumber::new(100));
        assert_eq!(session.acknowledged_below(), SequenceNumber::new(3));
        assert_eq!(
            session.sequence_status(SequenceNumber::new(3)),
            SequenceStatus::Next
        );
        assert_eq!(session.cached_bytes(), 0);
    }

    #[test]
    fn what_would_be_kept_is_what_an_acknowledgement_keeps() {
        for below in [0, 1, 3, 6, 100] {
            let mut session = session_with(5);
            let told = session.kept_bytes(SequenceNumber::new(below));
            session.acknowledge(SequenceNumber::new(below));
            assert_eq!(told, session.cached_bytes(), "below {below}");
        }
    }

    #[test]
    fn small_and_large_outputs_come_back_as_they_were() {
        for length in [0, 31, 32, 33, 300] {
            let bytes = alloc::vec![9; length];
            let output = CachedOutput::new(Index::new(1), 0, Code::Output, &bytes);
            assert_eq!(output.bytes(), bytes);
        }
    }
}
