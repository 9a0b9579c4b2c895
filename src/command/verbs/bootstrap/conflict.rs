//! Builds the error for a bootstrap that lists a node of another cluster, with advice for the operator.
//!
//! A bootstrap creates a cluster by sending its *genesis* (the initial configuration) to each listed node. The advice
//! depends on how many of the listed nodes have already accepted this genesis:
//!
//! * None: the advice is about the other cluster.
//! * Some, but no majority: the new cluster has never had a quorum. The nodes that accepted the genesis need newly
//!   formatted data directories.
//! * A majority: both clusters may be in use, and the operator must choose between them.
//!
//! The last two cases can arise from concurrent bootstraps. A bootstrap reserves its nodes first, but only for a
//! limited time.

use super::candidate::Candidate;
use crate::cluster::node_names;
use margay_client::input::Endpoint;
use margay_client::operator;
use margay_engine::codes::{Code, Failure};
use margay_types::ClusterId;
use margay_wire::admin::{Formation, Map, MapNode};
use margay_wire::genesis::Genesis;
use std::time::Duration;

/// How long to wait for the other cluster's map, which lists the nodes of that cluster.
const MAP_TIMEOUT: Duration = Duration::from_secs(3);

const OTHER_NODES_REMEDY: &str = "for another cluster, name nodes that belong to none";

/// A listed node that belongs to another cluster, with the id and the name of that cluster.
pub(super) struct ForeignNode<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) cluster: ClusterId,
    pub(super) name: String,
}

/// Returns the failure for a listed node that belongs to another cluster, with advice on how to proceed.
pub(super) fn conflict_failure(
    foreign: &ForeignNode<'_>,
    candidates: &[Candidate<'_>],
    genesis: &Genesis,
) -> Failure {
    let ours = genesis.cluster_id();
    let is_ours = |formation: &Formation| match formation {
        Formation::Member { cluster, .. } => *cluster == ours,
        Formation::Blank => false,
    };
    let formed_nodes: Vec<String> = candidates
        .iter()
        .filter(|candidate| is_ours(&candidate.info.formation))
        .map(|candidate| candidate.endpoint.to_string())
        .collect();
    let failure = Failure::new(Code::NodeNotBlank)
        .with("node", foreign.endpoint)
        .with("cluster", format!("{} {}", foreign.name, foreign.cluster));
    if formed_nodes.is_empty() {
        let map = operator::map(&[foreign.endpoint.to_string()], MAP_TIMEOUT);
        return match map.ok().filter(|map| map.cluster == foreign.cluster) {
            Some(map) => advise_on_other_cluster(failure, foreign, &map, candidates, genesis),
            None => failure
                .remedy(status_remedy(foreign.endpoint))
                .remedy("to complete it, repeat the first attempt: the same name, nodes and order")
                .remedy(OTHER_NODES_REMEDY),
        };
    }
    let names = formed_nodes.join(" ");
    let ours = format!("{names} by an attempt with this name and list");
    let failure = failure.with("formed", ours);
    if formed_nodes.len() > genesis.nodes().len() / 2 {
        // A majority of the nodes has accepted this genesis, so the new cluster may be in use too.
        return failure
            .remedy(format!(
                "margay status --endpoints {}   shows the cluster of the others",
                formed_nodes.join(",")
            ))
            .remedy("change nothing until you know which of the two clusters you want");
    }
    failure
        .remedy(format!(
            "leave {} as it is, and start {names} with a newly formatted directory:",
            foreign.endpoint
        ))
        .remedy("too few nodes accepted this attempt, so its cluster was never formed")
}

/// Adds advice for the case that no listed node has accepted `genesis`. `map` describes the other cluster. That cluster
/// may be in use, so the advice never suggests wiping its members.
///
/// A listed node may be blank (without a cluster) although `map` has a member at its address. The advice is then about
/// that member's missing data. Otherwise the advice is how to inspect or complete the other cluster.
fn advise_on_other_cluster(
    failure: Failure,
    foreign: &ForeignNode<'_>,
    map: &Map,
    candidates: &[Candidate<'_>],
    genesis: &Genesis,
) -> Failure {
    let ForeignNode { endpoint, name, .. } = foreign;
    let mut failure = failure.with("nodes", node_names(map, map.nodes.iter().map(|it| it.node)));
    let former_member = |candidate: &Candidate<'_>| {
        let address = candidate.endpoint.to_string();
        let known = map.nodes.iter().find(|node| node.address == address)?;
        let is_blank = candidate.info.formation == Formation::Blank;
        (is_blank && known.incarnation != candidate.info.incarnation).then_some(known)
    };
    let wiped: Vec<&MapNode> = candidates.iter().filter_map(former_member).collect();
    for MapNode { node, address, .. } in &wiped {
        let reason = format!("{address} is blank, and was node {node} of {name}");
        failure = failure.with("reason", reason);
    }
    for MapNode { node, address, .. } in &wiped {
        failure = failure.remedy(format!(
            "if its data is lost for good: margay node replace {node} {address} --endpoints {endpoint}"
        ));
    }
    if !wiped.is_empty() {
        return failure
            .remedy("else start it with its own data directory; leave the others as they are");
    }
    let existing: Vec<&str> = map.nodes.iter().map(|it| it.address.as_str()).collect();
    let listed: Vec<&str> = genesis.nodes().iter().map(|it| &*it.address).collect();
    let is_listed = |address: &&str| listed.contains(address);
    if name == genesis.name() && existing.len() == listed.len() && existing.iter().all(is_listed) {
        if existing == listed {
            let reason = "the cluster is formed, and its nodes have changed since";
            return failure
                .with("reason", reason)
                .remedy(status_remedy(endpoint));
        }
        let reason =
            "the first attempt named these nodes in another order, which gave them their numbers";
        failure = failure.with("reason", reason);
    }
    failure
        .remedy(format!(
            "to complete that cluster: margay bootstrap --name {name} --nodes {}",
            existing.join(",")
        ))
        .remedy(OTHER_NODES_REMEDY)
}

fn status_remedy(endpoint: &Endpoint) -> String {
    format!("margay status --endpoints {endpoint}   shows its cluster")
}
