//! Reaches a node through an endpoint when its own address does not work from here, as with a forwarded port.
//!
//! ```text
//!   its own address ──the dial fails, or is slow──> the endpoint at which its data directory has answered
//!          ^───────────────────────────the dial fails──┘
//! ```
//!
//! The own address comes first, because an endpoint may be a proxy that costs time. An endpoint that leads to another
//! node next time does no harm: the hello names the data directory that must answer.

use super::Protocol;
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::link::{AddressKind, LinkState, Target};
use crate::protocol::state::timer::Timer;
use margay_types::NodeId;

/// An address that has not accepted a connection after this time may drop all packets.
const SLOW_DIAL_NS: u64 = 250_000_000;

impl Protocol {
    /// The address for the next dial of a link, and its kind. `None` if the map lacks its node.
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
            None => Some((
                self.router.address(node, shard)?,
                AddressKind::OwnSessionGuard,
            )),
        }
    }

    /// The endpoint at which a node has answered, unless that is its own address.
    fn endpoint_of(&self, node: NodeId) -> Option<&String> {
        let node = self.router.map()?.node(node)?;
        let mut links = self.links.iter();
        let is_other = |address: &String| *address != node.address;
        let found =
            links.find(|it| it.is_of_endpoint() && it.leads_to(node) && is_other(&it.address));
        found.map(|link| &link.address)
    }

    /// The positions of the endpoints that the map does not name.
    fn unmapped_endpoints(&self) -> Vec<usize> {
        let nodes = self.router.nodes();
        let is_unmapped = |at: &usize| nodes.iter().all(|it| it.address != self.endpoints[*at]);
        (0..self.endpoints.len()).filter(is_unmapped).collect()
    }

    /// Dials the endpoints of which it is not known to which node they lead.
    pub(super) fn explore_endpoints(&mut self) {
        for position in self.unmapped_endpoints() {
            let number = self.link_to(Target::Endpoint(position));
            if self.node_behind(&self.links[number as usize]).is_none() {
                self.want_link(number);
            }
        }
    }

    /// The own address of a node is being dialed. If there may be another way, it does not get all the time.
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
