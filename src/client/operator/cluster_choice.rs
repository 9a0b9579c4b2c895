//! Finds out which cluster a list of endpoints means, before anything is asked of it.
//!
//! An address may have passed to a node of another cluster. Whoever asks only the first endpoint that answers would
//! then read and write there.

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

/// Silent endpoints get a quarter of the timeout, but no more than this.
const SILENT_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// What they get once most endpoints have named the same cluster.
const MAJORITY_GRACE: Duration = Duration::from_millis(200);

/// An endpoint, and the cluster of the node that answers there.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sighting {
    /// The endpoint, as the caller wrote it.
    pub address: String,
    /// The id of its cluster.
    pub cluster: ClusterId,
    /// The name of its cluster.
    pub name: String,
}

/// The cluster that a list of endpoints means.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChosenCluster {
    /// Its name; `None` if no member has answered, or nobody was asked.
    pub name: Option<String>,
    /// The endpoints at which its members have answered, in the order of the list.
    pub members: Vec<String>,
    /// The endpoints that are silent or blank.
    pub unknown: Vec<String>,
    /// The endpoints of clusters with another name than the expected one.
    pub strangers: Vec<Sighting>,
}

/// Why a list of endpoints means no cluster. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ChoiceError {
    /// No name was expected, or several clusters have it. Correct the list.
    #[error("the nodes belong to different clusters: {}", listed(.0))]
    Several(Vec<Sighting>),
    /// Only clusters with other names answer. Correct the name or the list.
    #[error("only other clusters answer: {}", listed(.0))]
    Others(Vec<Sighting>),
    /// A name was expected, and no member of any cluster has answered.
    #[error(transparent)]
    Unanswered(OperatorError),
}

impl fmt::Display for Sighting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (address, name, cluster) = (&self.address, &self.name, self.cluster);
        write!(formatter, "{address} of cluster {name} {cluster}")
    }
}

fn listed(sightings: &[Sighting]) -> String {
    let texts: Vec<String> = sightings.iter().map(Sighting::to_string).collect();
    texts.join(", ")
}

/// Asks all endpoints in parallel for their cluster. With an `expected` name, nodes of other clusters are passed over,
/// and a member must answer within the timeout. Without one, all that answer must belong to the same cluster.
///
/// # Errors
/// See [`ChoiceError`].
pub fn choose_cluster(
    endpoints: &[String],
    expected: Option<&str>,
    timeout: Duration,
) -> Result<ChosenCluster, ChoiceError> {
    let deadline = Deadline::after(timeout);
    let asked = match (expected, endpoints) {
        (None, [_]) => &[],
        _ => endpoints,
    };
    let (mut seen, mut failure) = identify_clusters(asked, expected, deadline);
    while expected.is_some() && seen.is_empty() {
        if !deadline.pause(PAUSE) {
            return Err(ChoiceError::Unanswered(failure));
        }
        (seen, failure) = identify_clusters(asked, expected, deadline);
    }
    let is_unknown = |address: &&String| seen.iter().all(|it| it.address != **address);
    let unknown = endpoints.iter().filter(is_unknown).cloned().collect();
    let (members, strangers): (Vec<_>, Vec<_>) =
        seen.into_iter().partition(|it| it.has_name(expected));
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

/// The clusters at the endpoints that answer in time, in the order of the list, and why another one names none.
fn identify_clusters(
    endpoints: &[String],
    expected: Option<&str>,
    deadline: Deadline,
) -> (Vec<Sighting>, OperatorError) {
    let (sender, receiver) = channel();
    for address in endpoints.iter().cloned() {
        let sender = sender.clone();
        // The caller may be gone when the answer comes. An endpoint without a thread counts as silent.
        let _ = thread::Builder::new()
            .name("sighting".to_owned())
            .spawn(move || sender.send(Sighting::at(address, deadline)));
    }
    drop(sender);
    let address = endpoints.join(",");
    let (mut seen, mut failure) = (Vec::new(), OperatorError::TimedOut { address });
    let mut silent_deadline = deadline.share(4).at_most(SILENT_TIMEOUT_MAX);
    loop {
        let members = seen
            .iter()
            .filter(|it: &&Sighting| it.has_name(expected))
            .count();
        if members * 2 > endpoints.len() {
            silent_deadline = silent_deadline.at_most(MAJORITY_GRACE);
        }
        let wait = match expected.is_some() && members == 0 {
            true => deadline,
            false => silent_deadline,
        };
        match receiver.recv_timeout(wait.left().unwrap_or_default()) {
            Ok(Ok(sighting)) => seen.push(sighting),
            Ok(Err(error)) => failure = error,
            Err(_) => break,
        }
    }
    seen.sort_by_key(|it| endpoints.iter().position(|address| *address == it.address));
    (seen, failure)
}

impl Sighting {
    fn at(address: String, deadline: Deadline) -> Result<Self, OperatorError> {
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

    fn has_name(&self, expected: Option<&str>) -> bool {
        expected.is_none_or(|name| name == self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake_server::{TIMEOUT, dead_address, serve, serve_cluster};

    #[test]
    fn endpoints_of_two_clusters_are_refused_in_any_order() {
        let (prod, staging) = (serve_cluster("prod", 1), serve_cluster("staging", 2));
        for endpoints in [[prod.clone(), staging.clone()], [staging, prod]] {
            let refused = choose_cluster(&endpoints, None, TIMEOUT);
            assert!(matches!(refused, Err(ChoiceError::Several(seen)) if seen.len() == 2));
        }
    }

    #[test]
    fn a_name_chooses_among_clusters_unless_none_or_several_have_it() {
        let (prod, staging) = (serve_cluster("prod", 1), serve_cluster("staging", 2));
        let endpoints = [staging.clone(), dead_address(), serve(None), prod.clone()];
        let chosen = choose_cluster(&endpoints, Some("prod"), TIMEOUT).expect("it answers");
        assert_eq!(chosen.members, std::slice::from_ref(&prod));
        assert_eq!(chosen.unknown, endpoints[1..3]);
        assert_eq!(chosen.strangers[0].address, staging);
        let refused = choose_cluster(&[staging], Some("prod"), TIMEOUT);
        assert!(matches!(refused, Err(ChoiceError::Others(_))));
        let twins = [prod, serve_cluster("prod", 3)];
        let refused = choose_cluster(&twins, Some("prod"), TIMEOUT);
        assert!(matches!(refused, Err(ChoiceError::Several(_))));
    }

    #[test]
    fn silence_is_an_error_only_if_a_name_must_be_checked() {
        let (endpoints, short) = ([dead_address(), dead_address()], PAUSE * 2);
        let chosen = choose_cluster(&endpoints, None, short).expect("nothing speaks against it");
        assert_eq!(chosen.unknown, endpoints);
        let refused = choose_cluster(&endpoints, Some("prod"), short);
        assert!(matches!(refused, Err(ChoiceError::Unanswered(_))));
    }
}
