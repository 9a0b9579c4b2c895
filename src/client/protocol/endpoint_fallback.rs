//! Reaches a node through an *endpoint* (an address that the user gave) if the client cannot reach the node's own
//! address.
//!
//! A node's own address comes from the cluster's map of nodes. It may be unreachable for the client, for example if the
//! node is behind a forwarded port. The client then alternates between the two kinds of address:
//!
//! ```text
//!   the node's own address ──the dial fails, or is slow──> the endpoint at which the node has answered
//!             ^───────────────────the dial fails─────────────────┘
//! ```
//!
//! The node's own address is tried first, because an endpoint may be a proxy that adds latency. It is harmless if the
//! endpoint leads to another node next time, because the client's first message identifies the node that must answer.

use super::Protocol;
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::{AddressKind, LinkState, Target};
use crate::protocol::state::timer::Timer;
use margay_types::NodeId;

/// A dial that takes longer than this counts as slow, because the address may be dropping all packets.
const SLOW_DIAL_NS: u64 = 250_000_000;

impl Protocol {
    /// Returns the address to dial for `target`, and the kind of that address. Falls back to the node's own address if
    /// no endpoint is known to lead to the node. Returns `None` if the map lacks the node.
    pub(super) fn address_for(
        &self,
        target: Target,
        wanted: AddressKind,
    ) -> Option<(String, AddressKind)> {
        let (node, shard) = match target {
            Target::Endpoint(position) => {
                return Some((self.endpoints.get(position)?.clone(), AddressKind::Endpoint));
            }
            Target::Shard { node, shard, .. } => (node, shard),
        };
        match self
            .endpoint_of(node)
            .filter(|_| wanted == AddressKind::Endpoint)
        {
            Some(endpoint) => Some((endpoint.clone(), AddressKind::Endpoint)),
            None => Some((self.router.address(node, shard)?, AddressKind::NodeAddress)),
        }
    }

    /// Returns an endpoint at which the node has answered, and which differs from the node's own address.
    fn endpoint_of(&self, node: NodeId) -> Option<&String> {
        let node = self.router.map()?.node(node)?;
        let mut links = self.links.iter();
        let is_other = |address: &String| *address != node.address;
        let found =
            links.find(|it| it.is_of_endpoint() && it.leads_to(node) && is_other(&it.address));
        found.map(|link| &link.address)
    }

    /// Returns the positions of the endpoints that are not the address of any node in the map.
    fn unmapped_endpoints(&self) -> Vec<usize> {
        let nodes = self.router.nodes();
        let is_unmapped = |at: &usize| nodes.iter().all(|it| it.address != self.endpoints[*at]);
        (0..self.endpoints.len()).filter(is_unmapped).collect()
    }

    /// Dials endpoints to learn which nodes they lead to. Leaves out an endpoint if the map lists its address, or if
    /// its node is already known.
    pub(super) fn explore_endpoints(&mut self) {
        for position in self.unmapped_endpoints() {
            let number = self.link_to(Target::Endpoint(position));
            if self.node_behind(&self.links[number as usize]).is_none() {
                self.ensure_dialed(number);
            }
        }
    }

    /// Sets a timer for a dial of a node's own address, if some endpoint might be another route to the node. The timer
    /// lets the client try that route before the dial times out.
    pub(super) fn watch_dial(&mut self, connection: ConnectionId) {
        if !self.unmapped_endpoints().is_empty() {
            let due_ns = self.now_ns + SLOW_DIAL_NS;
            self.timers.insert((due_ns, Timer::SlowDial(connection)));
        }
    }

    pub(super) fn on_slow_dial_timer(&mut self, connection: ConnectionId) {
        let state = self.link(connection).map(|link| link.state);
        let (Some(LinkState::Dialing), Some(node)) = (state, self.node_of(connection)) else {
            return;
        };
        if self.endpoint_of(node).is_some() {
            self.hang_up(connection, "no connection in time");
        } else {
            self.explore_endpoints();
            self.watch_dial(connection);
        }
    }
}
