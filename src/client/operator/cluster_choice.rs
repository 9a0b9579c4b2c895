//! Determines which cluster a list of endpoints (node addresses) refers to, before the caller sends its real requests.
//!
//! An address may have been reassigned to a node of another cluster. A program that simply used the first endpoint that
//! answers could then read and write in the wrong cluster. So all endpoints are asked in parallel, and their answers
//! are compared. The caller may also state the name of the cluster that it *expects*.

use super::deadline::Deadline;
use super::error::OperatorError;
use super::requests::{PAUSE, ask};
use core::fmt;
use margay_types::ClusterId;
use margay_wire::Refusal;
use margay_wire::admin::{Formation, NodeInfoRequest};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;
use thiserror::Error;

/// The longest wait for endpoints that have not answered. The wait is also limited to a quarter of the remaining time.
///
/// If a cluster name is expected, these limits apply only once a node of that cluster has answered.
const SILENT_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// How much longer to wait for the other endpoints once a majority of the endpoints has reported a cluster. If a name
/// is expected, only endpoints that report that name count.
const MAJORITY_GRACE: Duration = Duration::from_millis(200);

/// The answer of one endpoint: the cluster to which its node belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sighting {
    /// The endpoint, as the caller wrote it.
    pub address: String,
    /// The id of the cluster that the node belongs to.
    pub cluster: ClusterId,
    /// The name of the cluster that the node belongs to.
    pub name: String,
}

/// The cluster that a list of endpoints refers to, with the endpoints classified by their answers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChosenCluster {
    /// The name of the chosen cluster. `None` if no endpoint reported a cluster, or if no endpoint was asked.
    pub name: Option<String>,
    /// The endpoints at which members of the cluster answered, in the order of the list.
    pub members: Vec<String>,
    /// The endpoints whose cluster is unknown. Such an endpoint did not answer, was not asked, or leads to a node that
    /// has not joined a cluster yet.
    pub unknown: Vec<String>,
    /// The endpoints that belong to a cluster whose name is not the expected one.
    pub strangers: Vec<Sighting>,
}

/// The reason why a list of endpoints does not identify one cluster. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ChoiceError {
    /// The endpoints belong to several clusters, and no expected name singles out one of them. Correct the list of
    /// endpoints.
    #[error("the nodes belong to different clusters: {}", join_sightings(.0))]
    Several(Vec<Sighting>),
    /// A name was expected, but all clusters that answered have other names. Correct the name or the list of endpoints.
    #[error("only other clusters answer: {}", join_sightings(.0))]
    Others(Vec<Sighting>),
    /// A name was expected, but no member of any cluster answered.
    #[error(transparent)]
    Unanswered(OperatorError),
}

impl fmt::Display for Sighting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (address, name, cluster) = (&self.address, &self.name, self.cluster);
        write!(formatter, "{address} of cluster {name} {cluster}")
    }
}

fn join_sightings(sightings: &[Sighting]) -> String {
    let texts: Vec<String> = sightings.iter().map(Sighting::to_string).collect();
    texts.join(", ")
}

/// Asks all endpoints in parallel which cluster they belong to, and chooses the cluster to use.
///
/// * If `expected` names a cluster, a member of that cluster must answer within `timeout`. Nodes of other clusters are
///   skipped.
/// * If `expected` is `None`, all nodes that answer must belong to the same cluster. If the list has only one endpoint,
///   there is nothing to compare, and no request is sent.
///
/// # Errors
/// Fails if the answers do not identify one cluster. See [`ChoiceError`].
pub fn choose_cluster(
    endpoints: &[String],
    expected: Option<&str>,
    timeout: Duration,
) -> Result<ChosenCluster, ChoiceError> {
    let deadline = Deadline::after(timeout);
    let to_probe = match (expected, endpoints) {
        (None, [_]) => &[],
        _ => endpoints,
    };
    let (mut answers, mut failure) = identify_clusters(to_probe, expected, deadline);
    while expected.is_some() && answers.is_empty() {
        if !deadline.pause(PAUSE) {
            return Err(ChoiceError::Unanswered(failure));
        }
        (answers, failure) = identify_clusters(to_probe, expected, deadline);
    }
    let is_unknown = |address: &&String| answers.iter().all(|it| it.address != **address);
    let unknown = endpoints.iter().filter(is_unknown).cloned().collect();
    let (members, strangers): (Vec<_>, Vec<_>) = answers
        .into_iter()
        .partition(|it| it.matches_name(expected));
    if members.iter().any(|it| it.cluster != members[0].cluster) {
        return Err(ChoiceError::Several(members));
    }
    if members.is_empty() && !strangers.is_empty() {
        return Err(ChoiceError::Others(strangers));
    }
    Ok(ChosenCluster {
        name: members.first().map(|it| it.name.clone()),
        members: members.into_iter().map(|it| it.address).collect(),
        unknown,
        strangers,
    })
}

/// Asks all endpoints in parallel for their cluster. Returns the answers that arrive in time, in the order of the list.
///
/// Also returns an error for the caller to report if there is no answer. It is the last error of an endpoint, or
/// `TimedOut` if no endpoint failed.
fn identify_clusters(
    endpoints: &[String],
    expected: Option<&str>,
    deadline: Deadline,
) -> (Vec<Sighting>, OperatorError) {
    let (sender, receiver) = channel();
    for address in endpoints.iter().cloned() {
        let sender = sender.clone();
        // The thread is detached, so that a silent endpoint does not delay the return. If the thread cannot be spawned,
        // the endpoint counts as not answering.
        let _ = thread::Builder::new()
            .name("sighting".to_owned())
            .spawn(move || sender.send(Sighting::probe(address, deadline)));
    }
    drop(sender);
    let address = endpoints.join(",");
    let (mut answers, mut failure) = (Vec::new(), OperatorError::TimedOut { address });
    let mut silent_deadline = deadline.share(4).at_most(SILENT_TIMEOUT_MAX);
    loop {
        let members = answers
            .iter()
            .filter(|it: &&Sighting| it.matches_name(expected))
            .count();
        if members * 2 > endpoints.len() {
            silent_deadline = silent_deadline.at_most(MAJORITY_GRACE);
        }
        let wait_until = match expected.is_some() && members == 0 {
            true => deadline,
            false => silent_deadline,
        };
        match receiver.recv_timeout(wait_until.left().unwrap_or_default()) {
            Ok(Ok(sighting)) => answers.push(sighting),
            Ok(Err(error)) => failure = error,
            Err(_) => break,
        }
    }
    answers.sort_by_key(|it| endpoints.iter().position(|address| *address == it.address));
    (answers, failure)
}

impl Sighting {
    /// Asks the node at `address` which cluster it belongs to.
    fn probe(address: String, deadline: Deadline) -> Result<Self, OperatorError> {
        match ask(&address, &NodeInfoRequest, deadline)?.formation {
            Formation::Member { cluster, name, .. } => Ok(Self {
                address,
                cluster,
                name,
            }),
            Formation::Blank => Err(OperatorError::Refused {
                address,
                refusal: Refusal::NotFormed,
            }),
        }
    }

    /// Returns whether the cluster has the `expected` name. Any cluster matches if no name is expected.
    fn matches_name(&self, expected: Option<&str>) -> bool {
        expected.is_none_or(|name| name == self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_server::{TIMEOUT, dead_address, serve, serve_cluster};
    use core::assert_matches;

    #[test]
    fn endpoints_of_two_clusters_are_refused_in_any_order() {
        let (prod, staging) = (serve_cluster("prod", 1), serve_cluster("staging", 2));
        for endpoints in [[prod.clone(), staging.clone()], [staging, prod]] {
            let refused = choose_cluster(&endpoints, None, TIMEOUT);
            assert_matches!(refused, Err(ChoiceError::Several(answers)) if answers.len() == 2);
        }
    }

    #[test]
    fn an_expected_name_must_match_exactly_one_cluster() {
        let (prod, staging) = (serve_cluster("prod", 1), serve_cluster("staging", 2));
        let endpoints = [staging.clone(), dead_address(), serve(None), prod.clone()];
        let chosen = choose_cluster(&endpoints, Some("prod"), TIMEOUT).expect("it answers");
        assert_eq!(chosen.members, std::slice::from_ref(&prod));
        assert_eq!(chosen.unknown, endpoints[1..3]);
        assert_eq!(chosen.strangers[0].address, staging);
        let refused = choose_cluster(&[staging], Some("prod"), TIMEOUT);
        assert_matches!(refused, Err(ChoiceError::Others(_)));
        let twins = [prod, serve_cluster("prod", 3)];
        let refused = choose_cluster(&twins, Some("prod"), TIMEOUT);
        assert_matches!(refused, Err(ChoiceError::Several(_)));
    }

    #[test]
    fn no_answer_is_an_error_only_if_a_name_is_expected() {
        let (endpoints, short) = ([dead_address(), dead_address()], PAUSE * 2);
        let chosen = choose_cluster(&endpoints, None, short).expect("nothing speaks against it");
        assert_eq!(chosen.unknown, endpoints);
        let refused = choose_cluster(&endpoints, Some("prod"), short);
        assert_matches!(refused, Err(ChoiceError::Unanswered(_)));
    }
}
