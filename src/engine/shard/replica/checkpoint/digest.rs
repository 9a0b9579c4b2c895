//! Computes the size and the hash of a state for a backup, while its checkpoint is being written.
//!
//! The hash covers the bytes as the encoder produced them, so the backup can detect corruption both on the disk and on
//! the network.
//!
//! A checkpoint begins with a *preamble*, which describes the group's creation and its members. The preamble is not
//! part of a backup, so the size and the hash exclude it.

use margay_raft::Position;
use margay_types::History;
use margay_wire::admin::backup::PinnedState;
use xxhash_rust::xxh3::Xxh3;

/// The running size and hash of a checkpoint that is being written, without its preamble.
pub(super) struct Digest {
    /// The summary that the backup receives. Each `add` increases its counts of bytes and chunks.
    state: PinnedState,
    hash: Xxh3,
    /// The number of preamble bytes that have yet to be skipped.
    preamble_bytes: usize,
}

impl Digest {
    /// Starts the digest of the state at the log position `at`. `history` lists the group's forced recoveries, in which
    /// an operator let it continue without a quorum.
    pub(super) fn new(at: Position, history: History, preamble_bytes: usize) -> Self {
        Self {
            state: PinnedState::at(at.index, at.term, history),
            hash: Xxh3::new(),
            preamble_bytes,
        }
    }

    /// Adds the next chunk of the checkpoint.
    pub(super) fn add(&mut self, chunk: &[u8]) {
        let (preamble, state) = chunk.split_at(self.preamble_bytes.min(chunk.len()));
        self.preamble_bytes -= preamble.len();
        self.hash.update(state);
        self.state.bytes += state.len() as u64;
        self.state.chunks += 1;
    }

    /// Returns the completed summary. `kept_bytes` is the total size of the log entries that the state machine keeps as
    /// part of its state.
    pub(super) fn finish(mut self, kept_bytes: u64) -> PinnedState {
        self.state.hash = self.hash.digest128();
        self.state.kept_bytes = kept_bytes;
        self.state
    }
}
