//! Reaches a node through an *endpoint* (an address that the user gave) if the client cannot reach the node's own
//! address.
//!
//! A node's *own address* is the one in the cluster's map of nodes. It may be unreachable for the client, for example
//! if the node is behind a forwarded port. If a dial of the own address fails or is slow, the client dials an endpoint
//! at which the node has answered before. If that dial fails, it returns to the own address.
//!
//! The own address is tried first, because an endpoint may be a proxy that adds latency. A proxy may also pick a
//! different node next time. That is harmless, because the client's handshake names the node that must answer.

use super::Protocol;
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::{AddressKind, LinkState, Target};
use crate::protocol::state::timer::Timer;
use margay_types::NodeId;

/// A dial that takes longer than this counts as slow, because the address may be dropping all packets.
const SLOW_DIAL_NS: u64 = 250_000_000;

impl Protocol {
    /// Returns the address to dial for `target`, and the kind of that address.
    ///
    /// For a node, this is an address of the kind `wanted`. If an endpoint is wanted but none is known to lead to the
    /// node, the node's own address is returned. Returns `None` if the map lacks the node.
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
        let is_not_own = |address: &String| *address != node.address;
        let found =
            links.find(|it| it.targets_endpoint() && it.leads_to(node) && is_not_own(&it.address));
        found.map(|link| &link.address)
    }

    /// Returns the indexes in `endpoints` of the endpoints that are not the address of any node in the map.
    fn unmapped_endpoints(&self) -> Vec<usize> {
        let nodes = self.router.nodes();
        let is_unmapped = |position: &usize| {
            nodes
                .iter()
                .all(|it| it.address != self.endpoints[*position])
        };
        (0..self.endpoints.len()).filter(is_unmapped).collect()
    }

    /// Dials endpoints to learn which nodes they lead to. Skips an endpoint if the map lists its address, or if the
    /// node behind it is already known.
    pub(super) fn explore_endpoints(&mut self) {
        for position in self.unmapped_endpoints() {
            let number = self.link_to(Target::Endpoint(position));
            if self.node_behind(&self.links[number as usize]).is_none() {
                self.ensure_dialed(number);
            }
        }
    }

    /// Starts the timer that detects a slow dial of a node's own address, so that an endpoint can be tried before the
    /// dial times out. Does nothing if the map lists all endpoints, because there is then no alternative address.
    pub(super) fn arm_slow_dial_timer(&mut self, connection: ConnectionId) {
        if !self.unmapped_endpoints().is_empty() {
            let due_ns = self.now_ns + SLOW_DIAL_NS;
            self.timers.insert((due_ns, Timer::SlowDial(connection)));
        }
    }

    /// Handles a dial that is still pending after `SLOW_DIAL_NS`. If an endpoint is known to lead to the node, aborts
    /// the dial, so that the next dial uses the endpoint. Otherwise looks for such an endpoint, and checks again later.
    pub(super) fn on_slow_dial_timer(&mut self, connection: ConnectionId) {
        let state = self.link(connection).map(|link| link.state);
        let (Some(LinkState::Dialing), Some(node)) = (state, self.node_of(connection)) else {
            return;
        };
        if self.endpoint_of(node).is_some() {
            self.hang_up(connection, "no connection in time");
        } else {
            self.explore_endpoints();
            self.arm_slow_dial_timer(connection);
        }
    }
}
