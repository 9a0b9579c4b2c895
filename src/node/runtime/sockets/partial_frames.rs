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
use crate::runtime::clock::nanoseconds;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::FRAME_TIME_MAX;
use crate::runtime::slots::Key;

impl Network {
    /// Updates the accounting of partial frames after data from a client has been processed, and enforces the memory
    /// limit.
    ///
    /// `buffered_before` is the size of the client's partial frame before the data arrived. `bytes_if_same_frame` is
    /// `buffered_before` plus the size of the data. If the partial frame has any other size now, it is a new frame, and
    /// its timer starts again.
    pub(crate) fn track_partial_frame<C: Core>(
        &mut self,
        key: Key,
        bytes_if_same_frame: usize,
        buffered_before: usize,
        context: &mut CoreContext<'_, C>,
    ) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        let buffered = connection.splitter.partial_bytes();
        self.partial_bytes = self.partial_bytes - buffered_before + buffered;
        if buffered == 0 {
            return;
        }
        let partial = &mut connection.partial;
        partial.last_bytes_ns = context.now_ns;
        if buffered != bytes_if_same_frame || buffered_before == 0 {
            partial.since_ns = context.now_ns;
        }
        if !std::mem::replace(&mut partial.has_deadline, true) {
            self.add_deadline(key, context.now_ns);
        }
        if self.partial_bytes > self.limits.partial_bytes_max {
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
            connection.splitter.shrink();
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
        while self.partial_bytes > self.limits.partial_bytes_max {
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
