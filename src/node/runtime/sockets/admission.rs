//! Limits the number of connections of a shard (an event loop thread), and decides which connection is refused or
//! closed at the limit.
//!
//! A connection's first message, the *hello*, identifies the sender as a client, an operator (`HelloKind::Admin`) or a
//! peer (a shard of another node).
//!
//! * Each shard admits `clients_max` clients and operators. Further clients are refused with an error code.
//! * Operators may exceed that limit by `OPERATORS_RESERVED`, so that they can diagnose a full node.
//! * Peers, and connections whose hello has not arrived yet, are limited only by the node's `SocketBudget`. They can
//!   use its reserve, and the sockets that the clients of all shards leave unused.
//!
//! When the budget is used up, a new connection evicts a *silent* one, which has sent no hello or is already closing.
//! Without this eviction, hosts that connect and send nothing could lock peers out. A shard can evict only its own
//! connections. So a connection that is handed over to another shard may evict one there, too.

use super::connection::{PartialHello, Phase};
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use super::socket_budget::SocketPermit;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::{
    CLIENTS_MAX, EARLY_SOCKETS_MAX, HANDED_SOCKETS_MAX, OPERATORS_RESERVED, PEERS_RESERVED,
};
use crate::runtime::slots::Key;
use margay_wire::HelloKind;

impl Network {
    /// Returns a permit for a connection that was just accepted, and evicts another connection if sockets are short.
    /// Logs a warning and returns `None` if the node has no socket left.
    ///
    /// An evicted connection keeps its descriptor until the kernel has completed its operations. So an eviction would
    /// not help a connection that gets no permit.
    pub(crate) fn admit_socket<C: Core>(
        &mut self,
        context: &mut CoreContext<'_, C>,
    ) -> Option<SocketPermit> {
        let permit = self.budget.permit_accepted();
        match permit {
            Some(_) => self.evict_if_full(context),
            None => self.log_full("no socket is left for another connection", context.now_ns),
        }
        permit
    }

    /// Closes this shard's oldest silent connection, if there is one, and if a new connection needs its place. That is
    /// the case if the node's sockets are short. It is also the case if this shard has as many connections as any shard
    /// may have, which bounds the memory of unauthenticated connections when descriptors are plentiful.
    pub(crate) fn evict_if_full<C: Core>(&mut self, context: &mut CoreContext<'_, C>) {
        let is_full =
            self.budget.needs_eviction() || self.connections.len() >= CLIENTS_MAX + PEERS_RESERVED;
        if let Some(key) = is_full.then(|| self.connection_to_evict()).flatten() {
            let outcome = format!("closed {}, which was silent", self.remote_label(key));
            self.log_full(&outcome, context.now_ns);
            self.close(key, context);
        }
    }

    fn log_full(&mut self, outcome: &str, now_ns: u64) {
        let text = format!("{} clients at most; {outcome}", self.limits.clients_max);
        self.notices
            .log(NoticeKind::TooManyConnections, now_ns, &text);
    }

    /// Returns how many sockets another shard may have, counting its clients and the sockets in its mailbox, before
    /// this shard stops handing sockets over to it.
    pub(crate) fn handed_sockets_max(&self) -> usize {
        self.budget.stalled_shard_max()
    }

    /// Returns whether one more socket may wait here because its target shard cannot take it. None may wait while the
    /// node's sockets are short, or else the connections for a hung shard would keep out those for the other shards.
    pub(crate) fn can_keep_handover(&self) -> bool {
        self.handovers.len() < HANDED_SOCKETS_MAX && !self.budget.needs_eviction()
    }

    /// Returns whether one more socket may wait for this shard to finish starting. `waiting` is the number of sockets
    /// that wait already.
    pub(crate) fn can_queue_early_socket(&self, waiting: usize) -> bool {
        waiting < EARLY_SOCKETS_MAX.min(self.budget.stalled_shard_max())
    }

    /// Returns whether the limit on clients allows another connection whose hello is of this kind.
    pub(crate) fn has_slot_for(&self, kind: HelloKind) -> bool {
        match kind {
            HelloKind::Client => self.clients < self.limits.clients_max,
            HelloKind::Admin => self.clients < self.limits.clients_max + OPERATORS_RESERVED,
            HelloKind::Peer => true,
        }
    }

    /// Returns the connection that has been silent longest. A connection that this node has dialed does not count as
    /// silent while it waits for a hello.
    fn connection_to_evict(&self) -> Option<Key> {
        let is_silent = |key: &Key| {
            let phase = self.connections.find(*key).map(|found| &found.phase);
            matches!(
                phase,
                Some(Phase::AwaitingHello(PartialHello { dialed: None, .. }) | Phase::Closing)
            )
        };
        let oldest_first = self.slow_handshakes.iter().chain(&self.deadlines);
        oldest_first.map(|(_, key)| *key).find(is_silent)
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
