//! Tracks which nodes run a door (an etcd proxy) for the same keyspace as this door, and at which URLs. These nodes are
//! reported to etcd's clients as the members of the cluster.
//!
//! A node that does not respond stays in the list. If it were left out, all members would seem healthy.

use margay_client::operator::{Deadline, Line, OperatorError, ask_cluster};
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::admin::{Map, MapNode, MapRequest, ServiceStateRequest, ServicesRequest};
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
    /// The last response of each node: the URL of its door, or `None` if it has no door for `keyspace`.
    door_urls: BTreeMap<NodeId, Option<String>>,
}

/// The address of a node, and whether the cluster map assigns it a replica of the group that was asked about.
pub(super) struct ReplicaLocation {
    pub(super) node: NodeId,
    pub(super) address: String,
    pub(super) is_member: bool,
}

impl DoorList {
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

    pub(super) fn refresh(&mut self, own: NodeId, endpoints: &[String]) {
        let own = self.map.node(own).map(|it| it.address.clone());
        let asked: Vec<String> = own.into_iter().chain(endpoints.iter().cloned()).collect();
        let map = ask_cluster(&asked, &MapRequest, Deadline::after(MAP_TIMEOUT));
        if let Some(map) = map.ok().filter(|it| it.cluster == self.map.cluster) {
            self.map = map;
        }
        self.ask_nodes();
    }

    fn ask_nodes(&mut self) {
        let deadline = Deadline::after(NODE_TIMEOUT);
        let keyspace = &self.keyspace;
        let door_of =
            |node: &MapNode| Some((node.node, door_url(&node.address, keyspace, deadline).ok()?));
        thread::scope(|scope| {
            let start = |node| thread::Builder::new().spawn_scoped(scope, move || door_of(node));
            let asking = Vec::from_iter(self.map.nodes.iter().flat_map(start));
            self.door_urls
                .extend(asking.into_iter().filter_map(|it| it.join().ok()?));
        });
    }

    pub(super) const fn map(&self) -> &Map {
        &self.map
    }

    pub(super) fn location_of(&self, node: NodeId, group: GroupId) -> Option<ReplicaLocation> {
        Some(ReplicaLocation {
            node,
            address: self.map.node(node)?.address.clone(),
            is_member: (self.map.group(group)).is_some_and(|it| it.members.contains(&node)),
        })
    }

    /// Returns the nodes that are members of `group` but are not among [`Self::doors`].
    pub(super) fn unlisted(&self, own: NodeId, group: GroupId) -> Vec<ReplicaLocation> {
        let members = self.map.group(group).into_iter().flat_map(|it| &it.members);
        let unlisted = members.filter(|node| !self.doors(own).any(|it| it.0 == **node));
        unlisted
            .filter_map(|it| self.location_of(*it, group))
            .collect()
    }

    /// Returns the doors to list for the clients of this door: each with its node, the node's host name, and its URL.
    /// Another node's door is left out if its URL is a loopback address although that node's own address is not.
    pub(super) fn doors(&self, own: NodeId) -> impl Iterator<Item = (NodeId, &str, String)> {
        let model = self.map.node(own).zip(self.door_urls.get(&own));
        self.map.nodes.iter().filter_map(move |node| {
            let url = match (self.door_urls.get(&node.node), model) {
                (Some(reported), _) => reported.clone()?,
                (None, Some((own, url))) => guess_url(url.as_ref()?, &own.address, &node.address),
                (None, None) => return None,
            };
            let (host, _) = split(&node.address);
            let url = url.replacen("://:", &format!("://{host}:"), 1);
            let is_far = is_loopback(split(&url).0) && !is_loopback(host) && node.node != own;
            (!is_far).then_some((node.node, host, url))
        })
    }
}

/// Asks a node for the URL of its door. Returns `None` if it has no door, or one that serves another keyspace.
fn door_url(
    address: &str,
    keyspace: &str,
    deadline: Deadline,
) -> Result<Option<String>, OperatorError> {
    let is_too_old = |error: &OperatorError| error.refusal() == Some(&Refusal::BadRequest);
    let mut line = Line::to(address.to_owned());
    match line.ask(&ServiceStateRequest::default(), deadline) {
        Ok(state) => {
            let has_same_store = state.door_keyspace.as_deref() == Some(keyspace);
            Ok(state.services.door_url.filter(|_| has_same_store))
        }
        // A node of version 0.1.2 does not report the keyspace of its door, and earlier versions run no door.
        Err(error) if is_too_old(&error) => match line.ask(&ServicesRequest::default(), deadline) {
            Err(error) if is_too_old(&error) => Ok(None),
            services => Ok(services?.door_url),
        },
        Err(error) => Err(error),
    }
}

/// Guesses the door URL of a node that has never responded, assuming that the node is configured like this one. Several
/// nodes may share a host, so the door's port is assumed to have the same offset from the node's port. The URL has no
/// host; the caller fills it in.
fn guess_url(own_url: &str, own_address: &str, address: &str) -> String {
    let (scheme, _) = own_url.split_once("://").unwrap_or_default();
    let port = (split(own_url).1).wrapping_add(split(address).1.wrapping_sub(split(own_address).1));
    format!("{scheme}://:{port}")
}

/// Splits an address or a URL into its host and its port.
fn split(address: &str) -> (&str, u16) {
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
    fn a_silent_node_is_listed_and_one_without_a_reachable_door_is_not() {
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
