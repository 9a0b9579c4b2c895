//! Sends admin requests to nodes, for example to read a node's status or to create a keyspace. The calls block, and
//! most requests use a connection of their own.
//!
//! * `ask` sends a request to one node, once.
//! * `ask_cluster` tries a list of nodes, and follows redirects to the leader. After a transient refusal or an unknown
//!   outcome, it retries until its deadline.
//!
//! Requests that only read are safe to retry. Requests that change something are designed to be safe to retry too. If a
//! change was sent but not answered, the error says that its outcome is unknown.
//!
//! A *keyspace* is a named set of Raft groups that run the same state machine. The *cluster version*, of type `Rules`,
//! determines which features the cluster may use.

mod cluster_choice;
mod deadline;
mod endpoint_fallback;
mod error;
mod full_nodes;
mod greeter;
mod leader;
mod link;
pub(crate) mod name;
mod question;
mod requests;
mod socket;

pub use crate::local_route::set_local_route;
pub use cluster_choice::{ChoiceError, ChosenCluster, Sighting, choose_cluster};
pub use deadline::Deadline;
pub use endpoint_fallback::locate;
pub use error::OperatorError;
pub use full_nodes::{FullNode, full_nodes};
pub use leader::ask_leader;
pub use margay_wire::admin::{Claim, Claimed};
pub use name::resolve;
pub use question::{Effect, Question};
pub use requests::{Line, PAUSE, ask, ask_at, ask_cluster};
pub use socket::Socket;

use link::Link;
use margay_types::{GroupId, Rules};
use margay_wire::admin::{
    Bootstrap, BootstrapAnswer, Chain, ChainRequest, KeyspaceCreate, KeyspaceCreateSpread,
    KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted, KeyspaceList, KeyspaceListRequest, Map,
    MapRequest, NodeInfo, NodeInfoRequest, SlotMap, SlotMapRequest, Spread, SpreadCreated, Status,
    StatusRequest, UpgradeRequest,
};
use std::time::Duration;

/// Asks a node for its identity.
///
/// # Errors
/// Fails if the node does not answer or refuses; see [`OperatorError`]. Nothing is changed.
pub fn node_info(address: &str, timeout: Duration) -> Result<NodeInfo, OperatorError> {
    ask(address, &NodeInfoRequest, Deadline::after(timeout))
}

/// Asks a node to form a new cluster. The request contains the cluster's name and its first nodes.
///
/// # Errors
/// Returns `OutcomeUnknown` if the request was sent but not answered. It is safe to retry.
pub fn bootstrap(
    address: &str,
    request: &Bootstrap,
    timeout: Duration,
) -> Result<BootstrapAnswer, OperatorError> {
    ask(address, request, Deadline::after(timeout))
}

/// Returns the newest cluster version that a node supports. This works with a node of any age, because the handshake
/// contains the version.
///
/// # Errors
/// Fails if the node does not answer or refuses; see [`OperatorError`]. Nothing is changed.
pub fn newest_rules(address: &str, deadline: Deadline) -> Result<Rules, OperatorError> {
    Ok(Link::open(address, deadline)?.newest_rules())
}

/// Asks a node for its status.
///
/// # Errors
/// Fails if the node does not answer or refuses; see [`OperatorError`]. Nothing is changed.
pub fn status(
    address: &str,
    request: &StatusRequest,
    timeout: Duration,
) -> Result<Status, OperatorError> {
    ask(address, request, Deadline::after(timeout))
}

/// Asks a node for the *effect chain* of its replica of `group`. The chain is a running hash of the outputs, events and
/// timer changes that the replica has produced. Comparing chains shows whether replicas have diverged.
///
/// # Errors
/// Fails if the node does not answer or refuses; see [`OperatorError`]. Nothing is changed.
pub fn chain(address: &str, group: GroupId, timeout: Duration) -> Result<Chain, OperatorError> {
    ask(address, &ChainRequest { group }, Deadline::after(timeout))
}

/// Fetches the cluster map, which lists the nodes, keyspaces and groups, from the first of `endpoints` that returns it.
///
/// # Errors
/// Fails if no node returns the map; see [`OperatorError`]. Nothing is changed.
pub fn map(endpoints: &[String], timeout: Duration) -> Result<Map, OperatorError> {
    ask_cluster(endpoints, &MapRequest, Deadline::after(timeout))
}

/// Lists all keyspaces, as the leader of the cluster's metadata group knows them.
///
/// # Errors
/// Fails if the leader is not reached or refuses; see [`OperatorError`]. Nothing is changed.
pub fn keyspace_list(
    endpoints: &[String],
    timeout: Duration,
) -> Result<KeyspaceList, OperatorError> {
    ask_cluster(endpoints, &KeyspaceListRequest, Deadline::after(timeout))
}

/// Chooses the version of the state machine `machine` to request for a new keyspace, if the user named no version.
/// Normally that is the newest version that all nodes support.
///
/// Returns the lowest version, 1, in these cases:
///
/// * The cluster has already set a version for the machine's groups, or a keyspace uses the machine.
/// * A node does not report its versions of the machine.
///
/// Requesting version 1 leaves the choice to the cluster.
///
/// # Errors
/// Fails if the cluster map cannot be fetched, or if the request to a node fails. Nothing is changed.
pub fn try_version_of_all(
    endpoints: &[String],
    machine: &str,
    deadline: Deadline,
) -> Result<u32, OperatorError> {
    let mut versions = Vec::new();
    let map = ask_cluster(endpoints, &MapRequest, deadline)?;
    if map.keyspaces.iter().any(|it| it.machine == machine) {
        return Ok(1);
    }
    for address in locate(endpoints, &map.nodes, deadline).values() {
        let response = ask(address, &UpgradeRequest::default(), deadline)?;
        let offer = response.machines.iter().find(|it| it.name == machine);
        match offer.filter(|it| it.in_force.is_none()) {
            Some(offer) => versions.push(offer.newest),
            None => return Ok(1),
        }
    }
    Ok(versions.into_iter().min().unwrap_or(1))
}

/// Asks the leader of the cluster's metadata group to create a keyspace.
///
/// # Errors
/// Returns `OutcomeUnknown` if the request was sent but not answered. A retry does not create a second keyspace.
pub fn keyspace_create(
    endpoints: &[String],
    request: &KeyspaceCreate,
    timeout: Duration,
) -> Result<KeyspaceCreated, OperatorError> {
    ask_cluster(endpoints, request, Deadline::after(timeout))
}

/// Asks the leader of the cluster's metadata group to create a keyspace whose keys are spread over its groups. Each key
/// belongs to a *slot*, and the slots are divided evenly among the groups.
///
/// # Errors
/// Returns `OutcomeUnknown` if the request was sent but not answered. A retry does not create a second keyspace.
pub fn keyspace_create_spread(
    endpoints: &[String],
    request: &KeyspaceCreate,
    timeout: Duration,
) -> Result<SpreadCreated, OperatorError> {
    let request = KeyspaceCreateSpread {
        request: request.clone(),
        spread: Spread::Even,
    };
    ask_cluster(endpoints, &request, Deadline::after(timeout))
}

/// Asks the leader of the cluster's metadata group to delete a keyspace, with its groups and all their data. The
/// request identifies the keyspace by its name and by the index of the log entry that created it. [`KeyspaceList`]
/// reports that index.
///
/// Seal its groups first (see [`GroupSeal`](margay_wire::admin::GroupSeal)), as `margay keyspace delete` does.
///
/// # Errors
/// Returns `OutcomeUnknown` if the request was sent but not answered. A retry does not delete a later keyspace with the
/// same name.
pub fn keyspace_delete(
    endpoints: &[String],
    request: &KeyspaceDelete,
    timeout: Duration,
) -> Result<KeyspaceDeleted, OperatorError> {
    ask_cluster(endpoints, request, Deadline::after(timeout))
}

/// Fetches the cluster map together with the slots of its keyspaces. Each key belongs to a slot, and each slot to a
/// group.
///
/// # Errors
/// Fails if no node returns the map; see [`OperatorError`]. Nothing is changed.
pub fn slot_map(endpoints: &[String], timeout: Duration) -> Result<SlotMap, OperatorError> {
    ask_cluster(endpoints, &SlotMapRequest::All, Deadline::after(timeout))
}

#[cfg(test)]
#[path = "cluster_tests.rs"]
mod tests;
