//! Decides which connections get a place when there are too many.
//!
//! ```text
//!   clients_max          clients                 refused with a code when these are taken
//!   OPERATORS_RESERVED   operators beyond them   so that somebody can look why
//!   PEERS_RESERVED       greetings, and peers    a newcomer takes the place of whoever has been silent longest
//! ```
//!
//! Without the last rule, strangers that connect and send nothing could keep peers out.

use super::connection::{PartialHello, Phase};
use super::network::{CoreContext, Network};
use super::notice::NoticeKind;
use crate::runtime::core_trait::Core;
use crate::runtime::limits::{
    EARLY_SOCKETS_MAX, EVICTED_CONNECTIONS_MAX, OPERATORS_RESERVED, PEERS_RESERVED,
};
use crate::runtime::slots::Key;
use margay_wire::HelloKind;

impl Network {
    /// Makes room for a new connection. If necessary, closes and logs the one that has been without a hello for
    /// longest. Returns `false` if there is no room.
    pub(crate) fn make_slot<C: Core>(&mut self, context: &mut CoreContext<'_, C>) -> bool {
        let taken = self.connections.len() + self.handovers.len();
        let slots_max = self.limits.clients_max + PEERS_RESERVED;
        if taken < slots_max {
            return true;
        }
        let is_soon_free = taken < self.sockets_max();
        let victim = is_soon_free
            .then(|| self.oldest_silent_connection())
            .flatten();
        let (text, is_made) = match victim {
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
        is_made
    }

    /// The descriptors that each core has for sockets.
    pub(crate) fn sockets_max(&self) -> usize {
        self.limits.clients_max + PEERS_RESERVED + EVICTED_CONNECTIONS_MAX
    }

    /// May another connection wait for the shard to start, beside this many?
    pub(crate) fn can_queue_early_socket(&self, waiting: usize) -> bool {
        waiting < EARLY_SOCKETS_MAX.min(self.limits.clients_max + PEERS_RESERVED)
    }

    /// Is there a place for one that has said what it is?
    pub(crate) fn has_slot_for(&self, kind: HelloKind) -> bool {
        match kind {
            HelloKind::Client => self.clients < self.limits.clients_max,
            HelloKind::Admin => self.clients < self.limits.clients_max + OPERATORS_RESERVED,
            HelloKind::Peer => true,
        }
    }

    /// The stranger that has been silent longest, or whose end has taken longest.
    fn oldest_silent_connection(&self) -> Option<Key> {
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
    fn so_many_sockets_wait_for_a_shard_that_recovers_and_no_more() {
        let many = Network::idle(8_192);
        assert!(many.can_queue_early_socket(EARLY_SOCKETS_MAX - 1));
        assert!(!many.can_queue_early_socket(EARLY_SOCKETS_MAX));
    }
}
