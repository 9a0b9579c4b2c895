//! Holds the state of one client session: which of its commands were applied, their results, and its events
//! (notifications from the state machine).
//!
//! A client may retry a command, and must then get the first result instead of a second execution. So the client gives
//! its commands sequence numbers from 1, and the session caches each output until the client acknowledges it:
//!
//! ```text
//!   sequence number                  state of the command
//!   below acknowledged_below         applied; output acknowledged and dropped
//!   acknowledged_below..=applied     applied; output cached
//!   above applied                    not applied
//! ```
//!
//! Invariants:
//! * `outputs` has one element for each number in `acknowledged_below..=applied`, so `applied` is computed from its
//!   length. A command that an operator skipped or its client abandoned has an element too, with only a result code.
//! * Neither `acknowledged_below` nor `applied` ever decreases.
//! * `cached_bytes` is the total size of `outputs`.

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

/// Outputs up to this size are stored inline, without an allocation.
const INLINE_BYTES: usize = 32;
/// The cache size that is charged for each session that an output waits for (see `Bytes::Awaiting`).
const RECEIVER_BYTES: u64 = 16;
/// The queue of outputs is shrunk only if its capacity is above this number.
const OUTPUTS_SHRINK_ABOVE: usize = 16;

/// The bytes of a cached output.
#[derive(Clone, Debug)]
enum Bytes {
    Inline {
        length: u8,
        bytes: [u8; INLINE_BYTES],
    },
    Shared(Arc<[u8]>),
    /// The output of a linearizable command, with a list of the events that the command has published. The output is
    /// held back until the receivers of those events have got them, or a time limit has passed. The list is cached with
    /// the output, so that a later leader holds the output back too.
    Awaiting(Arc<[u8]>, Arc<Awaited>),
}

/// The result of a command, cached until the client acknowledges it.
#[derive(Clone, Debug)]
pub(crate) struct CachedOutput {
    /// The index of the command's entry.
    pub(crate) index: Index,
    /// The number of events that had been published to the session before the command ran.
    pub(crate) event_counter: u64,
    /// The result code.
    pub(crate) code: Code,
    /// The hash of the command. It is `UNKNOWN` in two cases: the command is the no-op `SKIP`, or it was applied before
    /// the cluster version that introduced these hashes (`Rules::GRACE`).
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

    /// Attaches the events that must be received before this result is sent to the client.
    pub(crate) fn with_awaited(self, awaited: Awaited) -> Self {
        let bytes = Bytes::Awaiting(Arc::from(self.bytes()), Arc::new(awaited));
        Self { bytes, ..self }
    }

    pub(crate) fn awaited(&self) -> Option<&Arc<Awaited>> {
        match &self.bytes {
            Bytes::Awaiting(_, awaited) => Some(awaited),
            Bytes::Inline { .. } | Bytes::Shared(_) => None,
        }
    }

    /// Returns the size with which this output counts towards the limits of the cache, including overhead.
    pub(crate) fn cached_bytes(&self) -> u64 {
        let receivers = self.awaited().map_or(0, |it| it.receivers.len() as u64);
        OUTPUT_OVERHEAD_BYTES + self.bytes().len() as u64 + receivers * RECEIVER_BYTES
    }
}

/// The position of a sequence number relative to those that its session has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceStatus {
    /// The number was already applied.
    Duplicate,
    /// The number is the next one to apply.
    Next,
    /// The number is too high, because an earlier one has not been applied.
    Ahead,
}

/// The replicated state of one open session.
///
/// The fields are laid out in declaration order, so that those up to `event_counter` share the first cache line. A
/// command also reads `id` and `is_revoked`, which are in the second.
#[derive(Clone, Debug)]
#[repr(C, align(64))]
pub(crate) struct Session {
    outputs: VecDeque<CachedOutput>,
    acknowledged_below: SequenceNumber,
    cached_bytes: u64,
    /// The log time (the group's replicated clock) of the client's last logged activity, or of the session's
    /// revocation. The timeout may count from a later time, for example after a new term has begun (see `floors.rs`).
    pub(crate) active_at: LogTime,
    /// The number of events that were published to the session.
    pub(crate) event_counter: u64,
    /// The number of the last event that the client has acknowledged through the log.
    pub(crate) events_received: u64,
    /// The session's id, which is the index of the entry that opened it.
    pub(crate) id: SessionId,
    /// The client that opened the session.
    pub(crate) client: ClientId,
    /// A client numbers its attempts to open a session. This is the number of the attempt that opened this one.
    pub(crate) attempt: u64,
    /// How long the session stays open while its client is silent.
    pub(crate) timeout_ns: u64,
    /// The events that the client has not acknowledged. The queue is allocated on demand, and may be empty.
    pub(crate) pending: Option<Box<PendingEvents>>,
    /// What happens when the unacknowledged events exceed their limits.
    pub(crate) overflow: Overflow,
    /// Whether an operator has revoked the session. Its client can then no longer use it, but it stays open for at
    /// least one more timeout before it expires (see `revoking.rs`).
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
            active_at: now,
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

    /// Returns the highest sequence number that was applied.
    pub(crate) fn applied(&self) -> SequenceNumber {
        SequenceNumber::new(self.acknowledged_below.number() + self.outputs.len() as u64 - 1)
    }

    /// Returns the sequence number below which all outputs have been acknowledged and dropped.
    pub(crate) fn acknowledged_below(&self) -> SequenceNumber {
        self.acknowledged_below
    }

    /// Returns the total size of the cached outputs, in bytes.
    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cached_bytes
    }

    /// Returns the total size of the outputs that would remain if those with sequence numbers below `below` were
    /// dropped.
    pub(crate) fn cached_bytes_from(&self, below: SequenceNumber) -> u64 {
        let dropped = below
            .number()
            .saturating_sub(self.acknowledged_below.number());
        let dropped = usize::try_from(dropped).unwrap_or(usize::MAX);
        let kept = self.outputs.iter().skip(dropped);
        let cached_bytes_from = kept.map(CachedOutput::cached_bytes).sum();
        assert!(
            cached_bytes_from <= self.cached_bytes,
            "session {} would keep {cached_bytes_from} bytes of {}",
            self.id,
            self.cached_bytes
        );
        cached_bytes_from
    }

    /// Returns the cached outputs, in ascending order from `acknowledged_below`.
    pub(crate) fn outputs(&self) -> impl ExactSizeIterator<Item = &CachedOutput> {
        self.outputs.iter()
    }

    /// Prefetches the oldest cached output into the CPU cache, because the next command will probably acknowledge it.
    #[inline]
    pub(crate) fn prefetch_outputs(&self) {
        if let Some(oldest) = self.outputs.front() {
            crate::shared::prefetch_ends(oldest);
        }
    }

    /// Sets `acknowledged_below` of a session that is being restored from a checkpoint. The caller then adds the
    /// outputs with `cache_output`.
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

    /// Returns whether `sequence` is a duplicate, the next number to apply, or too high.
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

    /// Returns the result of an applied command, unless the client has acknowledged it.
    pub(crate) fn output(&self, sequence: SequenceNumber) -> Option<&CachedOutput> {
        let position = sequence
            .number()
            .checked_sub(self.acknowledged_below.number())?;
        self.outputs.get(usize::try_from(position).ok()?)
    }

    /// Records activity of the client, which restarts the session's timeout.
    pub(crate) fn on_activity(&mut self, now: LogTime) {
        assert!(
            self.active_at <= now,
            "session {} was heard from at {}, and again at {now}",
            self.id,
            self.active_at
        );
        self.active_at = now;
    }

    /// Records that the client has received all events up to the number `received`, and drops them.
    pub(crate) fn on_received(&mut self, received: u64) {
        self.events_received = self.events_received.max(received.min(self.event_counter));
        if let Some(pending) = &mut self.pending {
            pending.keep_newest(self.event_counter - self.events_received);
        }
    }

    /// Frees the event queue if it is empty. This is called when a keep-alive is applied. It is not called for
    /// commands, so that a busy session can reuse its queue.
    pub(crate) fn free_empty_queue(&mut self) {
        self.pending.take_if(|pending| pending.len() == 0);
    }

    /// Returns the total size of the unacknowledged events, in bytes.
    pub(crate) fn event_bytes(&self) -> u64 {
        self.pending.as_ref().map_or(0, |pending| pending.bytes())
    }

    /// Returns whether a client that has received the events up to `number` must lose its session. That is the case if
    /// the next event has been dropped, and the session's policy is `Overflow::EndSession`.
    pub(crate) fn has_fatal_gap_after(&self, number: u64) -> bool {
        let kept = self.pending.as_ref().map_or(0, |it| it.len() as u64);
        self.overflow == Overflow::EndSession && kept > 0 && number < self.event_counter - kept
    }

    /// Returns the stored events whose numbers are above `number`.
    #[inline]
    pub(crate) fn events_after(&self, number: u64) -> PendingEventsIter<'_> {
        let count = self.event_counter.saturating_sub(number);
        let pending = self.pending.as_ref();
        pending.map_or_else(PendingEventsIter::empty, |it| {
            it.newest(count, self.event_counter)
        })
    }

    /// Drops the outputs with sequence numbers below `below`, and returns the number of bytes freed.
    #[inline(always)]
    pub(crate) fn acknowledge(&mut self, below: SequenceNumber) -> u64 {
        // A mutant is a deliberate bug that tests switch on. In production, `mutant::is` returns false.
        let below = if mutant::is(Mutant::OutputsDroppedEarly) {
            self.applied().next()
        } else {
            below
        };
        // If `outputs` is empty, go on even if nothing new is acknowledged, so that the code below can shrink it.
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
            // Clearing an empty `VecDeque` rewinds it to its first slot. The next output then reuses that slot, which
            // is probably still in the CPU cache.
            self.outputs.clear();
        }
        let capacity = self.outputs.capacity();
        if capacity > OUTPUTS_SHRINK_ABOVE && self.outputs.len() < capacity / 4 {
            self.outputs.shrink_to(capacity / 2);
        }
        freed
    }

    /// Caches the result of the session's next command, which advances the applied number. Returns the number of bytes
    /// added to the cache.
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
    fn cached_bytes_from_predicts_what_an_acknowledgement_keeps() {
        for below in [0, 1, 3, 6, 100] {
            let mut session = session_with(5);
            let predicted = session.cached_bytes_from(SequenceNumber::new(below));
            session.acknowledge(SequenceNumber::new(below));
            assert_eq!(predicted, session.cached_bytes(), "below {below}");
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
