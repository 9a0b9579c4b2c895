//! The requests of operators to nodes: one connection, one request, one answer.
//!
//! ```text
//!   ask            one node, once                       ask_cluster    any node that can answer, until the deadline
//!    └─ name ──> link ──> hello ──> request ──> answer       └─ ask each node, and the leader that one names
//! ```
//!
//! Requests that change nothing can be repeated on any node. Requests that change something are designed to be safe to
//! repeat. Still, when such a request was sent and not answered, the error says that the outcome is unknown.

mod deadline;
mod error;
mod greeter;
mod leader;
mod link;
pub(crate) mod name;
mod question;

pub use deadline::Deadline;
pub use error::OperatorError;
pub use leader::ask_leader;
pub use margay_wire::admin::{Claim, Claimed};
pub use question::{Effect, Question};

use crate::error::Conclusion;
use greeter::Greeter;
use link::{Link, REQUEST};
use margay_types::{GroupId, NodeId, Rules};
use margay_wire::Refusal;
use margay_wire::admin::{
    Bootstrap, BootstrapAnswer, Chain, ChainRequest, KeyspaceCreate, KeyspaceCreateSpread,
    KeyspaceCreated, KeyspaceDelete, KeyspaceDeleted, KeyspaceList, KeyspaceListRequest, Map,
    MapRequest, NodeInfo, NodeInfoRequest, SlotMap, SlotMapRequest, Spread, SpreadCreated, Status,
    StatusRequest, UpgradeRequest, write_request,
};
use std::time::Duration;

/// Pause between two attempts when a cluster is not ready.
pub const PAUSE: Duration = Duration::from_millis(50);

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
    let patience = timeout.min(VERSIONS_TIMEOUT_MIN).max(timeout / 4);
    try_version_of_all(endpoints, machine, Deadline::after(patience)).unwrap_or(1)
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
    for node in ask_cluster(endpoints, &MapRequest, deadline)?.nodes {
        let told = ask(&node.address, &UpgradeRequest::default(), deadline)?;
        let offer = told.machines.iter().find(|it| it.name == machine);
        match offer.filter(|it| it.in_force.is_none() && told.rules_in_force != Rules::FIRST) {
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
    let told = ask_cluster(endpoints, &SlotMapRequest::All, deadline);
    if is_not_understood(&told) {
        return ask_cluster(endpoints, &MapRequest, deadline).map(SlotMap::from);
    }
    told
}

/// An older server refuses a request that it does not know as a bad request.
fn is_not_understood<T>(told: &Result<T, OperatorError>) -> bool {
    let refusal = told.as_ref().err().and_then(OperatorError::refusal);
    refusal == Some(&Refusal::BadRequest)
}

/// Asks one node once.
///
/// # Errors
/// See [`OperatorError`].
pub fn ask<Q: Question>(
    address: &str,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    ask_within(address, question, deadline, deadline)
}

/// Asks a cluster: the first of these nodes that can answer.
///
/// Skips nodes that cannot be reached, hang, or are blank. While all refusals are transient, for example during an
/// election, it asks all nodes again until the deadline. If a node names the leader, it asks the leader.
///
/// # Errors
/// The last failure, when no node can be reached, the deadline has passed, or the cluster refuses. Once the outcome is
/// unknown, later failures do not change that; only an answer does.
pub fn ask_cluster<Q: Question>(
    endpoints: &[String],
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let mut tries = Tries::default();
    let mut greeter = Greeter::new(endpoints, deadline);
    loop {
        let error = match round(&mut greeter, question, deadline) {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if tries.is_settled_by::<Q>(&error) || !deadline.pause(PAUSE) {
            return Err(tries.conclude(error));
        }
    }
}

/// What the failed attempts at one request have left behind.
#[derive(Default)]
struct Tries {
    /// The first failure after which the request may have been carried out.
    unknown: Option<OperatorError>,
}

impl Tries {
    /// Notes a failure. Returns whether it is of no use to ask again.
    fn is_settled_by<Q: Question>(&mut self, error: &OperatorError) -> bool {
        if Q::EFFECT == Effect::Changes && error.conclusion() == Conclusion::Unknown {
            self.unknown.get_or_insert(error.clone());
        }
        match error {
            OperatorError::Refused { refusal, .. } => !refusal.is_transient(),
            OperatorError::OutcomeUnknown { .. } => false,
            OperatorError::NoAddress
            | OperatorError::NameNotResolved { .. }
            | OperatorError::NotReached { .. }
            | OperatorError::TimedOut { .. }
            | OperatorError::NotMargay { .. }
            | OperatorError::OtherProtocol { .. }
            | OperatorError::OtherCluster { .. }
            | OperatorError::TooLarge { .. } => self.unknown.is_none(),
        }
    }

    fn conclude(self, last: OperatorError) -> OperatorError {
        self.unknown.unwrap_or(last)
    }
}

/// Asks each node once, until one answers. Of several failures it returns the one that says most: an unknown outcome,
/// else a refusal, else a timeout, else the last one.
fn round<Q: Question>(
    greeter: &mut Greeter<'_>,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = frame_of(question)?;
    let mut told = OperatorError::NoAddress;
    for (_, greeted) in greeter.round() {
        let error = match greeted.and_then(|link| ask_on(link, question, &frame, deadline)) {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        let is_final = is_no_of_cluster(&error);
        if weight(&error) >= weight(&told) {
            told = error;
        }
        if is_final {
            break;
        }
    }
    Err(told)
}

/// Asks a node that answered the greeting, and then the leader, if the node names one. If that leader cannot be
/// reached, there will soon be a new one, so the answer of the node is returned.
fn ask_on<Q: Question>(
    link: Link,
    question: &Q,
    frame: &[u8],
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let address = link.address().to_owned();
    let outcome = link.ask::<Q>(frame, deadline);
    let Some(leader) = leader_told(&address, &outcome, deadline) else {
        return outcome;
    };
    let reach = deadline.at_most(REACH_LEADER);
    match ask_within(&leader, question, reach, deadline) {
        Err(error)
            if outcome
                .as_ref()
                .is_err_and(|told| weight(told) > weight(&error)) =>
        {
            outcome
        }
        asked => asked,
    }
}

/// How long to wait for the hello of the node that was named as leader.
const REACH_LEADER: Duration = Duration::from_millis(500);

/// Whether the failure is a permanent refusal by the cluster. A blank node speaks only for itself.
fn is_no_of_cluster(error: &OperatorError) -> bool {
    let refusal = error.refusal();
    refusal.is_some_and(|refusal| !refusal.is_transient() && *refusal != Refusal::NotFormed)
}

/// How much a failure says about the cluster. Higher is more.
fn weight(error: &OperatorError) -> u8 {
    match error {
        _ if error.conclusion() == Conclusion::Unknown => 4,
        OperatorError::OutcomeUnknown { .. } => 4,
        OperatorError::Refused { refusal, .. } if *refusal != Refusal::NotFormed => 3,
        // The node exists, but is busy or stopped.
        OperatorError::TimedOut { .. } => 2,
        OperatorError::Refused { .. } => 1,
        OperatorError::NoAddress
        | OperatorError::NameNotResolved { .. }
        | OperatorError::NotReached { .. }
        | OperatorError::NotMargay { .. }
        | OperatorError::OtherProtocol { .. }
        | OperatorError::OtherCluster { .. }
        | OperatorError::TooLarge { .. } => 0,
    }
}

/// The address of the leader that a refusal names, from the map of the node that refused.
fn leader_told<T>(
    address: &str,
    outcome: &Result<T, OperatorError>,
    deadline: Deadline,
) -> Option<String> {
    let refusal = outcome.as_ref().err()?.refusal()?;
    let (leader, _) = refusal.leader_hint()?;
    let leader: NodeId = leader?;
    let map = ask(address, &MapRequest, deadline).ok()?;
    map.node(leader).map(|node| node.address.clone())
}

/// Asks one node. The connection must be ready by `reach`, and the answer must arrive by `deadline`.
fn ask_within<Q: Question>(
    address: &str,
    question: &Q,
    reach: Deadline,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let frame = frame_of(question)?;
    Link::open(address, reach)?.ask::<Q>(&frame, deadline)
}

fn frame_of<Q: Question>(question: &Q) -> Result<Vec<u8>, OperatorError> {
    let mut frame = Vec::new();
    match write_request(&mut frame, REQUEST, question) {
        Ok(()) => Ok(frame),
        Err(error) => Err(OperatorError::TooLarge {
            reason: error.to_string(),
        }),
    }
}

#[cfg(test)]
#[path = "cluster_tests.rs"]
mod tests;
