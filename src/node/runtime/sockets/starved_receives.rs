//! Connections that have something to say, and for which there was no receive buffer.
//!
//! They are heard in turn, as many at a time as there are buffers. All at once would take the same buffers from each
//! other, and cost the square of their number.

use super::connection::Phase;
use super::network::Network;
use crate::runtime::kernel::ring::Ring;

impl Network {
    /// Listens again to as many as there are buffers.
    pub(crate) fn rearm_starved_receives(&mut self, ring: &mut Ring) {
        let count = self.awaiting_buffer.len().min(ring.buffer_count());
        for _ in 0..count {
            let key = self.awaiting_buffer.pop_front().expect("counted above");
            // The connection may have ended meanwhile.
            let phase = self.connections.find(key).map(|found| &found.phase);
            if phase.is_some_and(|phase| !matches!(phase, Phase::Closed)) {
                self.arm_receive(ring, key);
                // Its hello may have come back from a handshake meanwhile.
                self.stop_receiving_for_handover(ring, key);
            }
        }
    }

    /// Is a connection waiting for a receive buffer?
    pub(crate) fn has_starved_receives(&self) -> bool {
        !self.awaiting_buffer.is_empty()
    }
}
