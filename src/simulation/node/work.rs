//! Counts the work of a simulated shard. `run::cores` uses the counts to measure whether the work for one command grows
//! with the number of shards per node.

use crate::node::input::Input;
use margay_wire::frame::HEADER_BYTES;

/// Counts what a shard (one per-core event loop of a node) has processed. The counts continue across restarts of the
/// node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WorkCounters {
    /// The number of turns (iterations of the event loop) in which the shard had work. Idle turns are not counted: the
    /// simulator runs all shards of a node together, but a real core would sleep.
    pub(crate) turns: u64,
    /// The number of frames received from other nodes.
    pub(crate) peer_frames: u64,
    /// The size of the frames received from other nodes.
    pub(crate) peer_bytes: u64,
    /// The number of messages received from other shards of the same node.
    pub(crate) sibling_messages: u64,
    /// The number of completed writes to the log.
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
