//! Restarts *starved* receive operations, which failed because all shared receive buffers were in use.
//!
//! The connections are served in FIFO order, and only as many at a time as there are buffers. If all were restarted at
//! once, they would compete for the same buffers again, and the cost would be quadratic in their number.

use super::connection::Phase;
use super::network::Network;
use crate::runtime::kernel::ring::Ring;

impl Network {
    /// Restarts the receive operations of the longest-waiting connections, at most one for each receive buffer.
    pub(crate) fn rearm_starved_receives(&mut self, ring: &mut Ring) {
        let count = self.awaiting_buffer.len().min(ring.buffer_count());
        for _ in 0..count {
            let key = self.awaiting_buffer.pop_front().expect("counted above");
            // The connection may have been closed in the meantime.
            let phase = self
                .connections
                .find(key)
                .map(|connection| &connection.phase);
            if phase.is_some_and(|phase| !matches!(phase, Phase::Closed)) {
                self.start_receive(ring, key);
                // While the connection waited, its TLS handshake may have finished and started a handover of the socket
                // to another shard. A handover continues only when a receive operation ends, so in that case stop the
                // new one at once.
                self.stop_receiving_for_handover(ring, key);
            }
        }
    }

    /// Returns whether any connection is waiting for a receive buffer.
    pub(crate) fn has_starved_receives(&self) -> bool {
        !self.awaiting_buffer.is_empty()
    }
}
