//! Lets *blank* nodes, which belong to no cluster, create their cluster without an operator. This is called *founding*.
//! Each node runs the bootstrap itself, using the settings `cluster.name` and `cluster.nodes`.
//!
//! A node cannot distinguish the empty disk of a new installation from a disk that has failed to mount. Two rules keep
//! it from founding a second cluster by mistake:
//!
//! * Founding may begin only before the time in the setting `cluster.found_until`. This must hold for the setting of
//!   every listed node. Once one node has become a member, the others can finish the founding even after that time.
//! * Every listed node must have accepted connections for some seconds without being contacted by a member of an
//!   existing cluster.
//!
//! The second rule is needed because `cluster.nodes` lists only the initial nodes. Suppose that they all lose their
//! disks before `cluster.found_until`, while nodes that joined later still have the cluster's data. Those survivors
//! keep trying to connect to the initial nodes, and so reveal that the cluster exists.

use super::candidate::Candidate;
use super::{Bootstrap, claim_and_form, require_blank_or_same, require_distinct};
use crate::cluster::{AddressSource, in_parallel, operator_failure};
use crate::terminal::{Console, argument_value, refused};
use margay_client::operator::{Deadline, node_info};
use margay_engine::codes::{Code, Failure};
use margay_node::config::FoundingConfig;
use margay_types::Incarnation;
use margay_wire::admin::ServiceStateRequest;
use margay_wire::admin::{Formation, MapNode, MapRequest, ServiceState};
use std::time::Duration;

/// How far in the future `cluster.found_until` may be. Without a limit, the permission to found could be permanent.
const FOUND_UNTIL_AHEAD_MAX: u64 = 24 * 60 * 60;
pub(in crate::verbs) const FAR_AHEAD_REASON: &str =
    "`cluster.found_until` is more than a day ahead";
/// The timeout of a step that asks all nodes in parallel. Such a step takes several round trips, especially with TLS.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that is added to `STEP_TIMEOUT` for each node, when the nodes are first reserved and then made members.
/// Both steps contact one node after the other.
const FORMING_TIME_PER_NODE: Duration = Duration::from_secs(1);

/// Checks that a value of `cluster.found_until`, in Unix seconds, permits founding a cluster now.
///
/// # Errors
/// Returns the reason if the time is not set, has passed, or is more than a day ahead.
pub(in crate::verbs) fn require_founding_open(
    until_seconds: Option<u64>,
) -> Result<(), &'static str> {
    let until_seconds = until_seconds.ok_or("`cluster.found_until` is not set")?;
    match until_seconds > margay_tls::unix_seconds() {
        _ if is_far_ahead(until_seconds) => Err(FAR_AHEAD_REASON),
        true => Ok(()),
        false => Err("`cluster.found_until` has passed"),
    }
}

/// Returns whether a value of `cluster.found_until` is more than a day ahead. Such a value does not permit founding
/// now, but it will do so once it is at most a day ahead.
pub(in crate::verbs) fn is_far_ahead(until_seconds: u64) -> bool {
    until_seconds > margay_tls::unix_seconds() + FOUND_UNTIL_AHEAD_MAX
}

/// Runs the attempts of one node to found its cluster.
pub(in crate::verbs) struct Founder {
    bootstrap: Bootstrap,
    nodes: Vec<String>,
}

impl Founder {
    /// Creates a founder from the node's settings.
    ///
    /// # Errors
    /// Fails if `cluster.name` or `cluster.nodes` is invalid, so that no attempt could ever succeed.
    pub(in crate::verbs) fn new(config: &FoundingConfig) -> Result<Self, Failure> {
        argument_value::name(&config.name).map_err(|reason| {
            let failure = Failure::new(Code::ValueRefused).with("setting", "cluster.name");
            failure.with("reason", reason)
        })?;
        let bootstrap = Bootstrap::new(&config.name, &config.nodes)?;
        let checked = bootstrap.check_addresses();
        checked.map_err(|it| it.with("setting", "cluster.nodes"))?;
        let nodes = config.nodes.clone();
        Ok(Self { bootstrap, nodes })
    }

    /// Makes one attempt to found the cluster. `own_incarnation` is the incarnation (the id of the data directory) of
    /// this blank node.
    ///
    /// Also returns `Ok`, without founding, if a listed node has not yet waited long enough for members to contact it.
    /// That is a normal stage, and a later attempt can proceed.
    ///
    /// # Errors
    /// Returns the reason why the cluster cannot be founded at the moment.
    pub(in crate::verbs) fn attempt(
        &self,
        console: &Console,
        own_incarnation: Incarnation,
    ) -> Result<(), Failure> {
        let answers = self.bootstrap.identify_nodes(Deadline::after(STEP_TIMEOUT));
        let is_member = |it: &&Candidate<'_>| it.info.formation != Formation::Blank;
        let member = answers.iter().flatten().find(is_member);
        let has_begun = member.is_some();
        // If a cluster already exists without this node, report that first. `require_distinct` would instead report the
        // listed nodes that do not answer, and those may have left the cluster long ago.
        member.map_or(Ok(()), |it| require_in_cluster_of(it, own_incarnation))?;
        let candidates = require_distinct(console, answers)?;
        if !candidates
            .iter()
            .any(|it| it.info.incarnation == own_incarnation)
        {
            return Err(refused::because("this node is not among `cluster.nodes`")
                .remedy("correct the list, or once the cluster exists: margay node join HOST"));
        }
        let genesis = self.bootstrap.genesis(&candidates)?;
        require_blank_or_same(&candidates, &genesis)?;
        if !has_begun {
            let deadline = Deadline::after(STEP_TIMEOUT);
            let states = in_parallel(&candidates, |it| self.ask_for_consent(it, deadline));
            let states: Vec<ServiceState> = states.into_iter().collect::<Result<_, _>>()?;
            if !states.iter().all(|it| it.has_listened) {
                return Ok(());
            }
        }
        let nodes = u32::try_from(candidates.len()).unwrap_or(u32::MAX);
        let deadline = Deadline::after(STEP_TIMEOUT + FORMING_TIME_PER_NODE * nodes);
        claim_and_form(console, candidates, &genesis, deadline)
    }

    /// Checks that a blank node agrees to this founding, and returns its state. The node agrees if all of these hold:
    ///
    /// * No member of an existing cluster has contacted it.
    /// * It has the same `cluster.name` and `cluster.nodes` as this node.
    /// * Its `cluster.found_until` permits founding now.
    fn ask_for_consent(
        &self,
        candidate: &Candidate<'_>,
        deadline: Deadline,
    ) -> Result<ServiceState, Failure> {
        let state = candidate
            .connection()
            .ask(&ServiceStateRequest::default(), deadline);
        let state = state.map_err(|error| operator_failure(error, AddressSource::NodesOption))?;
        let (node, settings) = (refused::node(candidate.endpoint), &state.services);
        if let Some(cluster) = &state.contacted_by {
            return Err(node
                .because(format!("a member of cluster {cluster} has contacted it, so a cluster exists already"))
                .remedy("mount its disk")
                .remedy("if that is lost, ask a member: margay node replace, or margay node join if the node had left")
                .remedy("only if you want a second, empty cluster: margay bootstrap"));
        }
        if (&settings.cluster_name, &settings.founders) != (&self.bootstrap.name, &self.nodes) {
            let (name, nodes) = (&settings.cluster_name, settings.founders.join(","));
            return Err(node
                .because(format!(
                    "it has `cluster.name` \"{name}\" and `cluster.nodes` \"{nodes}\""
                ))
                .remedy(
                    "give all nodes the same name and list, in the same order, and restart them",
                ));
        }
        require_founding_open(settings.found_until_seconds).map_err(|reason| {
            node.because(reason).remedy(
                "if the cluster has existed, mount its disks; for a new one: margay bootstrap",
            )
        })?;
        Ok(state)
    }
}

/// Checks that the cluster of `member` lists this node, whose incarnation is `own_incarnation`. A cluster lists a blank
/// node if its founding has begun, but has not reached that node yet.
///
/// The check also passes if the member cannot supply the cluster map (the list of nodes). The caller then compares the
/// member's genesis (initial configuration) with the genesis of this attempt.
///
/// # Errors
/// Fails if the cluster exists without this node. The remedy names the command that adds the node.
fn require_in_cluster_of(
    member: &Candidate<'_>,
    own_incarnation: Incarnation,
) -> Result<(), Failure> {
    let map = member
        .connection()
        .ask(&MapRequest, Deadline::after(STEP_TIMEOUT));
    let (Ok(map), Formation::Member { cluster, name, .. }) = (map, &member.info.formation) else {
        return Ok(());
    };
    if map.nodes.iter().any(|it| it.incarnation == own_incarnation) {
        return Ok(());
    }
    let reaches_self = in_parallel(&map.nodes, |node: &MapNode| {
        node_info(&node.address, STEP_TIMEOUT).is_ok_and(|it| it.incarnation == own_incarnation)
    });
    let former_member = map
        .nodes
        .iter()
        .zip(reaches_self)
        .find_map(|(node, is_here)| is_here.then_some(node));
    let endpoint = member.endpoint;
    let failure = Failure::new(Code::NodeNotBlank)
        .with("node", endpoint)
        .with("cluster", format!("{name} {cluster}"));
    Err(match former_member {
        Some(MapNode { node, address, .. }) => failure
            .with("reason", format!("{address} is blank, and was node {node} of {name}"))
            .remedy(format!(
                "if its data is lost for good: margay node replace {node} {address} --endpoints {endpoint}"
            ))
            .remedy("else start it with its own data directory"),
        None => failure
            .with("reason", "no address of that cluster leads to this node")
            .remedy(format!("to add it: margay node join HOST --endpoints {endpoint}"))
            .remedy("if it takes the place of a lost node: margay node replace"),
    })
}
