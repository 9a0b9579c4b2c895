//! Finds the address at which this host can reach each node.
//!
//! The cluster map lists an address for each node, called its *own address* here. Behind a forwarded port (`docker -p`,
//! `ssh -L`), that address may be unreachable. The node then answers only at an *endpoint*, which is an address that
//! the user gave.
//!
//! For each endpoint that is not in the map, this module asks which node answers there. If that node does not answer at
//! its own address, the endpoint is used instead.

use super::deadline::Deadline;
use super::requests::ask;
use margay_types::NodeId;
use margay_wire::admin::{MapNode, NodeInfoRequest};
use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

/// The timeout for asking an endpoint which node it leads to.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for checking whether a node answers at its own address.
const OWN_ADDRESS_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the address at which to reach each of `nodes`. Normally that is the address in the cluster map. If a node
/// does not answer there but answers at one of the `endpoints`, for example through a forwarded port, that endpoint is
/// returned instead.
///
/// Sends no request if all endpoints are addresses of `nodes`. Uses at most half of the time until `deadline`: up to
/// two requests per endpoint, each limited to a quarter.
#[must_use]
pub fn locate(
    endpoints: &[String],
    nodes: &[MapNode],
    deadline: Deadline,
) -> BTreeMap<NodeId, String> {
    // Returns the node that answers at `address`. The node is recognized by its unique `incarnation` id.
    let node_at = |address: &str, timeout| {
        let info = ask(
            address,
            &NodeInfoRequest,
            deadline.share(4).at_most(timeout),
        )
        .ok()?;
        nodes.iter().find(|it| it.incarnation == info.incarnation)
    };
    let find_fallback = |endpoint: &String| {
        let node = node_at(endpoint, ENDPOINT_TIMEOUT)?;
        (node_at(&node.address, OWN_ADDRESS_TIMEOUT) != Some(node))
            .then(|| (node.node, endpoint.clone()))
    };
    let is_unmapped = |endpoint: &&String| nodes.iter().all(|it| it.address != **endpoint);
    let own_addresses = nodes.iter().map(|it| (it.node, it.address.clone()));
    thread::scope(|scope| {
        let unmapped = endpoints.iter().filter(is_unmapped);
        let threads: Vec<_> = unmapped
            .map(|it| scope.spawn(|| find_fallback(it)))
            .collect();
        let fallbacks = threads
            .into_iter()
            .filter_map(|it| it.join().ok().flatten());
        own_addresses.chain(fallbacks).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_server::{TIMEOUT, dead_address, serve};
    use crate::operator::map;

    #[test]
    fn an_endpoint_replaces_a_dead_address_only_if_the_same_node_answers() {
        let endpoints = [serve(None)];
        let mut nodes = map(&endpoints, TIMEOUT).expect("it answers").nodes;
        let found = |nodes: &[MapNode]| {
            let mut found = locate(&endpoints, nodes, Deadline::after(TIMEOUT));
            found.remove(&nodes[0].node).expect("each node has one")
        };
        nodes[0].address = dead_address();
        assert_eq!(found(&nodes), endpoints[0]);
        nodes[0].incarnation = margay_types::Incarnation::new([9; 16]);
        assert_eq!(found(&nodes), nodes[0].address);
    }
}
