//! Identifies a node that the operator has listed for a bootstrap, and keeps a connection to it. A *bootstrap* creates
//! a new cluster.
//!
//! A bootstrap visits its nodes twice, one node at a time. The first pass reserves each node with a *claim*, which
//! expires after a while. The second pass makes each node a member. A new TLS connection costs three round trips, so
//! with a new connection for every request, claims could expire before the second pass ends. The bootstrap therefore
//! keeps one connection to each node.

use crate::cluster::{AddressSource, in_parallel, operator_failure, retry};
use margay_client::input::Endpoint;
use margay_client::operator::{
    Deadline, Line, OperatorError, PAUSE, Question, ask_at, newest_rules, resolve,
};
use margay_engine::codes::{Code, Failure};
use margay_types::Rules;
use margay_wire::admin::{NodeInfo, NodeInfoRequest};
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The timeout for resolving a host name, and also for asking each of the resulting IP addresses for its node's
/// identity. Some addresses may never answer.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// A listed node that has reported its identity, and the connection to that node.
pub(super) struct Candidate<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) info: NodeInfo,
    /// The newest cluster version that the node's binary supports. The code calls a cluster version `Rules`.
    pub(super) newest_supported: Rules,
    connection: Mutex<Line>,
}

impl<'a> Candidate<'a> {
    /// Asks the node at `endpoint` for its identity, and retries after transient errors.
    ///
    /// # Errors
    /// Fails if the node refuses or has not answered by the deadline, or if the endpoint's host name resolves to
    /// several different nodes.
    pub(super) fn identify(endpoint: &'a Endpoint, deadline: Deadline) -> Result<Self, Failure> {
        let name = endpoint.to_string();
        let mut connection = Line::to(name.clone());
        let failure =
            |error| with_addresses(operator_failure(error, AddressSource::NodesOption), &name);
        let info =
            ask_with_retries(&mut connection, &NodeInfoRequest, deadline).map_err(failure)?;
        let newest_supported = newest_rules(&name, deadline).map_err(failure)?;
        require_one_node(&name, &info)?;
        let connection = Mutex::new(connection);
        Ok(Self {
            endpoint,
            info,
            newest_supported,
            connection,
        })
    }

    /// Returns the connection to the node.
    pub(super) fn connection(&self) -> MutexGuard<'_, Line> {
        self.connection
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends a request to a node, and retries after transient errors until the deadline. All requests of a bootstrap are
/// safe to repeat.
pub(super) fn ask_with_retries<Q: Question>(
    connection: &mut Line,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let attempt = || connection.ask(question, deadline);
    retry(deadline, PAUSE, attempt, |it| {
        it.as_ref().is_err_and(OperatorError::may_pass)
    })
}

/// Adds the IP addresses of the endpoint `name` to an `Unreachable` failure, because they may not be the addresses that
/// the operator expects. Returns other failures unchanged.
fn with_addresses(failure: Failure, name: &str) -> Failure {
    if failure.code() != Code::Unreachable || name.parse::<SocketAddr>().is_ok() {
        return failure;
    }
    let addresses = resolve(name, Deadline::after(ADDRESS_TIMEOUT)).unwrap_or_default();
    addresses
        .iter()
        .fold(failure, |all, it| all.with("at", it.ip()))
}

/// Checks that the endpoint `name` stands for a single node. Each of its IP addresses that answers must report the same
/// incarnation (the id of a node's data directory) as `expected`.
///
/// The name of a Kubernetes headless service, or of a scaled Compose service, resolves to the addresses of all nodes.
/// On each host, the resolver puts that host's own address first. Without this check, every node would reach only
/// itself under the name, and would create a cluster of its own.
fn require_one_node(name: &str, expected: &NodeInfo) -> Result<(), Failure> {
    let addresses = resolve(name, Deadline::after(ADDRESS_TIMEOUT));
    let mut addresses =
        addresses.map_err(|error| operator_failure(error, AddressSource::NodesOption))?;
    addresses.sort_unstable();
    addresses.dedup();
    if addresses.len() < 2 {
        return Ok(());
    }
    let deadline = Deadline::after(ADDRESS_TIMEOUT);
    let answers = in_parallel(&addresses, |address: &SocketAddr| {
        Some((
            *address,
            ask_at(name, *address, &NodeInfoRequest, deadline)
                .ok()?
                .incarnation,
        ))
    });
    let answers: Vec<_> = answers.into_iter().flatten().collect();
    if answers.iter().all(|(_, it)| *it == expected.incarnation) {
        return Ok(());
    }
    let addresses: Vec<String> = answers
        .iter()
        .map(|(address, _)| address.to_string())
        .collect();
    Err(Failure::new(Code::Refused)
        .with("node", name)
        .with(
            "reason",
            format!(
                "this name leads to different nodes, at {}",
                addresses.join(" and ")
            ),
        )
        .remedy("list each node under a name or an IP address of its own"))
}
