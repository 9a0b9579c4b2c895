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

use super::connection::Phase;
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use super::splitter_memory::SplitterMemory;
use crate::runtime::clock::nanoseconds;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::FRAME_TIME_MAX;
use crate::runtime::slots::Key;

impl Network {
    /// Updates the accounting of partial frames after `received_bytes` from a client have been processed, and enforces
    /// the memory limit. `before` is the memory of the client's splitter before these bytes arrived.
    pub(super) fn track_partial_frame<C: Core>(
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
        if after.partial_bytes() == 0 {
            return;
        }
        let partial = &mut connection.partial;
        partial.last_bytes_ns = context.now_ns;
        // Unless all received bytes were added to the previous partial frame, a new frame has begun.
        if after.partial_bytes() != before.partial_bytes() + received_bytes
            || before.partial_bytes() == 0
        {
            partial.since_ns = context.now_ns;
        }
        if !std::mem::replace(&mut partial.has_deadline, true) {
            self.add_deadline(key, context.now_ns);
        }
        if self.splitter_totals.partial_bytes() > self.limits.partial_bytes_max {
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
        while self.splitter_totals.partial_bytes() > self.limits.partial_bytes_max {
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
