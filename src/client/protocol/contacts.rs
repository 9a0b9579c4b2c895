//! Keeps the client connected to a cluster whose nodes change.
//!
//! The client learns the nodes from the *map*, its copy of the cluster's nodes and groups. If all nodes in that copy
//! were replaced, the client could no longer find the cluster. So it stays connected to two nodes, and requests a new
//! map when it loses a connection. If one of the two nodes leaves, the other can still supply the map.
//!
//! Otherwise the map is refreshed only rarely. It may be large, and reading it wakes the *metadata group*, the Raft
//! group that stores it.
//!
//! This file also uses these terms:
//!
//! * A map is *unconfirmed* if the node that sent it had no contact with a quorum of the metadata group.
//! * A *link* holds the connection to one destination, and persists across reconnects.
//! * An *endpoint* is a node address that the user gave.

use super::Protocol;
use crate::protocol::keys::ConnectionId;
use crate::protocol::state::contact::Contact;
use crate::protocol::state::link::{Link, LinkState, Target};
use crate::protocol::state::timer::Timer;
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::admin::MapNode;
use std::collections::{BTreeMap, BTreeSet};

/// The number of nodes to which a client tries to stay connected.
const CONTACTS_MIN: usize = 2;

/// The interval at which the client checks its number of connected nodes and the age of its map. A client that exits
/// before the first check never dials a node merely to reach `CONTACTS_MIN`.
pub(super) const CHECK_INTERVAL_NS: u64 = 1_000_000_000;

/// The age at which the map is requested again.
const MAP_AGE_NS_MAX: u64 = 30_000_000_000;

/// The shorter limit on the age of the map, which applies if the map is suspected to be outdated. That is so in each of
/// these cases:
///
/// * The client is connected to fewer than `CONTACTS_MIN` nodes.
/// * The map is unconfirmed.
/// * A session finds no replica to read from.
const SUSPECT_MAP_AGE_NS_MAX: u64 = 3_000_000_000;

impl Protocol {
    /// Reports the state of the client's contact with the cluster: which nodes it has failed to reach, and whether its
    /// map is unconfirmed. An unconfirmed map came from a node without contact with a quorum of the metadata group.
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
        let open_until_ns = |key| self.suspension_ns(key).unwrap_or_default();
        Contact {
            open_until_ns: self.sessions.keys().map(open_until_ns).max(),
            unreached: unreached.into_values().collect(),
            is_map_unconfirmed: self.maps.unconfirmed_since_ns.is_some(),
        }
    }

    /// Detects that the endpoints (the addresses that the user gave) no longer lead to the client's cluster. For
    /// example, another cluster may have taken over the addresses.
    ///
    /// Returns the refusal from the last endpoint if all of the following holds, and otherwise `None`:
    ///
    /// * No connection is ready.
    /// * Each endpoint has refused the client. Silence does not count, because the cluster may still be there.
    /// * The cluster has not merely moved. This is checked only if a node is known to have left an endpoint. In that
    ///   case, all nodes in the map must have refused the client too.
    #[must_use]
    pub fn stranger(&self) -> Option<Refusal> {
        if self.is_connected() {
            return None;
        }
        let has_left = |link: &Link| link.targets_endpoint() && link.has_node_left;
        let refusing = self.nodes_with(|link| link.refused.is_some());
        if self.links.iter().any(has_left) && refusing.len() < self.router.nodes().len() {
            return None;
        }
        let refusal_at = |position| {
            let link = self.link_by_target.get(&Target::Endpoint(position))?;
            self.links.get(*link as usize)?.refused
        };
        let refusals = (0..self.endpoints.len()).map(refusal_at);
        refusals.reduce(Option::and).flatten()
    }

    /// Runs the periodic check. Dials another node if too few are connected, and requests the map if it is too old.
    pub(super) fn on_contacts_timer(&mut self) {
        self.timers
            .insert((self.now_ns + CHECK_INTERVAL_NS, Timer::Contacts));
        let has_too_few = self.nodes_with(Link::is_ready).len() < CONTACTS_MIN;
        if has_too_few {
            self.dial_another_node();
        }
        let age_ns_max = match has_too_few || self.maps.unconfirmed_since_ns.is_some() {
            true => SUSPECT_MAP_AGE_NS_MAX,
            false => MAP_AGE_NS_MAX,
        };
        if self.now_ns - self.maps.received_ns >= age_ns_max {
            self.want_map();
        }
    }

    /// Requests the map unless it is recent. Called when a session finds no replica to read from, because a newer map
    /// may list a new replica.
    pub(super) fn refresh_map_if_old(&mut self) {
        if self.now_ns - self.maps.received_ns >= SUSPECT_MAP_AGE_NS_MAX {
            self.want_map();
        }
    }

    /// Dials the next node of the map that is neither connected nor being dialed.
    pub(super) fn dial_another_node(&mut self) {
        let active = self.nodes_with(|link| link.state != LinkState::Idle);
        let nodes = self.router.nodes();
        let positions = (1..=nodes.len()).map(|step| (self.maps.node_cursor + step) % nodes.len());
        let mut others = positions.map(|position| (position, nodes[position].node));
        let Some((position, node)) = others.find(|(_, node)| !active.contains(node)) else {
            return;
        };
        self.maps.node_cursor = position;
        let shard = self.router.shard(node, GroupId::SYSTEM);
        let link = self.shard_link(node, shard, 0);
        self.ensure_dialed(link);
    }

    /// Returns the nodes of the map that have a link which satisfies `predicate`.
    fn nodes_with(&self, predicate: impl Fn(&Link) -> bool) -> BTreeSet<NodeId> {
        let links = self.links.iter().filter(|link| predicate(link));
        links.filter_map(|link| self.node_behind(link)).collect()
    }

    /// Returns the node of the map to which a link leads, if that node is known.
    pub(super) fn node_behind(&self, link: &Link) -> Option<NodeId> {
        let mut nodes = self.router.nodes().iter();
        nodes.find(|node| link.leads_to(node)).map(|it| it.node)
    }

    /// Resets the links to each node that has changed since the previous map. `old_nodes` lists the nodes of that
    /// previous map.
    ///
    /// The client disconnects from a node that was removed or replaced, because such a node may keep running without
    /// knowing any leader. If a node only has a new address, its ready connections are kept.
    pub(super) fn on_nodes_changed(&mut self, old_nodes: &[MapNode]) {
        for old in old_nodes {
            let new = self.router.map().and_then(|map| map.node(old.node));
            if new == Some(old) {
                continue;
            }
            // `incarnation` identifies the data directory of a node, so it changes when the node is replaced.
            let is_same_node = new.is_some_and(|new| new.incarnation == old.incarnation);
            let links = (0..).zip(&self.links);
            let links =
                links.filter(|(_, it)| it.leads_to(old) && !(is_same_node && it.is_ready()));
            for number in links.map(|(number, _)| number).collect::<Vec<u32>>() {
                self.reset_link(number);
            }
        }
    }

    /// Resets a link after a new map has shown that its node was replaced, removed or changed (for example, it has a
    /// new address). Closes the link's connection, and forgets its failures. The sessions that waited for the link look
    /// for their leader again.
    fn reset_link(&mut self, number: u32) {
        let generation = self.links[number as usize].generation;
        let connection = ConnectionId {
            link: number,
            generation,
        };
        self.hang_up(connection, "the node has left this address");
        let link = &mut self.links[number as usize];
        link.forget_failures();
        link.has_node_left = true;
        let waiting = core::mem::take(&mut link.waiting);
        self.rebind_waiting(waiting);
    }
}
