//! A checkpoint that arrives from the leader, as its receiver sees it.

use crate::limits::{STREAM_CHUNKS_MAX, STREAM_REPEAT_NS};
use crate::shard::replica::checkpoint::decoding::DecodedState;
use crate::shard::replica::checkpoint::fetching::EntryFetch;
use crate::storage::Sequence;
use margay_raft::Position;
use margay_types::mutant::{self, Mutant};
use margay_wire::peer::StreamOffer;
use xxhash_rust::xxh3::Xxh3;

/// How far a stream has come.
pub(super) enum ReceiveStage {
    /// Chunks are missing.
    Receiving,
    /// All chunks are in the log, the last one in this batch.
    Stored(Sequence),
    /// The chunks are being read back.
    Decoding,
    /// The state was read, and can be installed.
    Decoded(Box<DecodedState>),
}

/// Where a stream comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamSource {
    Leader,
    /// An operator restores the group. Nothing is installed yet, because the backup may still turn out to be damaged.
    Operator,
    /// That operator has sent all.
    OperatorDone,
}

/// Tells a stream from all others that its shard has received. They may have the same state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamNumber(u64);

impl StreamNumber {
    /// Counts on, and returns the new number.
    pub(super) fn advance(&mut self) -> Self {
        self.0 += 1;
        *self
    }
}

/// A stream that is being received. Its chunks are already in the log.
pub(super) struct IncomingStream {
    pub(super) number: StreamNumber,
    pub(super) at: Position,
    pub(super) offer: StreamOffer,
    pub(super) stage: ReceiveStage,
    pub(super) source: StreamSource,
    /// While the state is read, and entries that live at it are missing.
    pub(super) fetch: Option<EntryFetch>,
    /// The next chunk to store.
    pub(super) next: u32,
    /// The chunks before this one were asked for.
    requested: u32,
    /// Of the chunks so far.
    hash: Xxh3,
    /// Of those that an operator has sent: all but the preamble.
    sent_hash: Xxh3,
    /// The size of the chunks so far.
    stored_bytes: u64,
    /// When a chunk was last stored.
    stored_ns: u64,
    /// When chunks were last asked for again.
    asked_ns: u64,
    /// Since when there is no space for the next chunk.
    pub(super) without_space_ns: Option<u64>,
    /// The memory that was free for the state when its reading began.
    pub(super) free_memory_bytes: u64,
}

impl IncomingStream {
    pub(crate) fn new(number: StreamNumber, at: Position, offer: StreamOffer, now_ns: u64) -> Self {
        Self {
            number,
            at,
            offer,
            stage: ReceiveStage::Receiving,
            source: StreamSource::Leader,
            fetch: None,
            next: 0,
            requested: 0,
            hash: Xxh3::new(),
            sent_hash: Xxh3::new(),
            stored_bytes: 0,
            stored_ns: now_ns,
            asked_ns: now_ns,
            without_space_ns: None,
            free_memory_bytes: u64::MAX,
        }
    }

    /// Is this the same state, byte for byte?
    pub(super) fn is_of(&self, at: Position, offer: &StreamOffer) -> bool {
        self.at == at && self.offer == *offer
    }

    /// Do the chunks from operators have this hash, and the size that was announced?
    pub(super) fn was_sent_with(&self, hash: u128) -> bool {
        self.sent_hash.digest128() == hash && self.stored_bytes == self.offer.bytes
    }

    /// The chunks to ask for now: the first one, and how many.
    pub(crate) fn take_wanted(&mut self) -> Option<(u32, u32)> {
        let ReceiveStage::Receiving = self.stage else {
            return None;
        };
        let in_flight = self.requested - self.next;
        let end = self.offer.chunks.min(self.next + STREAM_CHUNKS_MAX);
        let is_worth_it = in_flight <= STREAM_CHUNKS_MAX / 2;
        let first = self.requested;
        if !is_worth_it || first >= end {
            return None;
        }
        self.requested = end;
        Some((first, end - first))
    }

    /// What was asked for and did not arrive is asked for again.
    pub(super) fn ask_again(&mut self, now_ns: u64) {
        self.requested = self.next;
        self.asked_ns = now_ns;
    }

    /// Was nothing stored for so long that what was asked for must be lost?
    pub(super) fn is_late(&self, now_ns: u64) -> bool {
        let since_ns = self.stored_ns.max(self.asked_ns);
        now_ns.saturating_sub(since_ns) > STREAM_REPEAT_NS
    }

    /// May another state take its place? Not when this one is complete, or still arrives.
    pub(super) fn is_replaceable(&self, now_ns: u64) -> bool {
        let is_stuck = now_ns.saturating_sub(self.stored_ns) > STREAM_REPEAT_NS;
        let is_fetch_stuck = |it: &EntryFetch| now_ns - it.advanced_ns > 2 * STREAM_REPEAT_NS;
        matches!(self.stage, ReceiveStage::Receiving) && (self.next == 0 || is_stuck)
            || self.fetch.as_ref().is_some_and(is_fetch_stuck)
    }

    /// The next chunk is in the log, in this batch. Returns `false` if it was the last, and they are not what was
    /// offered.
    pub(super) fn on_stored(&mut self, chunk: &[u8], batch: Sequence, now_ns: u64) -> bool {
        self.hash.update(chunk);
        self.stored_bytes += chunk.len() as u64;
        if self.source != StreamSource::Leader && self.next > 0 {
            self.sent_hash.update(chunk);
        }
        self.next += 1;
        self.requested = self.requested.max(self.next);
        self.stored_ns = now_ns;
        self.without_space_ns = None;
        if mutant::is(Mutant::StreamEndsEarly) && self.next + 1 == self.offer.chunks {
            self.stage = ReceiveStage::Stored(batch);
        }
        let batch = match mutant::is(Mutant::ChunksNotAwaited) {
            true => Sequence(0),
            false => batch,
        };
        if self.next < self.offer.chunks {
            return true;
        }
        self.stage = ReceiveStage::Stored(batch);
        let hash = self.hash.digest128().to_le_bytes();
        if self.source != StreamSource::Leader {
            self.offer.hash = hash;
        }
        hash == self.offer.hash
    }
}
