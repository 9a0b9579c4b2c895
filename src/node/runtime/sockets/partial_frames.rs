//! Limits the memory and the time that clients can spend on incomplete frames.
//!
//! An incomplete frame takes memory before any request has been accepted, and any host may be able to connect as a
//! client. So all incomplete frames share a memory limit. In addition, each frame must keep making progress, and must
//! complete within a time limit. A large frame on a slow link is still fine.
//!
//! The checks are cheap. Each received piece only updates a byte count and timestamps. The time limits are checked
//! periodically, at intervals of `handshake_timeout_ns`.

use super::connection::Phase;
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use crate::runtime::clock::nanoseconds;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::FRAME_TIME_MAX;
use crate::runtime::slots::Key;

impl Network {
    /// Updates the accounting after a client's connection has received a piece of data, and enforces the memory limit.
    ///
    /// `before` is the number of bytes that were buffered before the piece arrived. `bytes_if_same_frame` is `before`
    /// plus the size of the piece. If that many bytes are buffered now, the piece only continued the same frame.
    pub(crate) fn on_client_bytes<C: Core>(
        &mut self,
        key: Key,
        bytes_if_same_frame: usize,
        before: usize,
        context: &mut CoreContext<'_, C>,
    ) {
        let connection = self
            .connections
            .find_mut(key)
            .expect("a socket under way is kept");
        let kept = connection.splitter.partial_bytes();
        self.partial_bytes = self.partial_bytes - before + kept;
        if kept == 0 {
            return;
        }
        let partial = &mut connection.partial;
        partial.last_bytes_ns = context.now_ns;
        if kept != bytes_if_same_frame || before == 0 {
            partial.since_ns = context.now_ns;
        }
        if !std::mem::replace(&mut partial.has_deadline, true) {
            self.add_deadline(key, context.now_ns);
        }
        if self.partial_bytes > self.limits.partial_bytes_max {
            self.enforce_partial_frames_limit(context);
        }
    }

    /// Checks a client when its deadline expires. Closes the connection if its incomplete frame has stalled or has
    /// taken too long, and otherwise schedules another check while a frame is incomplete.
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
            self.close_unfinished(key, context);
        } else {
            self.add_deadline(key, context.now_ns);
        }
    }

    /// Closes connections until the incomplete frames are within the memory limit. The client with the greatest product
    /// of buffered bytes and frame age is closed first.
    fn enforce_partial_frames_limit<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        while self.partial_bytes > self.limits.partial_bytes_max {
            let clients = self.connections.iter();
            let weights = clients.map(|(key, connection)| {
                let time_ns = context.now_ns - connection.partial.since_ns.min(context.now_ns) + 1;
                let bytes = match connection.phase {
                    Phase::Client => connection.splitter.partial_bytes(),
                    Phase::Dialing(_)
                    | Phase::AwaitingHello(_)
                    | Phase::HandingOver(_)
                    | Phase::Peer(_)
                    | Phase::Closing
                    | Phase::Closed => 0,
                };
                (bytes as u128 * u128::from(time_ns), key)
            });
            let (_, heaviest) = weights.max().expect("somebody holds what is too much");
            self.close_unfinished(heaviest, context);
        }
    }

    fn close_unfinished<C: Core>(&mut self, key: Key, context: &mut CoreContext<'_, C>) {
        let client = self.remote_label(key);
        self.notices
            .log(NoticeKind::FrameUnfinished, context.now_ns, &client);
        self.close(key, context);
    }
}
