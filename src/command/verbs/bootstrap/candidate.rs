//! A node that is listed for a bootstrap, and the connection on which the bootstrap asks it.
//!
//! A new connection with TLS costs three round trips before its first request. A bootstrap visits its nodes one after
//! the other twice, so it keeps one connection to each of them. Otherwise the claims on distant nodes would expire
//! before the last node is formed.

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

/// How long each address of a name has to say which node it leads to. Some addresses may never answer.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// A node of the list, with its answer about its identity.
pub(super) struct Candidate<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) info: NodeInfo,
    /// The newest rules that the node supports.
    pub(super) newest: Rules,
    line: Mutex<Line>,
}

impl<'a> Candidate<'a> {
    /// Asks the node at this endpoint for its identity, until it answers.
    ///
    /// # Errors
    /// The node has not answered by the deadline, or the name leads to several nodes.
    pub(super) fn find(endpoint: &'a Endpoint, deadline: Deadline) -> Result<Self, Failure> {
        let name = endpoint.to_string();
        let mut line = Line::to(name.clone());
        let failure =
            |error| with_addresses(operator_failure(error, AddressSource::NodesOption), &name);
        let info = ask_with_retries(&mut line, &NodeInfoRequest, deadline).map_err(failure)?;
        let newest = newest_rules(&name, deadline).map_err(failure)?;
        require_one_node(&name, &info)?;
        let line = Mutex::new(line);
        Ok(Self {
            endpoint,
            info,
            newest,
            line,
        })
    }

    /// Returns the connection to the node.
    pub(super) fn line(&self) -> MutexGuard<'_, Line> {
        self.line.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks a node until it answers. All requests of a bootstrap are safe to repeat.
pub(super) fn ask_with_retries<Q: Question>(
    line: &mut Line,
    question: &Q,
    deadline: Deadline,
) -> Result<Q::Answer, OperatorError> {
    let attempt = || line.ask(question, deadline);
    retry(deadline, PAUSE, attempt, |it| {
        it.as_ref().is_err_and(OperatorError::may_pass)
    })
}

/// Adds the IP addresses of a name that cannot be reached, because they may not be the ones that the operator expects.
fn with_addresses(failure: Failure, name: &str) -> Failure {
    if failure.code() != Code::Unreachable || name.parse::<SocketAddr>().is_ok() {
        return failure;
    }
    let addresses = resolve(name, Deadline::after(ADDRESS_TIMEOUT)).unwrap_or_default();
    addresses
        .iter()
        .fold(failure, |all, it| all.with("at", it.ip()))
}

/// Checks that all addresses of a name that answer lead to the node `first`.
///
/// The name of a headless service of Kubernetes, or of a scaled service of Compose, has an address for each node, and
/// each host sorts its own address first. Every node would take itself for the whole list, and found its own cluster.
fn require_one_node(name: &str, first: &NodeInfo) -> Result<(), Failure> {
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
    if answers.iter().all(|(_, it)| *it == first.incarnation) {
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
