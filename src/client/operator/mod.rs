//! The requests of operators to nodes: one connection, one request, one answer.
//!
//! ```text
//!   ask            one node, once                       ask_cluster    any node that can answer, until the deadline
//!    └─ name ──> link ──> hello ──> request ──> answer       └─ ask each node, and the leader that one names
//! ```
//!
//! Requests that change nothing can be repeated on any node. Requests that change something are designed to be safe to
//! repeat. Still, when such a request was sent and not answered, the error says that the outcome is unknown.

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
use margay_wire::Refusal;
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
/// See [`OperatorError`]. Nothing is changed.
pub fn node_info(address: &str, timeout: Duration) -> Result<NodeInfo, OperatorError> {
    ask(address, &NodeInfoRequest, Deadline::after(timeout))
}

/// Sends the genesis of a cluster to a node.
///
/// # Errors
/// `OutcomeUnknown` when the request was sent and not answered. It is safe to repeat.
pub fn bootstrap(
    address: &str,
    request: &Bootstrap,
    timeout: Duration,
) -> Result<BootstrapAnswer, OperatorError> {
    ask(address, request, Deadline::after(timeout))
}

/// The newest rules that a node supports. Every version says so in its hello.
///
/// # Errors
/// See [`OperatorError`]. Nothing is changed.
pub fn newest_rules(address: &str, deadline: Deadline) -> Result<Rules, OperatorError> {
    Ok(Link::open(address, deadline)?.newest_rules())
}

/// Asks a node for its state.
///
/// # Errors
/// See [`OperatorError`]. Nothing is changed.
pub fn status(
    address: &str,
    request: &StatusRequest,
    timeout: Duration,
) -> Result<Status, OperatorError> {
    ask(address, request, Deadline::after(timeout))
}

/// Asks a node for the effect chain of its replica of a group.
///
/// # Errors
/// See [`OperatorError`]. Nothing is changed.
pub fn chain(address: &str, group: GroupId, timeout: Duration) -> Result<Chain, OperatorError> {
    ask(address, &ChainRequest { group }, Deadline::after(timeout))
}

/// The map, from the first of these nodes that returns one.
///
/// # Errors
/// See [`OperatorError`]. Nothing is changed.
pub fn map(endpoints: &[String], timeout: Duration) -> Result<Map, OperatorError> {
    ask_cluster(endpoints, &MapRequest, Deadline::after(timeout))
}

/// All keyspaces, as the leader of group 0 knows them.
///
/// # Errors
/// See [`OperatorError`]. Nothing is changed.
pub fn keyspace_list(
    endpoints: &[String],
    timeout: Duration,
) -> Result<KeyspaceList, OperatorError> {
    ask_cluster(endpoints, &KeyspaceListRequest, Deadline::after(timeout))
}

/// The newest version of a machine that all nodes have, for a keyspace that names no version. It is 1, which stands for
/// the cluster's own choice, if groups with the machine exist, or a node does not say what it has.
#[must_use]
pub fn version_of_all(endpoints: &[String], machine: &str, timeout: Duration) -> u32 {
    let versions_timeout = timeout.min(VERSIONS_TIMEOUT_MIN).max(timeout / 4);
    try_version_of_all(endpoints, machine, Deadline::after(versions_timeout)).unwrap_or(1)
}

/// The nodes have a quarter of the timeout to say which versions they have, and at least this long.
const VERSIONS_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The same as [`version_of_all`], for a caller that can ask again.
///
/// # Errors
/// A node did not say what it has. Nothing is changed.
pub fn try_version_of_all(
    endpoints: &[String],
    machine: &str,
    deadline: Deadline,
) -> Result<u32, OperatorError> {
    let mut versions = Vec::new();
    let map = ask_cluster(endpoints, &MapRequest, deadline)?;
    for address in locate(endpoints, &map.nodes, deadline).values() {
        let response = ask(address, &UpgradeRequest::default(), deadline)?;
        let offer = response.machines.iter().find(|it| it.name == machine);
        match offer.filter(|it| it.in_force.is_none() && response.rules_in_force != Rules::FIRST) {
            Some(offer) => versions.push(offer.newest),
            None => return Ok(1),
        }
    }
    Ok(versions.into_iter().min().unwrap_or(1))
}

/// Creates a keyspace, at the leader of group 0.
///
/// # Errors
/// `OutcomeUnknown` when the request was sent and not answered. Repeating it does not create a second keyspace.
pub fn keyspace_create(
    endpoints: &[String],
    request: &KeyspaceCreate,
    timeout: Duration,
) -> Result<KeyspaceCreated, OperatorError> {
    ask_cluster(endpoints, request, Deadline::after(timeout))
}

/// Creates a keyspace whose keys are spread over its groups by slots, at the leader of group 0.
///
/// # Errors
/// `OutcomeUnknown` when the request was sent and not answered. Repeating it does not create a second keyspace.
pub fn keyspace_create_spread(
    endpoints: &[String],
    request: &KeyspaceCreate,
    timeout: Duration,
) -> Result<SpreadCreated, OperatorError> {
    let request = KeyspaceCreateSpread {
        asked: request.clone(),
        spread: Spread::Even,
    };
    let created = ask_cluster(endpoints, &request, Deadline::after(timeout));
    if is_not_understood(&created) {
        return Ok(SpreadCreated::RulesNeeded(Rules::SLOTS));
    }
    created
}

/// Deletes a keyspace with its groups and everything in them, at the leader of group 0. [`KeyspaceList`] tells which
/// entry created it.
///
/// # Errors
/// `OutcomeUnknown` when the request was sent and not answered. Repeating it deletes no other keyspace.
pub fn keyspace_delete(
    endpoints: &[String],
    request: &KeyspaceDelete,
    timeout: Duration,
) -> Result<KeyspaceDeleted, OperatorError> {
    let deleted = ask_cluster(endpoints, request, Deadline::after(timeout));
    if is_not_understood(&deleted) {
        return Ok(KeyspaceDeleted::RulesNeeded(Rules::HEALING));
    }
    deleted
}

/// The map with the slots of keyspaces, which say which group has a key.
///
/// # Errors
/// See [`OperatorError`]. Nothing is changed.
pub fn slot_map(endpoints: &[String], timeout: Duration) -> Result<SlotMap, OperatorError> {
    let deadline = Deadline::after(timeout);
    let response = ask_cluster(endpoints, &SlotMapRequest::All, deadline);
    if is_not_understood(&response) {
        return ask_cluster(endpoints, &MapRequest, deadline).map(SlotMap::from);
    }
    response
}

/// An older server refuses a request that it does not know as a bad request.
fn is_not_understood<T>(response: &Result<T, OperatorError>) -> bool {
    let refusal = response.as_ref().err().and_then(OperatorError::refusal);
    refusal == Some(&Refusal::BadRequest)
}

#[cfg(test)]
#[path = "cluster_tests.rs"]
mod tests;
