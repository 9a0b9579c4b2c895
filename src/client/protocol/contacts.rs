//! Keeps the client in touch with a cluster whose nodes change.
//!
//! A client stays connected to two nodes, and asks for the map when it loses a connection. So when one of the two
//! leaves, the other one names the nodes that have come meanwhile, however fast they came. Beyond that, the map is read
//! again only rarely: it may be large, and it wakes group 0.

use super::Protocol;
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::contact::Contact;
use crate::protocol::state::link::{Link, LinkState, Target};
use crate::protocol::state::timer::Timer;
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::admin::MapNode;
use std::collections::{BTreeMap, BTreeSet};

/// Number of nodes to which a client stays connected.
const CONTACTS_MIN: usize = 2;

/// How often the connections and the age of the map are checked. A client that ends sooner makes no extra connection.
pub(super) const CHECK_NS: u64 = 1_000_000_000;

/// A map is read again at this age.
const MAP_AGE_NS_MAX: u64 = 30_000_000_000;

/// The same while the client depends on a single node, group 0 has not confirmed the map, or a session finds no replica
/// to read at.
const DOUBTED_MAP_AGE_NS_MAX: u64 = 3_000_000_000;

impl Protocol {
    /// How well the client is in touch with its cluster now.
    #[must_use]
    pub fn contact(&self) -> Contact {
        let connected = self.nodes_with(Link::is_ready);
        let mut unreached = BTreeMap::new();
        for link in &self.links {
            let Target::Shard { node, .. } = link.target else {
                continue;
            };
            let is_dialed = link.state != LinkState::Idle;
            let reason = link.failure.as_deref();
            let reason = reason.or(is_dialed.then_some("no answer yet"));
            if let Some(reason) = reason
                && self.node_behind(link).is_some()
                && !connected.contains(&node)
            {
                unreached.insert(node, format!("{}: {reason}", link.address));
            }
        }
        Contact {
            unreached: unreached.into_values().collect(),
            is_map_unconfirmed: self.maps.unconfirmed_since_ns.is_some(),
        }
    }

    /// The refusal of the last hello, when no connection is ready and every address that the user gave refuses hellos.
    /// Another cluster, or none, now uses these addresses. `None` while an address is silent, because the cluster may
    /// still be there. If the cluster is known to have left such an address, all nodes of its map must refuse, too.
    #[must_use]
    pub fn stranger(&self) -> Option<Refusal> {
        if self.is_connected() {
            return None;
        }
        let has_left = |link: &Link| link.is_of_endpoint() && link.has_node_left;
        let refusing = self.nodes_with(|link| link.refused.is_some());
        if self.links.iter().any(has_left) && refusing.len() < self.router.nodes().len() {
            return None;
        }
        let refused = |position| {
            let link = self.link_of.get(&Target::Endpoint(position))?;
            self.links.get(*link as usize)?.refused
        };
        let refusals = (0..self.endpoints.len()).map(refused);
        refusals.reduce(Option::and).flatten()
    }

    pub(super) fn on_contacts_timer(&mut self) {
        self.timers
            .insert((self.now_ns + CHECK_NS, Timer::Contacts));
        let is_alone = self.nodes_with(Link::is_ready).len() < CONTACTS_MIN;
        if is_alone {
            self.want_another_node();
        }
        let age_ns_max = match is_alone || self.maps.unconfirmed_since_ns.is_some() {
            true => DOUBTED_MAP_AGE_NS_MAX,
            false => MAP_AGE_NS_MAX,
        };
        if self.now_ns - self.maps.received_ns >= age_ns_max {
            self.want_map();
        }
    }

    /// The map names no member that a session could read at. Nothing else tells a client that a group has a new one.
    pub(super) fn refresh_stale_members(&mut self) {
        if self.now_ns - self.maps.received_ns >= DOUBTED_MAP_AGE_NS_MAX {
            self.want_map();
        }
    }

    /// Dials the next node of the map that has no connection.
    pub(super) fn want_another_node(&mut self) {
        let busy = self.nodes_with(|link| link.state != LinkState::Idle);
        let nodes = self.router.nodes();
        let positions = (1..=nodes.len()).map(|step| (self.maps.node_cursor + step) % nodes.len());
        let mut others = positions.map(|position| (position, nodes[position].node));
        let Some((position, node)) = others.find(|(_, node)| !busy.contains(node)) else {
            return;
        };
        self.maps.node_cursor = position;
        let shard = self.router.shard(node, GroupId::SYSTEM);
        let link = self.shard_link(node, shard, 0);
        self.want_link(link);
    }

    /// The nodes of the map to which there is such a link.
    fn nodes_with(&self, predicate: impl Fn(&Link) -> bool) -> BTreeSet<NodeId> {
        let links = self.links.iter().filter(|link| predicate(link));
        links.filter_map(|link| self.node_behind(link)).collect()
    }

    /// The node of the map to which a link leads, as far as that is known.
    pub(super) fn node_behind(&self, link: &Link) -> Option<NodeId> {
        let mut nodes = self.router.nodes().iter();
        nodes.find(|node| link.leads_to(node)).map(|it| it.node)
    }

    /// Follows the changes from these nodes to those of the present map. A node that is gone or replaced may still run,
    /// and knows no leader, so it is left. A node that only has a new address keeps the connections that work.
    pub(super) fn on_nodes_changed(&mut self, known: &[MapNode]) {
        for old in known {
            let new = self.router.map().and_then(|map| map.node(old.node));
            if new == Some(old) {
                continue;
            }
            let is_same = new.is_some_and(|new| new.incarnation == old.incarnation);
            let links = (0..).zip(&self.links);
            let links = links.filter(|(_, it)| it.leads_to(old) && !(is_same && it.is_ready()));
            for number in links.map(|(number, _)| number).collect::<Vec<u32>>() {
                self.reset_link(number);
            }
        }
    }

    /// Ends what a link was doing, and forgets its failures: they were those of another address or data directory.
    fn reset_link(&mut self, number: u32) {
        let generation = self.links[number as usize].generation;
        let connection = ConnectionId {
            link: number,
            life: generation,
        };
        self.hang_up(connection, "the node has left this address");
        let link = &mut self.links[number as usize];
        link.forget_failures();
        link.has_node_left = true;
        let waiting = core::mem::take(&mut link.waiting);
        self.rebind_waiting(waiting);
    }
}
