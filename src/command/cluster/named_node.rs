//! Parses and formats the names of nodes. An operator names a node by its number or by its address, and messages show
//! both. The cluster *map* lists the number and the address of each node.

use margay_client::input::Endpoint;
use margay_client::operator::node_info;
use margay_engine::codes::{Code, Failure};
use margay_types::NodeId;
use margay_wire::admin::{Map, MapNode};
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

/// How long to wait for the node at an address to identify itself, if the cluster map does not list that address.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(2);

/// The value of an argument that names a node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NamedNode {
    Number(NodeId),
    Address(Endpoint),
}

impl FromStr for NamedNode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return text.parse().map(Self::Address);
        }
        let number = text.parse().map_err(|_| {
            "name a node by its number or its address, as `margay node list` does".to_owned()
        });
        number.map(|number| Self::Number(NodeId::new(number)))
    }
}

impl fmt::Display for NamedNode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(node) => node.fmt(formatter),
            Self::Address(address) => address.fmt(formatter),
        }
    }
}

impl NamedNode {
    /// Returns the map's entry for the named node.
    ///
    /// The map may spell an address differently from the operator. In that case, the node at the address is asked for
    /// its incarnation (the id of its data directory), which is then looked up in the map.
    ///
    /// # Errors
    /// Returns `ValueRefused`, with a list of all nodes, if the cluster has no such node.
    pub(crate) fn resolve<'a>(&self, map: &'a Map) -> Result<&'a MapNode, Failure> {
        self.resolve_with_code(map, Code::ValueRefused)
    }

    /// Works like `resolve`, but an unknown node gives a failure with `code`. The code determines the subcommand's exit
    /// status.
    pub(crate) fn resolve_with_code<'a>(
        &self,
        map: &'a Map,
        code: Code,
    ) -> Result<&'a MapNode, Failure> {
        let found = match self {
            Self::Number(node) => map.node(*node),
            Self::Address(address) => at_address(map, &address.to_string()),
        };
        found.ok_or_else(|| {
            Failure::new(code)
                .with("node", self)
                .with("reason", "the cluster has no such node")
                .with("nodes", node_names(map, map.nodes.iter().map(|it| it.node)))
                .remedy("name one of these, by its number or its address")
        })
    }
}

/// Finds the node with this address in the map. If no address matches as text, asks the node at `address` who it is.
fn at_address<'a>(map: &'a Map, address: &str) -> Option<&'a MapNode> {
    let exact_match = map.nodes.iter().find(|node| node.address == address);
    exact_match.or_else(|| {
        let incarnation = node_info(address, IDENTITY_TIMEOUT).ok()?.incarnation;
        map.nodes.iter().find(|it| it.incarnation == incarnation)
    })
}

/// Validates an address that will be recorded in the cluster as the address of a node.
///
/// # Errors
/// Fails for a wildcard address such as `0.0.0.0`. A server can listen on it, but other hosts cannot use it to reach
/// the node.
pub(crate) fn reject_wildcard_address(endpoint: &Endpoint) -> Result<(), Failure> {
    let text = endpoint.to_string();
    let is_wildcard = |it: SocketAddr| it.ip().to_canonical().is_unspecified();
    // The system's name resolver also treats the hosts `0` and `0.0` as the wildcard address.
    let is_zeros = text.trim_start_matches(['0', '.']).starts_with(':');
    if !is_zeros && !text.parse().is_ok_and(is_wildcard) {
        return Ok(());
    }
    let reason =
        "clients and the other nodes find a node by this address, but it stands for every machine";
    Err(Failure::new(Code::ValueRefused)
        .with("node", endpoint)
        .with("reason", reason)
        .remedy("name the node by an address that the others can reach"))
}

/// Formats a node as `node 2 (10.0.0.2:7400)`.
pub(crate) fn node_label(node: NodeId, address: &str) -> String {
    format!("node {node} ({address})")
}

/// Formats a node with its address from the map, or with only its number if the map lacks the node.
pub(crate) fn node_name(map: &Map, node: NodeId) -> String {
    match map.node(node) {
        Some(known) => node_label(node, &known.address),
        None => format!("node {node}"),
    }
}

/// Formats several nodes like `node_name`, separated by commas.
pub(crate) fn node_names(map: &Map, nodes: impl IntoIterator<Item = NodeId>) -> String {
    let names: Vec<String> = nodes.into_iter().map(|it| node_name(map, it)).collect();
    names.join(", ")
}

/// Expands each phrase such as `node 2` in `text` to `node 2 (10.0.0.2:7400)`, unless a parenthesis follows already.
/// This is for texts that the nodes report, which name nodes only by number because addresses may change.
pub(super) fn with_addresses(map: &Map, text: &str) -> String {
    let mut pieces = text.split("node ");
    let mut expanded = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|it: char| it.is_ascii_digit());
        let number = piece.strip_suffix(rest).and_then(|it| it.parse().ok());
        let is_bare = !rest.starts_with(" (") && !rest.starts_with(char::is_alphanumeric);
        expanded += &match number.filter(|_| is_bare) {
            Some(number) => node_name(map, NodeId::new(number)) + rest,
            None => format!("node {piece}"),
        };
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples::{TWO, map};

    fn named(text: &str) -> NamedNode {
        text.parse().expect("it names a node")
    }

    #[test]
    fn a_node_is_found_by_its_number_and_by_its_address() {
        for text in ["2", " 2", "n2", "n2:7400"] {
            assert_eq!(named(text).resolve(&map(&[])).map(|it| it.node), Ok(TWO));
        }
    }

    #[test]
    fn an_unknown_node_is_refused_with_the_list_of_nodes() {
        let refused = named("9").resolve(&map(&[])).expect_err("there are two");
        let told = refused.to_string();
        assert!(
            told.contains("node 1 (n1:7400), node 2 (n2:7400)"),
            "{told}"
        );
    }

    #[test]
    fn a_text_gets_the_address_of_each_node_once() {
        let map = map(&[]);
        let text = with_addresses(&map, "this node lacks what node 2 has; node 9, node 1");
        let expanded = "this node lacks what node 2 (n2:7400) has; node 9, node 1 (n1:7400)";
        assert_eq!(
            (&*text, &*with_addresses(&map, &text)),
            (expanded, expanded)
        );
    }

    #[test]
    fn wildcard_addresses_are_rejected() {
        let is_accepted =
            |text: &str| reject_wildcard_address(&text.parse().expect("it parses")).is_ok();
        for text in ["0.0.0.0", "0:7400", "0.0:1", "[::]:1", "[::ffff:0.0.0.0]"] {
            assert!(!is_accepted(text), "{text}");
        }
        assert!(
            ["10.0.0.0", "[::1]", "0.rack:7400"]
                .into_iter()
                .all(is_accepted)
        );
    }

    #[test]
    fn an_invalid_node_number_is_not_parsed_as_a_host() {
        for text in ["", "65536", "2130706433"] {
            assert!(text.parse::<NamedNode>().is_err(), "{text}");
        }
    }
}
