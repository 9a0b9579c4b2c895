//! Tracks which nodes run a door (an etcd proxy) for the same keyspace as this door, and at which URLs. These nodes are
//! reported to etcd's clients as the members of the cluster.
//!
//! The nodes are taken from the *cluster map*, which lists Margay's nodes and Raft groups. Each node is asked for the
//! URL of its door. A door stays in the list while its node does not respond. Otherwise a client would see only healthy
//! members during an outage.
//!
//! The parameter `own` is the node that runs this door.

use margay_client::operator::{Deadline, Line, OperatorError, ask_cluster};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{Map, MapNode, MapRequest, ServiceStateRequest};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::thread;
use std::time::Duration;

const MAP_TIMEOUT: Duration = Duration::from_secs(5);
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct DoorList {
    map: Map,
    keyspace: String,
    /// The last response of each node: the URL of its door, or `None` if it has no door for `keyspace`. A node that has
    /// never responded has no entry.
    door_urls: BTreeMap<NodeId, Option<String>>,
}

/// The node on which to look for a replica of a Raft group.
pub(super) struct ReplicaLocation {
    pub(super) node: NodeId,
    pub(super) address: String,
    /// Whether the cluster map assigns a replica of the group to this node.
    pub(super) is_assigned: bool,
}

impl DoorList {
    /// Fetches the cluster map from `endpoints`, and asks every node for its door. Fails if the map is unavailable, or
    /// if the node `own` does not report a door for `keyspace`.
    pub(super) fn read(own: NodeId, endpoints: &[String], keyspace: &str) -> Result<Self, String> {
        let map = ask_cluster(endpoints, &MapRequest, Deadline::after(MAP_TIMEOUT));
        let mut list = Self {
            map: map.map_err(|error| error.to_string())?,
            keyspace: keyspace.to_owned(),
            door_urls: BTreeMap::new(),
        };
        list.ask_nodes();
        match list.door_urls.get(&own) {
            Some(Some(_)) => Ok(list),
            Some(None) => Err(format!("node {own} has no `etcd.listen`")),
            None => Err(format!("node {own} does not answer")),
        }
    }

    /// Fetches the cluster map and the door URLs again. Keeps the old values where a request fails.
    pub(super) fn refresh(&mut self, own: NodeId, endpoints: &[String]) {
        let own = self.map.node(own).map(|it| it.address.clone());
        let addresses: Vec<String> = own.into_iter().chain(endpoints.iter().cloned()).collect();
        let map = ask_cluster(&addresses, &MapRequest, Deadline::after(MAP_TIMEOUT));
        if let Some(map) = map.ok().filter(|it| it.cluster == self.map.cluster) {
            self.map = map;
        }
        self.ask_nodes();
    }

    /// Asks all nodes in parallel for their door URLs, and records the responses.
    fn ask_nodes(&mut self) {
        let deadline = Deadline::after(NODE_TIMEOUT);
        let keyspace = &self.keyspace;
        let door_of = |node: &MapNode| {
            Some((
                node.node,
                ask_door_url(&node.address, keyspace, deadline).ok()?,
            ))
        };
        thread::scope(|scope| {
            let start = |node| thread::Builder::new().spawn_scoped(scope, move || door_of(node));
            let threads = Vec::from_iter(self.map.nodes.iter().flat_map(start));
            self.door_urls
                .extend(threads.into_iter().filter_map(|it| it.join().ok()?));
        });
    }

    pub(super) const fn map(&self) -> &Map {
        &self.map
    }

    pub(super) fn location_of(&self, node: NodeId, group: GroupId) -> Option<ReplicaLocation> {
        Some(ReplicaLocation {
            node,
            address: self.map.node(node)?.address.clone(),
            is_assigned: (self.map.group(group)).is_some_and(|it| it.members.contains(&node)),
        })
    }

    /// Returns the nodes that should have a replica of `group` but are not among [`Self::doors`].
    pub(super) fn unlisted(&self, own: NodeId, group: GroupId) -> Vec<ReplicaLocation> {
        let members = self.map.group(group).into_iter().flat_map(|it| &it.members);
        let unlisted = members.filter(|node| !self.doors(own).any(|it| it.0 == **node));
        unlisted
            .filter_map(|it| self.location_of(*it, group))
            .collect()
    }

    /// Returns the doors to show to this door's clients, as tuples of node, host name and URL.
    ///
    /// * The URL of a node that has never responded is guessed.
    /// * A URL with an empty host, such as `https://:2379`, gets the host of its node.
    /// * Another node's door is left out if only the door, and not the node, has a loopback address. Remote clients
    ///   cannot reach such a door.
    pub(super) fn doors(&self, own: NodeId) -> impl Iterator<Item = (NodeId, &str, String)> {
        let own_door = self.map.node(own).zip(self.door_urls.get(&own));
        self.map.nodes.iter().filter_map(move |node| {
            let url = match (self.door_urls.get(&node.node), own_door) {
                (Some(reported), _) => reported.clone()?,
                (None, Some((own, url))) => guess_url(url.as_ref()?, &own.address, &node.address),
                (None, None) => return None,
            };
            let (host, _) = host_and_port(&node.address);
            let url = url.replacen("://:", &format!("://{host}:"), 1);
            let is_unreachable =
                is_loopback(host_and_port(&url).0) && !is_loopback(host) && node.node != own;
            (!is_unreachable).then_some((node.node, host, url))
        })
    }
}

/// Asks the node at `address` for the URL of its door. Returns `None` if the node has no door, or if it reports that
/// its door serves another keyspace.
fn ask_door_url(
    address: &str,
    keyspace: &str,
    deadline: Deadline,
) -> Result<Option<String>, OperatorError> {
    let state = Line::to(address.to_owned()).ask(&ServiceStateRequest::default(), deadline)?;
    let has_same_store = state.door_keyspace.as_deref() == Some(keyspace);
    Ok(state.services.door_url.filter(|_| has_same_store))
}

/// Guesses the door URL of the node at `address`, assuming that it is configured like this door's node. The returned
/// URL has an empty host, which the caller fills in.
///
/// Several nodes may share a host, so the guess keeps the distance between the ports. For example, if this node has
/// port 7400 and its door 2379, a node with port 7401 gets 2380.
fn guess_url(own_url: &str, own_address: &str, address: &str) -> String {
    let (scheme, _) = own_url.split_once("://").unwrap_or_default();
    let port = (host_and_port(own_url).1).wrapping_add(
        host_and_port(address)
            .1
            .wrapping_sub(host_and_port(own_address).1),
    );
    format!("{scheme}://:{port}")
}

/// Splits an address or a URL into its host and its port. The port defaults to 443.
fn host_and_port(address: &str) -> (&str, u16) {
    let address = address.rsplit("://").next().unwrap_or(address);
    let parts = address.rsplit_once(':');
    let parts = parts.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parts.unwrap_or((address, 443))
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{ClusterId, Incarnation, Index};

    #[test]
    fn lists_silent_nodes_but_not_nodes_without_a_reachable_door() {
        let nodes = (1..=5).map(|number| MapNode {
            node: NodeId::new(number),
            incarnation: Incarnation::new([1; 16]),
            address: format!("n{number}:7400"),
            shards: 1,
            shard_ports: Vec::new(),
        });
        let map = Map {
            cluster: ClusterId::ZERO,
            version: Index::ZERO,
            nodes: nodes.collect(),
            keyspaces: Vec::new(),
            groups: Vec::new(),
        };
        let door_urls = [
            Some("https://:2379"),
            Some("https://b:99"),
            None,
            Some("http://127.0.0.1:2379"),
        ];
        let door_urls = (1..)
            .zip(door_urls)
            .map(|(it, url)| (NodeId::new(it), url.map(str::to_owned)));
        let list = DoorList {
            map,
            keyspace: "etcd".to_owned(),
            door_urls: door_urls.collect(),
        };
        let urls = Vec::from_iter(list.doors(NodeId::new(1)).map(|it| it.2));
        assert_eq!(urls, ["https://n1:2379", "https://b:99", "https://n5:2379"]);
    }
}
