//! Finds out which nodes of a cluster still answer, and which Raft groups have a leader on one of those nodes.
//!
//! During a recovery, any node's *cluster map* (its list of nodes and groups) may be outdated. Every known address is
//! therefore contacted, and the answers are merged.

use crate::cluster::node_tables::fetch_table;
use crate::cluster::{NamedNode, endpoint_failure, in_parallel, retry};
use crate::terminal::Globals;
use margay_client::operator::{Deadline, OperatorError, PAUSE, ask, ask_cluster};
use margay_engine::admin::recovery::Nodes;
use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, NodeId};
use margay_wire::Refusal;
use margay_wire::admin::{Map, MapRequest, NodeInfoRequest, ReplicaRole, StatusRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The number of groups to request per page of a node's status.
const GROUPS_PER_PAGE: u32 = 1_024;
/// How long `find_after_creations` waits for new replicas to appear.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Converts `error` into a failure of the command if TLS caused it, for example through an expired certificate. Returns
/// `None` for other errors.
///
/// A node with a TLS problem must not count as lost: it has its data, and may be part of a majority that is still
/// working.
fn tls_failure(error: OperatorError) -> Option<Failure> {
    let failure = endpoint_failure(error);
    let remedy = "a node runs there, so it is not lost: repair its TLS, or stop it";
    (failure.code() == Code::TlsRefused).then(|| failure.remedy(remedy))
}

/// Contacts the nodes of `--endpoints`, and then all nodes that they know of. A node that belongs to another cluster,
/// or to none, counts as not answering.
///
/// # Errors
/// Fails if no node of the cluster answers, or if the TLS setup of a running node does not match this command's.
pub(super) fn find(globals: &Globals) -> Result<Nodes, Failure> {
    let deadline = globals.deadline();
    let endpoints = globals.addresses();
    let endpoint_map = ask_cluster(&endpoints, &MapRequest, deadline.share(4));
    let mut nodes = Nodes::default();
    if let Ok(map) = &endpoint_map {
        nodes.cluster = map.cluster;
        nodes.learn_map(map.clone());
    }
    let (mut asked, mut answers) = (BTreeSet::new(), Vec::new());
    // A surviving node that was offline may know outdated addresses. Repeat until the answers reveal no new address.
    loop {
        let known = endpoints.iter().chain(nodes.addresses.values()).cloned();
        let unasked: Vec<String> = known.filter(|it| asked.insert(it.clone())).collect();
        if unasked.is_empty() {
            break;
        }
        let node_deadline = deadline.share(3);
        let found = in_parallel(&unasked, |address| {
            let info = match ask(address, &NodeInfoRequest, node_deadline) {
                Ok(info) => info,
                Err(error) => return tls_failure(error).map(Err),
            };
            let table = fetch_table(address, node_deadline).ok();
            let map = fetch_map(address, node_deadline, globals.timeout());
            Some(map.map(|map| (address.clone(), info, map, table)))
        });
        for found in found.into_iter().flatten() {
            let (address, info, map, table) = found?;
            if nodes.admit(&info) {
                map.into_iter().for_each(|map| nodes.learn_map(map));
                table.into_iter().for_each(|table| nodes.learn_table(table));
                answers.push((address, info));
            }
        }
    }
    answers
        .into_iter()
        .for_each(|(at, info)| nodes.mark_reachable(at, &info));
    match endpoint_map {
        Err(error) if nodes.up.is_empty() => Err(endpoint_failure(error)),
        Ok(_) | Err(_) => Ok(nodes),
    }
}

/// Asks a node for its map. Returns `None` if it gives none, for example because it has no replica of group 0.
///
/// A sole voter of group 0 gives no map while it listens after a restart. Without the map, a recovery would miss the
/// groups of which no replica is left. So this function waits for up to `timeout`, and fails if the node still listens.
fn fetch_map(address: &str, deadline: Deadline, timeout: Duration) -> Result<Option<Map>, Failure> {
    match ask(address, &MapRequest, deadline) {
        Err(error) if error.refusal().is_some_and(Refusal::is_transient) => {}
        answer => return Ok(answer.ok()),
    }
    let request = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let is_listening = || {
        let status = ask(address, &request, Deadline::after(timeout));
        status.is_ok_and(|it| {
            it.health
                .iter()
                .any(|it| it.code == Code::SoleVoterListens.number())
        })
    };
    if retry(Deadline::after(timeout), PAUSE, is_listening, |it| *it) {
        return Err(Failure::new(Code::TimedOut)
            .with("node", address)
            .with(
                "reason",
                "it has just restarted, and listens for other members",
            )
            .remedy("repeat the command in a few seconds"));
    }
    Ok(ask(address, &MapRequest, Deadline::after(timeout)).ok())
}

/// Discovers the nodes like `find`. Then waits up to `CREATION_TIMEOUT` for the nodes to create the replicas that the
/// cluster map assigns to them.
///
/// # Errors
/// Fails if [`find`] fails.
pub(super) fn find_after_creations(globals: &Globals) -> Result<Nodes, Failure> {
    let (nodes, creation_deadline) = (find(globals)?, Deadline::after(CREATION_TIMEOUT));
    let deadline = globals.deadline();
    for (node, address) in &nodes.up {
        let mut groups = nodes.map.iter().flat_map(|map| &map.groups);
        // Wait only for the node's last group, because groups are created in the order of their ids.
        let Some(last_group) = groups.rfind(|it| it.members.contains(node)) else {
            continue;
        };
        let request = StatusRequest {
            from_group: last_group.group,
            groups_max: 1,
        };
        let lacks_replica =
            || ask(address, &request, deadline).is_ok_and(|it| it.groups.is_empty());
        retry(
            creation_deadline,
            CREATION_TIMEOUT / 40,
            lacks_replica,
            |lacks| *lacks,
        );
    }
    Ok(nodes)
}

/// Returns the id of the node that the operator has named by number or by address.
///
/// # Errors
/// Fails if no reachable node knows the named node. Without a cluster map, any number is accepted.
pub(super) fn resolve(nodes: &Nodes, named: &NamedNode) -> Result<NodeId, Failure> {
    let text = named.to_string();
    let mut known = nodes.addresses.iter().chain(&nodes.up);
    let found = known.find(|(node, address)| node.to_string() == text || **address == text);
    match (found, &nodes.map, named) {
        (Some((node, _)), ..) => Ok(*node),
        (None, Some(map), _) => named.resolve(map).map(|known| known.node),
        (None, None, NamedNode::Number(node)) => Ok(*node),
        (None, None, NamedNode::Address(_)) => Err(Failure::new(Code::ValueRefused)
            .with("node", named)
            .with("reason", "no node that answers knows this address")
            .remedy("name the node by its number")),
    }
}

/// Lists the groups that are in the cluster map or have a replica (even a damaged one) on a reachable node. The value
/// for each group is `true` if a reachable node leads it.
///
/// # Errors
/// Fails if a node has stopped answering.
pub(super) fn groups(
    nodes: &Nodes,
    deadline: Deadline,
) -> Result<BTreeMap<GroupId, bool>, Failure> {
    let known = nodes.map.iter().flat_map(|map| &map.groups);
    let mut groups: BTreeMap<GroupId, bool> = known.map(|it| (it.group, false)).collect();
    for address in nodes.up.values() {
        let mut from = Some(GroupId::SYSTEM);
        while let Some(from_group) = from {
            let request = StatusRequest {
                from_group,
                groups_max: GROUPS_PER_PAGE,
            };
            let status = ask(address, &request, deadline).map_err(endpoint_failure)?;
            for group in &status.groups {
                *groups.entry(group.group).or_default() |= group.role == ReplicaRole::Leader;
            }
            let damaged = status.health.iter();
            let damaged = damaged.filter(|it| it.code == Code::DamagedReplica.number());
            for group in damaged.filter_map(|reason| reason.group) {
                groups.entry(group).or_default();
            }
            from = status.more_from;
        }
    }
    Ok(groups)
}
