//! Unfinished frames of clients, which take memory before any request is accepted.
//!
//! Anybody can connect as a client. So unfinished frames share a limit, and each frame must make progress and be
//! complete in time. A large frame on a slow line is fine. The check is cheap: each received piece updates two numbers,
//! and a connection with an unfinished frame is checked only at the interval of the hello timeout.

use super::connection::Phase;
use super::network::{Network, Surroundings};
use super::notice::Notice;
use crate::runtime::clock::nanoseconds;
use crate::runtime::driven::Core;
use crate::runtime::limits::FRAME_TIME_MAX;
use crate::runtime::slots::Key;

impl Network {
    /// A client's connection kept `before` bytes of a frame, and a piece has come: `most` would be kept now if it
    /// belonged to the same frame and did not end it.
    pub(crate) fn on_piece<C: Core>(
        &mut self,
        key: Key,
        most: usize,
        before: usize,
        around: &mut Surroundings<'_, C>,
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
        partial.heard_ns = around.now_ns;
        if kept != most || before == 0 {
            partial.since_ns = around.now_ns;
        }
        if !std::mem::replace(&mut partial.is_watched, true) {
            self.watch(key, around.now_ns);
        }
        if self.partial_bytes > self.limits.partial_bytes_max {
            self.free_partial_frames(around);
        }
    }

    /// A time to look at a client has come: does its frame go on?
    pub(crate) fn look_at_frame<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        let Some(connection) = self.connections.find_mut(key) else {
            return;
        };
        let partial = &mut connection.partial;
        if connection.splitter.partial_bytes() == 0 {
            partial.is_watched = false;
            connection.splitter.shrink();
            return;
        }
        partial.is_watched = true;
        let is_still = around.now_ns - partial.heard_ns > self.limits.frame_pause_ns;
        if is_still || around.now_ns - partial.since_ns > nanoseconds(FRAME_TIME_MAX) {
            self.end_unfinished(key, around);
        } else {
            self.watch(key, around.now_ns);
        }
    }

    /// Closes connections until the unfinished frames are within the limit, beginning with the one that holds the most
    /// for the longest time.
    fn free_partial_frames<C: Core>(&mut self, around: &mut Surroundings<'_, C>) {
        while self.partial_bytes > self.limits.partial_bytes_max {
            let clients = self.connections.iter();
            let weights = clients.map(|(key, connection)| {
                let time_ns = around.now_ns - connection.partial.since_ns.min(around.now_ns) + 1;
                let bytes = match connection.phase {
                    Phase::Client => connection.splitter.partial_bytes(),
                    Phase::Dialing(_)
                    | Phase::Greeting(_)
                    | Phase::HandingOver(_)
                    | Phase::Peer(_)
                    | Phase::Leaving
                    | Phase::Dead => 0,
                };
                (bytes as u128 * u128::from(time_ns), key)
            });
            let (_, heaviest) = weights.max().expect("somebody holds what is too much");
            self.end_unfinished(heaviest, around);
        }
    }

    fn end_unfinished<C: Core>(&mut self, key: Key, around: &mut Surroundings<'_, C>) {
        let client = self.remote(key);
        self.notices
            .tell(Notice::FrameUnfinished, around.now_ns, &client);
        self.end(key, around);
    }
}
