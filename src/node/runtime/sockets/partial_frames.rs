//! Unfinished frames of clients, which take memory before any request is accepted.
//!
//! Anybody can connect as a client. So unfinished frames share a limit, and each frame must make progress and be
//! complete in time. A large frame on a slow line is fine. The check is cheap: each received piece updates two numbers,
//! and a connection with an unfinished frame is checked only at the interval of the hello timeout.

use super::connection::Phase;
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use crate::runtime::clock::nanoseconds;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::FRAME_TIME_MAX;
use crate::runtime::slots::Key;

impl Network {
    /// A client's connection kept `before` bytes of a frame, and a piece has come: `if_same_frame` would be kept now if
    /// it belonged to the same frame and did not end it.
    pub(crate) fn on_client_bytes<C: Core>(
        &mut self,
        key: Key,
        if_same_frame: usize,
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
        if kept != if_same_frame || before == 0 {
            partial.since_ns = context.now_ns;
        }
        if !std::mem::replace(&mut partial.has_deadline, true) {
            self.add_deadline(key, context.now_ns);
        }
        if self.partial_bytes > self.limits.partial_bytes_max {
            self.enforce_partial_frames_limit(context);
        }
    }

    /// A time to look at a client has come: does its frame go on?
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

    /// Closes connections until the unfinished frames are within the limit, beginning with the one that holds the most
    /// for the longest time.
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
