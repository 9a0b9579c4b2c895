//! Limits the memory and the time that clients can spend on *partial frames*, of which only the beginning has arrived.
//!
//! A partial frame takes memory before any request has been accepted, and the client may be an untrusted host. So there
//! are three limits:
//!
//! * The partial frames of all clients together may use `partial_bytes_max` bytes.
//! * A client may pause for `frame_pause_ns` within a frame.
//! * A frame must be complete after `FRAME_TIME_MAX`.
//!
//! The memory limit is checked when data arrives. The two time limits are checked at intervals of
//! `handshake_timeout_ns`.
//!
//! A large frame is copied least if its announced length is reserved at once. But a client could then waste memory by
//! announcing lengths and sending nothing. So lengths are trusted only while the buffers of all clients stay within
//! `TRUSTED_BUFFERS_BYTES_MAX`. Beyond that, a buffer grows only as bytes arrive.

use super::connection::Phase;
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use crate::runtime::clock::nanoseconds;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::{FRAME_TIME_MAX, TRUSTED_BUFFERS_BYTES_MAX};
use crate::runtime::slots::Key;
use margay_wire::Splitter;

/// The memory of one client's `Splitter`, or the sum for all clients of a shard.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SplitterMemory {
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

impl Network {
    /// Updates the accounting of partial frames after `received_bytes` from a client have been processed, and enforces
    /// the memory limit. `before` is the memory of the client's splitter before these bytes arrived.
    pub(crate) fn track_partial_frame<C: Core>(
        &mut self,
        key: Key,
        before: SplitterMemory,
        received_bytes: usize,
        context: &mut CoreContext<'_, C>,
    ) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        let after = SplitterMemory::of(&connection.splitter);
        self.splitter_totals.replace(before, after);
        if after.partial_bytes == 0 {
            return;
        }
        let partial = &mut connection.partial;
        partial.last_bytes_ns = context.now_ns;
        // Unless all received bytes were added to the previous partial frame, a new frame has begun.
        if after.partial_bytes != before.partial_bytes + received_bytes || before.partial_bytes == 0
        {
            partial.since_ns = context.now_ns;
        }
        if !std::mem::replace(&mut partial.has_deadline, true) {
            self.add_deadline(key, context.now_ns);
        }
        if self.splitter_totals.partial_bytes > self.limits.partial_bytes_max {
            self.enforce_partial_frames_limit(context);
        }
    }

    /// Performs the periodic check of a client's time limits. Closes the connection if its partial frame has stalled or
    /// is too old. Otherwise schedules the next check, unless the client has no partial frame any more.
    pub(crate) fn check_frame_progress<C: Core>(
        &mut self,
        key: Key,
        context: &mut CoreContext<'_, C>,
    ) {
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        let partial = &mut connection.partial;
        if connection.splitter.partial_bytes() == 0 {
            partial.has_deadline = false;
            let before = SplitterMemory::of(&connection.splitter);
            connection.splitter.shrink();
            self.splitter_totals
                .replace(before, SplitterMemory::of(&connection.splitter));
            return;
        }
        partial.has_deadline = true;
        let is_stalled = context.now_ns - partial.last_bytes_ns > self.limits.frame_pause_ns;
        if is_stalled || context.now_ns - partial.since_ns > nanoseconds(FRAME_TIME_MAX) {
            self.close_for_partial_frame(key, context);
        } else {
            self.add_deadline(key, context.now_ns);
        }
    }

    /// Closes connections until the partial frames are within the memory limit. The client with the greatest product of
    /// buffered bytes and frame age is closed first.
    fn enforce_partial_frames_limit<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        while self.splitter_totals.partial_bytes > self.limits.partial_bytes_max {
            let clients = self.connections.iter();
            let weights = clients.map(|(key, connection)| {
                let age_ns = context.now_ns - connection.partial.since_ns.min(context.now_ns) + 1;
                let bytes = match connection.phase {
                    Phase::Client => connection.splitter.partial_bytes(),
                    Phase::Dialing(_)
                    | Phase::AwaitingHello(_)
                    | Phase::HandingOver(_)
                    | Phase::Peer(_)
                    | Phase::Closing
                    | Phase::Closed => 0,
                };
                (bytes as u128 * u128::from(age_ns), key)
            });
            let (_, heaviest) = weights.max().expect("somebody holds what is too much");
            self.close_for_partial_frame(heaviest, context);
        }
    }

    /// Logs that a client's partial frame has exceeded a limit, and closes the connection.
    fn close_for_partial_frame<C: Core>(&mut self, key: Key, context: &mut CoreContext<'_, C>) {
        let client = self.remote_label(key);
        self.notices
            .log(NoticeKind::FrameUnfinished, context.now_ns, &client);
        self.close(key, context);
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
            assert_eq!(splitter.split_any(&frame[..HEADER_BYTES]).count(), 0);
            totals.replace(before, SplitterMemory::of(&splitter));
            splitter.buffer_bytes()
        };
        let reserved: Vec<usize> = (0..1_000).map(announce).collect();
        assert!(reserved[0] >= FRAME_BYTES_MAX && reserved[999] < 100);
        assert!(totals.buffer_bytes < TRUSTED_BUFFERS_BYTES_MAX + 2 * FRAME_BYTES_MAX);
    }
}
