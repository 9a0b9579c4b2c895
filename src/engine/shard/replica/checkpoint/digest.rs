//! Counts and hashes a state for a backup, as it leaves the encoder. So the check covers the disk and the network.

use margay_raft::Position;
use margay_types::History;
use margay_wire::admin::backup::PinnedState;
use xxhash_rust::xxh3::Xxh3;

/// The length and the hash of the host's part of a checkpoint that is being written.
pub(super) struct Digest {
    state: PinnedState,
    hash: Xxh3,
    /// What is still to come of the preamble. It names the members, and is no part of a backup.
    preamble_bytes: usize,
}

impl Digest {
    pub(super) fn new(at: Position, history: History, preamble_bytes: usize) -> Self {
        Self {
            state: PinnedState::at(at.index, at.term, history),
            hash: Xxh3::new(),
            preamble_bytes,
        }
    }

    /// Takes the next chunk of the stream.
    pub(super) fn add(&mut self, chunk: &[u8]) {
        let (preamble, state) = chunk.split_at(self.preamble_bytes.min(chunk.len()));
        self.preamble_bytes -= preamble.len();
        self.hash.update(state);
        self.state.bytes += state.len() as u64;
        self.state.chunks += 1;
    }

    /// Describes the whole state, at which entries of this size live.
    pub(super) fn finish(mut self, kept_bytes: u64) -> PinnedState {
        self.state.hash = self.hash.digest128();
        self.state.kept_bytes = kept_bytes;
        self.state
    }
}
