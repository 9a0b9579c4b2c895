//! Finds risks that show only when the settings and child processes of all nodes are compared.
//!
//! Each node can be healthy while the cluster as a whole is unsafe. For example:
//!
//! * The nodes' *doors* (etcd proxies) serve different keyspaces.
//! * A host has the configuration file of another cluster.
//! * An *endpoint* (an address that the user gave to the command) leads to a node that never joined.
//!
//! A node runs its door and its *gateway* (JSON proxy) as child processes. This file identifies them by their
//! subcommands: `etcd` for the door, and `gateway`.

use super::parallel::in_parallel;
use super::service_state::service_states;
use super::snapshot::ClusterSnapshot;
use super::warning::Warning;
use crate::terminal::Globals;
use margay_client::operator::{Deadline, ask};
use margay_engine::codes::{Code, program};
use margay_types::NodeId;
use margay_wire::admin::{Formation, Map, NodeInfoRequest, ServiceState};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long `mismatch_warnings` and `taken_port_warning` wait for answers.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns a message if the doors are configured for different keyspaces. It lists each keyspace with its nodes.
pub(crate) fn door_disagreement<'a>(
    states: impl Iterator<Item = (NodeId, &'a ServiceState)>,
) -> Option<String> {
    let mut keyspaces: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (node, state) in states {
        if let Some(keyspace) = &state.door_keyspace {
            keyspaces
                .entry(keyspace)
                .or_default()
                .push(node.to_string());
        }
    }
    let describe = |(keyspace, nodes): (&&str, &Vec<String>)| {
        format!("`{keyspace}` at node {}", nodes.join(", node "))
    };
    let parts: Vec<String> = keyspaces.iter().map(describe).collect();
    (parts.len() > 1).then(|| {
        format!(
            "keyspace {}; give all nodes the same --keyspace in `etcd.options`",
            parts.join(", but ")
        )
    })
}

/// Returns a message if a member's setting `cluster.name` differs from the actual name of its cluster. `configured` is
/// empty if the setting is absent, which is not a mismatch.
pub(crate) fn name_mismatch(configured: &str, actual: &str) -> Option<String> {
    (!configured.is_empty() && configured != actual).then(|| {
        format!(
            "`cluster.name` is \"{configured}\", but this node belongs to the cluster \"{actual}\": \
             correct the setting, or mount the right disk"
        )
    })
}

/// Returns warnings of two kinds:
///
/// * A member's setting `cluster.name` is wrong.
/// * No member answers at one of the endpoints. Endpoints that are a member's own address are not checked, because
///   `snapshot` already shows whether that member is down.
pub(crate) fn mismatch_warnings(snapshot: &ClusterSnapshot, globals: &Globals) -> Vec<Warning> {
    let mut warnings: Vec<Warning> = Vec::new();
    for (node, status) in snapshot.up() {
        if let (Formation::Member { name, .. }, Some(state)) =
            (&status.formation, snapshot.services.get(&node.node))
            && let Some(text) = name_mismatch(&state.services.cluster_name, name)
        {
            warnings.push(Warning::new(
                snapshot,
                Code::ClusterMismatch,
                node.node,
                Some(text),
            ));
        }
    }
    let (_, mut endpoints) = globals.addresses_for_client();
    endpoints.retain(|endpoint| snapshot.map.nodes.iter().all(|it| it.address != *endpoint));
    let deadline = globals.deadline().share(2).at_most(ENDPOINT_TIMEOUT);
    let outsiders = in_parallel(&endpoints, |endpoint: &String| {
        let text = describe_outsider(endpoint, &snapshot.map, deadline)?;
        Some(Warning::for_endpoint(
            Code::ClusterMismatch,
            endpoint,
            program::rename_commands(&text),
        ))
    });
    warnings.extend(outsiders.into_iter().flatten());
    warnings
}

/// Asks who is at `endpoint`. Returns `None` if it is one of the nodes in `map`. Otherwise returns a text that
/// describes the node there, or says that nothing answers.
fn describe_outsider(endpoint: &str, map: &Map, deadline: Deadline) -> Option<String> {
    let info = ask(endpoint, &NodeInfoRequest, deadline);
    if info.as_ref().is_ok_and(|info| {
        map.nodes
            .iter()
            .any(|it| it.incarnation == info.incarnation)
    }) {
        return None;
    }
    match info.map(|it| it.formation) {
        Ok(Formation::Member { cluster, node, .. }) if cluster == map.cluster => Some(format!(
            "it calls itself node {node} of this cluster, but the nodes shown here do not count it. One side may run \
             from an old copy of a disk, and take writes of its own: compare `margay node list` at both"
        )),
        Ok(Formation::Member { cluster, name, .. }) => {
            Some(format!("it belongs to another cluster, {name} {cluster}"))
        }
        Ok(Formation::Blank) => Some(format!(
            "it is a blank node, and holds no copy of the data; to add it: `margay node join {endpoint}`"
        )),
        Err(_) => Some("it does not answer, and no member has this address".to_owned()),
    }
}

/// Returns the warning for stopping the last node that has a serving door or gateway. `subcommand` is `etcd` or
/// `gateway`.
pub(crate) fn last_child_warning(subcommand: &str) -> String {
    let (code, child) = (
        Code::DoorDown,
        if subcommand == "etcd" {
            "door"
        } else {
            subcommand
        },
    );
    format!(
        "warning: {code} no other node has a {child} that serves, so its clients would be shut out"
    )
}

/// Returns the kinds of child process (`etcd`, `gateway`) that the cluster would lose by stopping `nodes`. The nodes in
/// `also_stopped` count as already stopped.
pub(crate) fn last_serving_children(
    snapshot: &ClusterSnapshot,
    nodes: &[NodeId],
    also_stopped: &[NodeId],
) -> Vec<String> {
    let serving = |node: NodeId| -> Vec<String> {
        let Some((state, status)) = snapshot.services.get(&node).zip(snapshot.status(node)) else {
            return Vec::new();
        };
        // A node of version 0.1.2 reports the URL of its door, but not whether the door serves. Assume that it does,
        // unless the node's health report says that the door is down.
        let has_legacy_door = state.services.door_url.is_some() && state.door_keyspace.is_none();
        match has_legacy_door
            && status
                .health
                .iter()
                .all(|it| it.code != Code::DoorDown.number())
        {
            true => vec!["etcd".to_owned()],
            false => state.serving_children.clone(),
        }
    };
    let remaining = snapshot
        .services
        .keys()
        .filter(|it| !nodes.contains(it) && !also_stopped.contains(it));
    let remaining: Vec<String> = remaining.flat_map(|it| serving(*it)).collect();
    let mut lost: Vec<String> = nodes.iter().flat_map(|it| serving(*it)).collect();
    lost.retain(|subcommand| !remaining.contains(subcommand));
    lost.sort_unstable();
    lost.dedup();
    lost
}

/// Returns a warning if an etcd server may still be running on the port of a door. That is the case if another program
/// has taken the port, or if a node does not answer.
///
/// Returns `None` unless an answering node has a door that is configured for one of `keyspaces`.
pub(crate) fn taken_port_warning(
    map: &Map,
    keyspaces: &[&str],
    deadline: Deadline,
) -> Option<String> {
    let states = service_states(map, deadline.at_most(ENDPOINT_TIMEOUT));
    let mut served = states
        .iter()
        .filter_map(|(_, it)| it.door_keyspace.as_deref());
    let keyspace = served.find(|it| keyspaces.contains(it))?;
    let taken = states
        .iter()
        .find_map(|(node, it)| Some((node, it.taken_address.as_ref()?)));
    let Some((node, address)) = taken else {
        let mut nodes = map.nodes.iter().map(|it| it.node);
        let silent = nodes.find(|node| states.iter().all(|(answering, _)| answering != node))?;
        return Some(format!(
            "warning: {} node {silent} does not answer, so it is not known whether an etcd has the port of its door. \
             If one still runs there, stop it now: the other doors do not wait for a node that is stopped, and would \
             serve keyspace {keyspace} beside that etcd",
            Code::DoorDown
        ));
    };
    Some(format!(
        "warning: {} another program has the port of the door, {address} on node {node}. If that is an etcd, it may \
         still take writes, so the doors will not open for this copy of keyspace {keyspace}: stop it on all hosts, \
         then delete the keyspace and restore it again",
        Code::DoorDown
    ))
}
