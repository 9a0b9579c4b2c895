//! Makes sure that a subcommand talks to only one cluster. Without `--cluster`, its endpoints (the node addresses that
//! the user gave) must not lead to different clusters. With `--cluster`, only the endpoints of the named cluster are
//! used.
//!
//! This file also finds the endpoints of nodes that were *given up*, so that `Globals::addresses` can skip them. An
//! operator gives nodes up in a *forced recovery*, which lets the cluster continue without them. Such a node may still
//! be running, with outdated data.

use super::map::read_map;
use super::operator_failure::endpoint_failure;
use super::parallel::in_parallel;

use crate::terminal::{Console, Globals, refused};
use margay_client::operator::{ChoiceError, Deadline, Sighting, ask, choose_cluster, node_info};
use margay_engine::codes::{Code, Failure};
use margay_wire::admin::{Formation, KnownNodesRequest, MapNode, NodeInfo};
use std::time::Duration;

/// How long `with_fallback_nodes` waits for a node to identify itself.
const IDENTITY_TIMEOUT: Duration = Duration::from_millis(500);

/// Asks the endpoints which cluster they belong to, and records in `globals` which of them the subcommand may use. If
/// there is only one endpoint and no `--cluster`, no request is needed.
///
/// # Errors
/// * With `--cluster`, fails unless exactly one of the clusters that answer has that name. Endpoints of clusters with
///   other names are skipped.
/// * Without `--cluster`, fails if the endpoints that answer belong to different clusters.
pub(crate) fn select_cluster(console: &Console, globals: &mut Globals) -> Result<(), Failure> {
    let expected = globals.cluster.clone();
    let chosen = choose_cluster(&globals.addresses(), expected.as_deref(), globals.timeout());
    let chosen = chosen.map_err(|error| choice_failure(error, &expected.unwrap_or_default()))?;
    for foreign_node in &chosen.strangers {
        console.note(&format!("passing over {foreign_node}"));
    }
    let given_up = given_up_endpoints(&chosen.members, globals.timeout());
    for address in &given_up {
        console.note(&format!("passing over {address}, which a recovery gave up"));
    }
    globals.set_chosen_cluster(chosen, given_up);
    Ok(())
}

/// Returns the endpoints whose nodes were given up. Each node has a table of the cluster's nodes, with a `history` of
/// forced recoveries. A node counts as given up if another endpoint's table has a later history, and lists the node as
/// gone.
///
/// The requests get a quarter of `timeout`.
fn given_up_endpoints(endpoints: &[String], timeout: Duration) -> Vec<String> {
    if endpoints.len() < 2 {
        return Vec::new();
    }
    let deadline = Deadline::after(timeout).share(4);
    let tables = in_parallel(endpoints, |endpoint| {
        Some((
            endpoint.clone(),
            ask(endpoint, &KnownNodesRequest, deadline).ok()?,
        ))
    });
    let tables: Vec<_> = tables.into_iter().flatten().collect();
    let gone = tables.iter().filter(|(_, node)| {
        tables.iter().any(|(_, other)| {
            let row = other.table.row_of(node.incarnation);
            other.table.revision.history > node.table.revision.history
                && row.is_some_and(|it| it.is_gone())
        })
    });
    gone.map(|(address, _)| address.clone()).collect()
}

/// Checks `--cluster` against a node that a subcommand contacts directly, rather than through the endpoints.
///
/// # Errors
/// Returns `WrongCluster` if the node belongs to a cluster with another name.
pub(crate) fn require_expected_cluster(
    globals: &Globals,
    address: &str,
    info: &NodeInfo,
) -> Result<(), Failure> {
    match (&globals.cluster, &info.formation) {
        (Some(expected), Formation::Member { cluster, name, .. }) if name != expected => {
            Err(Failure::new(Code::WrongCluster)
                .with("expected", expected)
                .with("node", format!("{address} of cluster {name} {cluster}"))
                .with("changed", "nothing")
                .remedy("correct the addresses, or --cluster or MARGAY_CLUSTER"))
        }
        _ => Ok(()),
    }
}

/// Returns a copy of `globals` that has the addresses of the cluster's other nodes as fallbacks for the endpoints. A
/// subcommand needs this while it waits for a membership change, because its endpoints may fail or leave meanwhile.
///
/// An address is left out if a different node now answers there. Nodes are told apart by their *incarnation*, the id of
/// their data directory.
///
/// # Errors
/// Fails if no endpoint answers.
pub(crate) fn with_fallback_nodes(globals: &Globals) -> Result<Globals, Failure> {
    let (mut nodes, endpoints) = (read_map(globals)?.nodes, globals.addresses());
    nodes.retain(|node| !endpoints.contains(&node.address));
    let address = |node: &MapNode| {
        let info = node_info(&node.address, IDENTITY_TIMEOUT);
        let is_other_node = info.is_ok_and(|it| it.incarnation != node.incarnation);
        (!is_other_node).then(|| node.address.clone())
    };
    Ok(globals.with_fallbacks(in_parallel(&nodes, address).into_iter().flatten()))
}

fn choice_failure(error: ChoiceError, expected: &str) -> Failure {
    let with_nodes = |failure: Failure, seen: &[Sighting]| {
        seen.iter().fold(failure, |all, it| all.with("node", it))
    };
    if let ChoiceError::Unanswered(error) = error {
        return endpoint_failure(error);
    }
    if let ChoiceError::Others(seen) = &error {
        let failure = Failure::new(Code::WrongCluster).with("expected", expected);
        return with_nodes(failure, seen)
            .with("changed", "nothing")
            .remedy("correct --endpoints or MARGAY_ENDPOINTS, or --cluster or MARGAY_CLUSTER");
    }
    let ChoiceError::Several(seen) = &error else {
        return refused::because(error);
    };
    let reason = "the nodes that were named belong to different clusters";
    let failure = with_nodes(refused::because(reason), seen)
        .remedy("name nodes of one cluster with --endpoints or MARGAY_ENDPOINTS");
    match seen.iter().any(|it| it.name != seen[0].name) {
        true => failure.remedy("or say which one you mean: --cluster NAME"),
        false => failure,
    }
}
