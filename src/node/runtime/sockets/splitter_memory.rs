//! Counts the memory in which a shard (an event loop thread) reassembles the frames of its clients.
//!
//! A large frame is copied least if its announced length is reserved at once. But a client could then waste memory by
//! announcing lengths and sending nothing. So lengths are trusted only while the buffers of all clients stay within
//! `TRUSTED_BUFFERS_BYTES_MAX`. Beyond that, a buffer grows only as bytes arrive.

use crate::runtime::limits::TRUSTED_BUFFERS_BYTES_MAX;
use margay_wire::Splitter;

/// The memory of one client's `Splitter`, or the sum for all clients of a shard.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SplitterMemory {
    /// The received bytes of partial frames.
    partial_bytes: usize,
    /// The allocated bytes, whether or not they are in use.
    buffer_bytes: usize,
}

impl SplitterMemory {
    pub(super) fn of(splitter: &Splitter) -> Self {
        Self {
            partial_bytes: splitter.partial_bytes(),
            buffer_bytes: splitter.buffer_bytes(),
        }
    }

    pub(super) const fn partial_bytes(self) -> usize {
        self.partial_bytes
    }

    /// Decides from this sum whether `splitter` may trust the lengths in its next piece. Returns the memory of
    /// `splitter`, which the caller passes to `replace` afterwards.
    pub(super) fn prepare(self, splitter: &mut Splitter) -> Self {
        match self.buffer_bytes < TRUSTED_BUFFERS_BYTES_MAX {
            true => splitter.trust(),
            false => splitter.distrust(),
        }
        Self::of(splitter)
    }

    /// Updates this sum after the memory of one splitter has changed.
    pub(super) fn replace(&mut self, before: Self, after: Self) {
        self.partial_bytes = self.partial_bytes - before.partial_bytes + after.partial_bytes;
        self.buffer_bytes = self.buffer_bytes - before.buffer_bytes + after.buffer_bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_wire::frame::{FRAME_BYTES_MAX, HEADER_BYTES};
    use margay_wire::{FrameKind, FrameWriter};

    #[test]
    fn announced_lengths_reserve_memory_only_within_the_budget() {
        let mut frame = Vec::new();
        let mut writer = FrameWriter::begin(&mut frame, FrameKind::Command, 1);
        writer.body().resize(FRAME_BYTES_MAX, 0);
        writer.finish();
        let mut totals = SplitterMemory::default();
        let announce = |_| {
            let mut splitter = Splitter::default();
            let before = totals.prepare(&mut splitter);
            assert_eq!(splitter.split(&frame[..HEADER_BYTES]).count(), 0);
            totals.replace(before, SplitterMemory::of(&splitter));
            splitter.buffer_bytes()
        };
        let reserved: Vec<usize> = (0..1_000).map(announce).collect();
        assert!(reserved[0] >= FRAME_BYTES_MAX && reserved[999] < 100);
        assert!(totals.buffer_bytes < TRUSTED_BUFFERS_BYTES_MAX + 2 * FRAME_BYTES_MAX);
    }
}
