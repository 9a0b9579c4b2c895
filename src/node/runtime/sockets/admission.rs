//! Limits the number of connections of a shard (an event loop thread), and decides which connection is refused or
//! closed at the limit.
//!
//! A connection's first message, the *hello*, identifies the sender as a client, an operator (`HelloKind::Admin`) or a
//! peer (a shard of another node). The shard has `clients_max + PEERS_RESERVED` connection slots:
//!
//! * Clients and operators share `clients_max` slots. Further clients are refused with an error code.
//! * The other `PEERS_RESERVED` slots are for peers, and for connections whose hello has not arrived yet.
//! * Operators may take `OPERATORS_RESERVED` of those reserved slots, so that they can diagnose a full node.
//!
//! If all slots are taken, a new connection evicts a *silent* one, which has sent no hello or is already closing.
//! Without this eviction, hosts that connect and send nothing could lock peers out. If nothing can be evicted, the new
//! connection is closed.

use super::connection::{PartialHello, Phase};
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::{
    EARLY_SOCKETS_MAX, EVICTED_DESCRIPTORS, OPERATORS_RESERVED, PEERS_RESERVED,
};
use crate::runtime::slots::Key;
use margay_wire::HelloKind;

impl Network {
    /// Returns whether a new connection may be added. If all slots are taken, logs a warning and tries to evict a
    /// silent connection.
    ///
    /// An evicted connection keeps its descriptor until the kernel has completed its operations. So nothing is evicted
    /// once the number of sockets has reached `sockets_max`.
    pub(crate) fn make_slot<C: Core>(&mut self, context: &mut CoreContext<'_, C>) -> bool {
        let taken = self.connections.len() + self.handovers.len();
        let slots_max = self.limits.clients_max + PEERS_RESERVED;
        if taken < slots_max {
            return true;
        }
        let has_spare_descriptor = taken < self.sockets_max();
        let victim = has_spare_descriptor
            .then(|| self.connection_to_evict())
            .flatten();
        let (text, has_evicted) = match victim {
            Some(key) => (
                format!("closed {}, which was silent", self.remote_label(key)),
                true,
            ),
            None => ("none of the others is silent".to_owned(), false),
        };
        let text = format!("{} clients at most; {text}", self.limits.clients_max);
        self.notices
            .log(NoticeKind::TooManyConnections, context.now_ns, &text);
        if let Some(key) = victim {
            self.close(key, context);
        }
        has_evicted
    }

    /// Returns the number of file descriptors that this shard may use for sockets. It includes an allowance for evicted
    /// connections on which the kernel still has operations in flight.
    pub(crate) fn sockets_max(&self) -> usize {
        self.limits.clients_max + PEERS_RESERVED + EVICTED_DESCRIPTORS
    }

    /// Returns whether one more socket may wait for this shard to finish starting. `waiting` is the number of sockets
    /// that wait already.
    pub(crate) fn can_queue_early_socket(&self, waiting: usize) -> bool {
        waiting < EARLY_SOCKETS_MAX.min(self.limits.clients_max + PEERS_RESERVED)
    }

    /// Returns whether the limit on clients allows another connection whose hello is of this kind.
    pub(crate) fn has_slot_for(&self, kind: HelloKind) -> bool {
        match kind {
            HelloKind::Client => self.clients < self.limits.clients_max,
            HelloKind::Admin => self.clients < self.limits.clients_max + OPERATORS_RESERVED,
            HelloKind::Peer => true,
        }
    }

    /// Returns the silent connection with the earliest deadline. A connection that this node has dialed does not count
    /// as silent while it waits for a hello.
    fn connection_to_evict(&self) -> Option<Key> {
        let is_silent = |key: &Key| {
            let phase = self.connections.find(*key).map(|found| &found.phase);
            matches!(
                phase,
                Some(Phase::AwaitingHello(PartialHello { dialed: None, .. }) | Phase::Closing)
            )
        };
        let mut oldest_first = self.deadlines.iter().map(|(_, key)| *key);
        oldest_first.find(is_silent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sockets_queued_for_a_starting_shard_are_limited() {
        let network = Network::for_tests(8_192);
        assert!(network.can_queue_early_socket(EARLY_SOCKETS_MAX - 1));
        assert!(!network.can_queue_early_socket(EARLY_SOCKETS_MAX));
    }
}
