//! Tracks an incoming *stream*: the transfer of a checkpoint (a snapshot) to this replica, in chunks.
//!
//! The sender is the leader, or an operator who restores a backup. This file decides which chunks to request and when
//! to repeat a request, and verifies the hash of the chunks. `receiving` handles the messages.

use crate::limits::{STREAM_CHUNKS_MAX, STREAM_REPEAT_NS};
use crate::shard::replica::checkpoint::decoding::DecodedState;
use crate::shard::replica::checkpoint::fetching::EntryFetch;
use crate::storage::Sequence;
use margay_raft::Position;
use margay_types::mutant::{self, Mutant};
use margay_wire::peer::StreamOffer;
use xxhash_rust::xxh3::Xxh3;

/// The progress of an incoming stream.
pub(super) enum ReceiveStage {
    /// Chunks are missing.
    Receiving,
    /// All chunks were written to the log. The value is the log batch that contains the last chunk.
    Stored(Sequence),
    /// The chunks are being read from the log and decoded.
    Decoding,
    /// The checkpoint was decoded, and has yet to be installed.
    Decoded(Box<DecodedState>),
}

/// The sender of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamSource {
    Leader,
    /// An operator is still sending a backup of the group. The state must not be installed yet, because the backup may
    /// turn out to be damaged.
    Operator,
    /// An operator has sent the complete backup of the group, and its hash was correct.
    OperatorDone,
}

/// Identifies a stream among all streams that a shard has received. The checkpoint's position would not suffice,
/// because the same checkpoint may be received more than once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamNumber(u64);

impl StreamNumber {
    /// Increments the number, and returns the new value.
    pub(super) fn advance(&mut self) -> Self {
        self.0 += 1;
        *self
    }
}

/// A stream that is being received. Its chunks are written to the log in order, as they arrive.
pub(super) struct IncomingStream {
    pub(super) number: StreamNumber,
    /// The log position of the checkpoint.
    pub(super) at: Position,
    pub(super) offer: StreamOffer,
    pub(super) stage: ReceiveStage,
    pub(super) source: StreamSource,
    /// The progress of fetching the checkpoint's *kept entries*: log entries that are part of the state, but that the
    /// checkpoint only lists. `None` before decoding, and when none of them is left to fetch.
    pub(super) fetch: Option<EntryFetch>,
    /// The number of the next chunk to store.
    pub(super) next_chunk: u32,
    /// The number of the first chunk that has not been requested.
    requested_end: u32,
    /// The hash of the chunks that were stored so far.
    hash: Xxh3,
    /// The hash of the chunks that an operator has sent. Chunk 0 is excluded, because this replica creates that chunk
    /// itself in a restore.
    upload_hash: Xxh3,
    /// The total size of the chunks that were stored so far.
    stored_bytes: u64,
    /// The time at which the latest chunk was stored.
    stored_ns: u64,
    /// The time of the latest retry or keep-alive, or of the start of the stream.
    retried_ns: u64,
    /// The point in time at which a lack of space began to block the stream, or `None` if it is not blocked.
    pub(super) without_space_ns: Option<u64>,
    /// The memory that was available for the state when decoding began.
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
            next_chunk: 0,
            requested_end: 0,
            hash: Xxh3::new(),
            upload_hash: Xxh3::new(),
            stored_bytes: 0,
            stored_ns: now_ns,
            retried_ns: now_ns,
            without_space_ns: None,
            free_memory_bytes: u64::MAX,
        }
    }

    /// Returns whether this stream transfers the offered checkpoint, with identical bytes.
    pub(super) fn matches_offer(&self, at: Position, offer: &StreamOffer) -> bool {
        self.at == at && self.offer == *offer
    }

    /// Returns whether the operator's chunks have the hash `hash`, and the stored chunks add up to the announced size.
    pub(super) fn matches_upload(&self, hash: u128) -> bool {
        self.upload_hash.digest128() == hash && self.stored_bytes == self.offer.bytes
    }

    /// Chooses the next chunks to request, marks them as requested, and returns `(first, count)`. Returns `None` if no
    /// chunk is left to request, or if more than half of `STREAM_CHUNKS_MAX` are still in flight.
    pub(crate) fn take_next_request(&mut self) -> Option<(u32, u32)> {
        let ReceiveStage::Receiving = self.stage else {
            return None;
        };
        let in_flight = self.requested_end - self.next_chunk;
        let end = self.offer.chunks.min(self.next_chunk + STREAM_CHUNKS_MAX);
        let is_window_half_empty = in_flight <= STREAM_CHUNKS_MAX / 2;
        let first = self.requested_end;
        if !is_window_half_empty || first >= end {
            return None;
        }
        self.requested_end = end;
        Some((first, end - first))
    }

    /// Treats the chunks in flight as lost, so that `take_next_request` returns them again.
    pub(super) fn reset_requests(&mut self, now_ns: u64) {
        self.requested_end = self.next_chunk;
        self.retried_ns = now_ns;
    }

    /// Returns whether the latest request should be repeated, because `STREAM_REPEAT_NS` have passed without a stored
    /// chunk or a retry.
    pub(super) fn is_retry_due(&self, now_ns: u64) -> bool {
        let since_ns = self.stored_ns.max(self.retried_ns);
        now_ns.saturating_sub(since_ns) > STREAM_REPEAT_NS
    }

    /// Returns whether an offer of another checkpoint may replace this stream. It may if no chunk has been stored yet,
    /// or if storing the chunks or fetching the kept entries has stalled.
    pub(super) fn is_replaceable(&self, now_ns: u64) -> bool {
        let is_stuck = now_ns.saturating_sub(self.stored_ns) > STREAM_REPEAT_NS;
        let is_fetch_stuck = |it: &EntryFetch| now_ns - it.progress_ns > 2 * STREAM_REPEAT_NS;
        matches!(self.stage, ReceiveStage::Receiving) && (self.next_chunk == 0 || is_stuck)
            || self.fetch.as_ref().is_some_and(is_fetch_stuck)
    }

    /// Records that the next chunk was written to the log, in `batch`. Returns `false` if the stream is now complete
    /// but corrupt: its hash differs from the hash that the leader offered.
    ///
    /// An operator's stream begins without a hash, so the computed hash is stored in `offer` instead.
    pub(super) fn on_stored(&mut self, chunk: &[u8], batch: Sequence, now_ns: u64) -> bool {
        self.hash.update(chunk);
        self.stored_bytes += chunk.len() as u64;
        if self.source != StreamSource::Leader && self.next_chunk > 0 {
            self.upload_hash.update(chunk);
        }
        self.next_chunk += 1;
        self.requested_end = self.requested_end.max(self.next_chunk);
        self.stored_ns = now_ns;
        self.without_space_ns = None;
        if mutant::is(Mutant::StreamEndsEarly) && self.next_chunk + 1 == self.offer.chunks {
            self.stage = ReceiveStage::Stored(batch);
        }
        let batch = match mutant::is(Mutant::ChunksNotAwaited) {
            true => Sequence(0),
            false => batch,
        };
        if self.next_chunk < self.offer.chunks {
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
