//! The bootstrap that a blank node runs by itself, from `cluster.name`, `cluster.nodes` and `cluster.found_until`.
//!
//! Empty disks look the same on the first day and after failed mounts. So the permission to found is a time in the
//! settings, and every listed node must give it. All nodes run the same attempt side by side, so any of them can finish
//! it, also after that time.

use super::candidate::{Candidate, insist};
use super::{Bootstrap, demand_blank_or_same};
use crate::cluster::{Named, at_once, operator_failure};
use crate::terminal::{Console, argument_value, refused};
use margay_client::operator::{Deadline, node_info};
use margay_engine::codes::{Code, Failure};
use margay_node::config::FoundingConfig;
use margay_types::Incarnation;
use margay_wire::admin::{Formation, ServicesRequest};
use std::time::Duration;

/// A later time would be a permission that never ends.
const AHEAD_SECONDS_MAX: u64 = 24 * 60 * 60;
pub(in crate::verbs) const FAR_AHEAD: &str = "`cluster.found_until` is more than a day ahead";
const ATTEMPT_TIME: Duration = Duration::from_secs(5);
const LOOK_TIME: Duration = Duration::from_secs(1);

/// Checks that this value of `cluster.found_until` permits a founding now.
///
/// # Errors
/// Why it does not.
pub(in crate::verbs) fn demand_open(until_seconds: Option<u64>) -> Result<(), &'static str> {
    let until_seconds = until_seconds.ok_or("`cluster.found_until` is not set")?;
    match until_seconds > margay_tls::unix_seconds() {
        _ if is_far_ahead(until_seconds) => Err(FAR_AHEAD),
        true => Ok(()),
        false => Err("`cluster.found_until` has passed"),
    }
}

/// Such a time permits nothing now, but would on its last day.
pub(in crate::verbs) fn is_far_ahead(until_seconds: u64) -> bool {
    until_seconds > margay_tls::unix_seconds() + AHEAD_SECONDS_MAX
}

/// The founding of one cluster, as one of its nodes sees it.
pub(in crate::verbs) struct Founder {
    bootstrap: Bootstrap,
    nodes: Vec<String>,
}

impl Founder {
    /// # Errors
    /// The name or the list could never make a cluster.
    pub(in crate::verbs) fn new(config: &FoundingConfig) -> Result<Self, Failure> {
        argument_value::name(&config.name).map_err(|reason| {
            let failure = Failure::new(Code::ValueRefused).with("setting", "cluster.name");
            failure.with("reason", reason)
        })?;
        let bootstrap = Bootstrap::of(&config.name, &config.nodes)?;
        let checked = bootstrap.demand_names_of_nodes();
        checked.map_err(|it| it.with("setting", "cluster.nodes"))?;
        let nodes = config.nodes.clone();
        Ok(Self { bootstrap, nodes })
    }

    /// Tries once, for the blank node with this incarnation.
    ///
    /// # Errors
    /// What the founding waits for.
    pub(in crate::verbs) fn attempt(
        &self,
        console: &Console,
        own: Incarnation,
    ) -> Result<(), Failure> {
        let (bootstrap, deadline) = (&self.bootstrap, Deadline::after(ATTEMPT_TIME));
        let candidates = bootstrap.candidates(console, deadline);
        let candidates = candidates.map_err(|it| self.with_known_cluster(it))?;
        if !candidates.iter().any(|it| it.info.incarnation == own) {
            return Err(
                refused::because("this node is not among `cluster.nodes`").remedy(
                    "correct the list, or add the node to the cluster: margay node join HOST",
                ),
            );
        }
        let genesis = bootstrap.genesis(&candidates)?;
        let other = "if this node never was a member, and that cluster is yours: margay node join";
        demand_blank_or_same(&candidates, &genesis).map_err(|it| it.remedy(other))?;
        if candidates
            .iter()
            .all(|it| it.info.formation == Formation::Blank)
        {
            (candidates.iter()).try_for_each(|it| self.demand_consent(it, deadline))?;
        }
        bootstrap
            .form_of(console, candidates, genesis, deadline)
            .map(drop)
    }

    fn demand_consent(&self, candidate: &Candidate<'_>, deadline: Deadline) -> Result<(), Failure> {
        let told = insist(candidate.endpoint, &ServicesRequest::default(), deadline)
            .map_err(|error| operator_failure(error, Named::WithNodes))?;
        let node = refused::node(candidate.endpoint);
        if (&told.cluster_name, &told.founders) != (&self.bootstrap.name, &self.nodes) {
            let (name, nodes) = (told.cluster_name, told.founders.join(","));
            return Err(node
                .because(format!(
                    "it has `cluster.name` \"{name}\" and `cluster.nodes` \"{nodes}\""
                ))
                .remedy(
                    "give all nodes the same name and list, in the same order, and restart them",
                ));
        }
        demand_open(told.found_until_seconds).map_err(|reason| {
            node.because(reason).remedy(
                "if the cluster has existed, mount its disks; for a new one: margay bootstrap",
            )
        })
    }

    /// While a node is down, a member among the others still shows that this one may have lost its disk.
    fn with_known_cluster(&self, failure: Failure) -> Failure {
        let is_member = |address: &String| {
            node_info(address, LOOK_TIME).is_ok_and(|it| it.formation != Formation::Blank)
        };
        match at_once(&self.nodes, is_member).contains(&true) {
            true => Failure::new(Code::NodeNotBlank)
                .with(
                    "reason",
                    format!(
                        "a cluster exists, and one of its nodes is missing: {}",
                        failure.known()
                    ),
                )
                .remedy(
                    "start that node; if this one has lost its data for good: margay node replace",
                ),
            false => failure,
        }
    }
}
