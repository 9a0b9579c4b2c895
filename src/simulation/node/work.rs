//! Counts the work of a shard.

use crate::node::input::Input;
use margay_wire::frame::HEADER_BYTES;

/// What a shard has taken in, over all lives of its process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkCounters {
    /// Only those with something to do. The simulator turns all shards of a node at once, but a real core would sleep.
    pub(crate) turns: u64,
    pub(crate) peer_frames: u64,
    pub(crate) peer_bytes: u64,
    pub(crate) sibling_messages: u64,
    /// Completed writes of the log.
    pub(crate) writes: u64,
    pub(crate) written_bytes: u64,
}

impl WorkCounters {
    pub(super) fn on_input(&mut self, input: &Input) {
        if let Input::PeerFrame(_, frame) = input {
            self.peer_frames += 1;
            self.peer_bytes += (HEADER_BYTES + frame.body.len()) as u64;
        }
    }

    pub(super) fn on_written(&mut self, result: &std::io::Result<usize>) {
        self.writes += 1;
        self.written_bytes += result.as_ref().map_or(0, |bytes| *bytes as u64);
    }
}
