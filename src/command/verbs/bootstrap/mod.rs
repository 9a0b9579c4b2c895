//! `margay bootstrap`: forms a cluster from running nodes that are *blank*, which means that they belong to no cluster.
//!
//! An attempt has these steps:
//!
//! 1. Ask each node for its *incarnation*, the id of its data directory.
//! 2. Build the *genesis*, the cluster's initial configuration. It includes the cluster's name, and each node's address
//!    and incarnation. Its hash is the cluster's id. Each node must be blank, or already have this genesis.
//! 3. *Claim* the nodes, which reserves them for this attempt (see `claims`).
//! 4. *Form* the nodes by sending them the genesis. Each node makes the genesis durable before it votes.
//! 5. Wait until group 0, the Raft group for the cluster's metadata, has a leader.
//!
//! The command itself stores nothing. The same name and the same list of nodes yield the same genesis, so an
//! interrupted command can be repeated from any host.

mod candidate;
mod claims;
mod conflict;
pub(super) mod founder;

use crate::cluster::{
    AddressSource, attempts, in_parallel, node_label, operator_failure, reject_wildcard_address,
};
use crate::terminal::{Console, Globals, Outcome, argument_value, refused, wait_notes};
use candidate::{Candidate, ask_with_retries};
use claims::{claim, release};
use clap::Args;
use conflict::{ForeignNode, conflict_failure};
use margay_client::input::Endpoint;
use margay_client::operator::{Deadline, Line, OperatorError, PAUSE, ask};
use margay_engine::codes::{Code, Exit, Failure};
use margay_types::{ClusterId, GroupId, NodeId, Rules};
use margay_wire::admin::{
    Bootstrap as Form, BootstrapAnswer, Formation, MapRequest, NodeInfoRequest,
};
use margay_wire::genesis::{Genesis, GenesisNode};
use serde::Serialize;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// How long a node's first start may take on a slow disk.
const FIRST_START_TIMEOUT: Duration = Duration::from_mins(2);

/// A bootstrap is estimated to take this many request times for each node. A *request time* is the measured duration of
/// one request on a new connection.
const REQUEST_TIMES_PER_NODE: u32 = 4;

/// Form a cluster from new nodes that are running
#[derive(Args, Debug)]
pub(crate) struct Bootstrap {
    /// Name of the cluster
    #[arg(long, value_parser = argument_value::name)]
    name: String,

    /// Nodes 1, 2, .., by the addresses at which all others reach them
    #[arg(
        long,
        value_name = "HOST:PORT,..",
        value_delimiter = ',',
        required = true
    )]
    nodes: Vec<Endpoint>,
}

/// The JSON output, which describes the new cluster.
#[derive(Serialize)]
struct Report {
    cluster: String,
    name: String,
    leader: String,
    nodes: Vec<ReportNode>,
    elapsed_ms: u128,
}

/// A node of the new cluster.
#[derive(Serialize)]
struct ReportNode {
    node: u16,
    address: String,
    incarnation: String,
}

/// A cluster that was formed.
pub(super) struct FormedCluster {
    genesis: Genesis,
    leader: NodeId,
}

impl FormedCluster {
    /// Returns the id of the cluster.
    pub(super) fn cluster(&self) -> ClusterId {
        self.genesis.cluster_id()
    }
}

impl Bootstrap {
    /// Creates a bootstrap with the given cluster name and node addresses, for use by other subcommands.
    ///
    /// # Errors
    /// Fails if the address of a node is invalid.
    pub(super) fn new(name: &str, nodes: &[String]) -> Result<Self, Failure> {
        let endpoint = |text: &String| text.parse();
        let nodes: Result<Vec<Endpoint>, String> = nodes.iter().map(endpoint).collect();
        let nodes =
            nodes.map_err(|reason| Failure::new(Code::ValueRefused).with("reason", reason))?;
        let name = name.to_owned();
        Ok(Self { name, nodes })
    }

    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let deadline = match globals.timeout {
            Some(_) => globals.deadline(),
            None => self.default_deadline(console, globals.deadline()),
        };
        let formed = self.form(console, deadline)?;
        report(console, &formed, deadline);
        let shards = || formed.genesis.members().map(|it| it.genesis.shards);
        if let Some((least, most)) = shards().min().zip(shards().max()).filter(|it| it.0 < it.1) {
            console.note(&format!(
                "warning: nodes have {least} to {most} shards. The smallest sets the pace and leaves cores of the \
                 others idle, and unequal numbers need many more connections"
            ));
        }
        if self.nodes.len() == 2 {
            console.note("warning: a cluster of two nodes stops when either fails; three survive the loss of one");
        }
        Ok(Exit::Done)
    }

    /// Forms the cluster, and waits until group 0 has a leader.
    ///
    /// # Errors
    /// Fails if a node prevents the bootstrap, and names that node and the reason. Also fails if there is no leader by
    /// the deadline. The call is safe to repeat.
    pub(super) fn form(
        &self,
        console: &Console,
        deadline: Deadline,
    ) -> Result<FormedCluster, Failure> {
        self.check_addresses()?;
        let candidates = require_distinct(console, self.identify_nodes(deadline))?;
        let genesis = self.genesis(&candidates)?;
        require_blank_or_same(&candidates, &genesis)?;
        claim_and_form(console, candidates, &genesis, deadline)?;
        let leader = self.wait_for_leader(genesis.cluster_id(), deadline)?;
        Ok(FormedCluster { genesis, leader })
    }

    /// Returns the deadline of a bootstrap without `--timeout`. Sends one request to each node, and extends the
    /// standard deadline `standard` in two cases:
    ///
    /// * If a request times out, allows `FIRST_START_TIMEOUT`. The node may be starting for the first time, and then
    ///   creates its logs before it answers.
    /// * If all nodes answer, but too slowly to finish by `standard`, allows the estimated duration of the bootstrap,
    ///   up to `FIRST_START_TIMEOUT`.
    fn default_deadline(&self, console: &Console, standard: Deadline) -> Deadline {
        let first_start = Deadline::after(FIRST_START_TIMEOUT);
        let silent = Mutex::new(Vec::from_iter(self.nodes.iter().map(Endpoint::to_string)));
        let name_silent = |answered: &str| {
            let mut silent = silent.lock().unwrap_or_else(PoisonError::into_inner);
            silent.retain(|it| it != answered);
            wait_notes::set_subject(&format!("no answer from {}", silent.join(", ")));
        };
        name_silent("");
        let answers = in_parallel(&self.nodes, |endpoint: &Endpoint| {
            let address = endpoint.to_string();
            let answer =
                ask_with_retries(&mut Line::to(address.clone()), &NodeInfoRequest, standard);
            answer.inspect(|_| name_silent(&address))
        });
        wait_notes::clear_subject();
        for (endpoint, answer) in self.nodes.iter().zip(&answers) {
            if let Err(OperatorError::TimedOut { .. }) = answer {
                console.note(&format!(
                    "{endpoint} does not answer yet: at its first start, a node creates its logs before it answers"
                ));
                return first_start;
            }
        }
        let nodes = u32::try_from(self.nodes.len()).unwrap_or(u32::MAX);
        let needed = standard
            .elapsed()
            .saturating_mul(nodes.saturating_mul(REQUEST_TIMES_PER_NODE));
        match answers.iter().all(Result::is_ok) && standard.left() < Some(needed) {
            true => first_start.at_most(needed),
            false => standard,
        }
    }

    /// Checks the list of node addresses, without contacting the nodes.
    ///
    /// # Errors
    /// Fails if an address is listed twice, or is a wildcard address such as `0.0.0.0`.
    pub(super) fn check_addresses(&self) -> Result<(), Failure> {
        self.nodes.iter().try_for_each(reject_wildcard_address)?;
        let mut names: Vec<&Endpoint> = self.nodes.iter().collect();
        names.sort_unstable();
        match names.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(Failure::new(Code::DuplicateNode)
                .with("node", pair[0])
                .remedy("name each node of the cluster once")),
            None => Ok(()),
        }
    }

    /// Asks all nodes in parallel for their identities. The results are in the order of the list.
    fn identify_nodes(&self, deadline: Deadline) -> Vec<Result<Candidate<'_>, Failure>> {
        let endpoints: Vec<&Endpoint> = self.nodes.iter().collect();
        in_parallel(&endpoints, |it| Candidate::identify(it, deadline))
    }

    /// Builds the genesis of a cluster that consists of `candidates`.
    fn genesis(&self, candidates: &[Candidate<'_>]) -> Result<Genesis, Failure> {
        let nodes = candidates
            .iter()
            .map(|candidate| GenesisNode {
                incarnation: candidate.info.incarnation,
                address: candidate.endpoint.to_string(),
                shards: candidate.info.shards,
            })
            .collect();
        let genesis =
            Genesis::listed(self.name.clone(), nodes, Rules::NEWEST).map_err(|error| {
                Failure::new(Code::ValueRefused)
                    .with("name", &self.name)
                    .with("nodes", self.nodes.len())
                    .with("reason", error)
            })?;
        let rules = choose_rules(candidates, &genesis);
        Ok(genesis.with_rules(rules))
    }

    fn wait_for_leader(&self, cluster: ClusterId, deadline: Deadline) -> Result<NodeId, Failure> {
        for () in attempts(deadline, PAUSE) {
            for endpoint in &self.nodes {
                if let Ok(map) = ask(&endpoint.to_string(), &MapRequest, deadline)
                    && let Some(leader) = map.group(GroupId::SYSTEM).and_then(|group| group.leader)
                {
                    return Ok(leader.node);
                }
            }
        }
        Err(Failure::new(Code::NoLeader)
            .with("cluster", format!("{} {cluster}", self.name))
            .remedy("check that the nodes can reach each other, and repeat exactly this command"))
    }
}

/// Returns the candidates, after checking that all have answered and that no two of them are the same node.
fn require_distinct<'a>(
    console: &Console,
    answers: Vec<Result<Candidate<'a>, Failure>>,
) -> Result<Vec<Candidate<'a>>, Failure> {
    let mut candidates: Vec<Candidate<'_>> = Vec::new();
    for candidate in answers {
        let candidate = candidate?;
        let (endpoint, incarnation) = (candidate.endpoint, candidate.info.incarnation);
        console.detail(&format!("{endpoint} is node incarnation {incarnation}"));
        if let Some(duplicate) = candidates
            .iter()
            .find(|it| it.info.incarnation == incarnation)
        {
            return Err(Failure::new(Code::DuplicateNode)
                .with("node", format!("{} and {endpoint}", duplicate.endpoint))
                .with("both are", format!("node incarnation {incarnation}"))
                .remedy("name each node once; a copied data directory is not a second node"));
        }
        candidates.push(candidate);
    }
    Ok(candidates)
}

/// Reserves the nodes, and then sends them the genesis. The caller has just checked that each node is blank or already
/// has this genesis.
fn claim_and_form(
    console: &Console,
    mut candidates: Vec<Candidate<'_>>,
    genesis: &Genesis,
    deadline: Deadline,
) -> Result<(), Failure> {
    // To avoid a deadlock, all attempts must claim nodes in the same order, which is by incarnation.
    candidates.sort_by_key(|candidate| candidate.info.incarnation);
    let form_deadline = claim(&candidates, genesis, deadline)?;
    form_all(console, &mut candidates, genesis, form_deadline)
        .inspect_err(|_| release(&candidates, genesis))
}

/// Chooses the version of the new cluster, which the code calls its *rules*. Normally this is the newest version that
/// this binary and all nodes support.
///
/// The version is part of the genesis, and so affects the cluster's id. If a node has already accepted `genesis` with
/// an older version, returns that version, so that the earlier attempt can be finished.
fn choose_rules(candidates: &[Candidate<'_>], genesis: &Genesis) -> Rules {
    let newest_common = candidates
        .iter()
        .map(|candidate| candidate.newest_supported)
        .min();
    let newest_common = newest_common.unwrap_or(Rules::FLOOR).min(Rules::NEWEST);
    let is_accepted = |rules: &Rules| {
        let cluster = genesis.clone().with_rules(*rules).cluster_id();
        let is_member = |formation: &Formation| match formation {
            Formation::Member { cluster: own, .. } => *own == cluster,
            Formation::Blank => false,
        };
        let mut formations = candidates.iter().map(|candidate| &candidate.info.formation);
        formations.any(is_member)
    };
    let mut supported = (Rules::FIRST.number()..=newest_common.number()).map(Rules::new);
    supported.find(is_accepted).unwrap_or(newest_common)
}

/// Checks that every node is blank or already has this genesis, so that the bootstrap does not change nodes of other
/// clusters or attempts.
fn require_blank_or_same(candidates: &[Candidate<'_>], genesis: &Genesis) -> Result<(), Failure> {
    let ours = genesis.cluster_id();
    for candidate in candidates {
        if let Formation::Member { cluster, name, .. } = &candidate.info.formation
            && *cluster != ours
        {
            let foreign = ForeignNode {
                endpoint: candidate.endpoint,
                cluster: *cluster,
                name: name.clone(),
            };
            return Err(conflict_failure(&foreign, candidates, genesis));
        }
    }
    Ok(())
}

/// Sends the genesis to the nodes one by one. Marks each candidate as a member once it has accepted, so that the error
/// for a later node can say which nodes were formed.
fn form_all(
    console: &Console,
    candidates: &mut [Candidate<'_>],
    genesis: &Genesis,
    deadline: Deadline,
) -> Result<(), Failure> {
    for index in 0..candidates.len() {
        form(candidates, index, genesis, deadline)?;
        let (cluster, candidate) = (genesis.cluster_id(), &mut candidates[index]);
        let member = genesis.member(candidate.info.incarnation);
        let member = member.expect("the genesis was made of these nodes");
        candidate.info.formation = Formation::Member {
            cluster,
            name: genesis.name().to_owned(),
            node: member.node,
        };
        let endpoint = candidate.endpoint;
        console.detail(&format!("{endpoint} holds the genesis {cluster}"));
    }
    Ok(())
}

/// Sends the genesis to the node `candidates[index]`. On success, the genesis is durable on that node.
fn form(
    candidates: &[Candidate<'_>],
    index: usize,
    genesis: &Genesis,
    deadline: Deadline,
) -> Result<(), Failure> {
    let request = Form {
        genesis: genesis.encode(),
    };
    let endpoint = candidates[index].endpoint;
    let answer = ask_with_retries(&mut candidates[index].connection(), &request, deadline)
        .map_err(|error| operator_failure(error, AddressSource::NodesOption))?;
    match answer {
        BootstrapAnswer::Formed | BootstrapAnswer::SameAttempt => Ok(()),
        BootstrapAnswer::OtherCluster { cluster, name } => {
            let foreign = ForeignNode {
                endpoint,
                cluster,
                name,
            };
            Err(conflict_failure(&foreign, candidates, genesis))
        }
        BootstrapAnswer::NotBlank => Err(Failure::new(Code::NodeNotBlank)
            .with("node", endpoint)
            .with(
                "reason",
                "its data directory has files that it does not know",
            )
            .remedy("find out whose they are, or name another node")),
        BootstrapAnswer::NotMe { incarnation } => Err(refused::node(endpoint)
            .because(format!("it is node incarnation {incarnation} now"))
            .remedy("repeat this command")),
        BootstrapAnswer::NotAGenesis { reason } => Err(refused::node(endpoint)
            .because(reason)
            .remedy("use the binary of the nodes' version")),
    }
}

/// Prints the result. `deadline` only provides the elapsed time.
fn report(console: &Console, formed: &FormedCluster, deadline: Deadline) {
    let FormedCluster { genesis, leader } = formed;
    let nodes: Vec<ReportNode> = genesis
        .members()
        .map(|member| ReportNode {
            node: member.node.number(),
            address: member.genesis.address.clone(),
            incarnation: member.genesis.incarnation.to_string(),
        })
        .collect();
    let leader = nodes.iter().find(|node| node.node == leader.number());
    let report = Report {
        cluster: genesis.cluster_id().to_string(),
        name: genesis.name().to_owned(),
        leader: leader.map_or_else(String::new, |node| node.address.clone()),
        nodes,
        elapsed_ms: deadline.elapsed().as_millis(),
    };
    console.result(&report, |report| {
        let members = genesis.members();
        let names: Vec<String> = members
            .map(|it| node_label(it.node, &it.genesis.address))
            .collect();
        format!(
            "cluster {} {} formed: {}; node {} leads group 0   [{:.1} s]",
            report.name,
            report.cluster,
            names.join(", "),
            formed.leader,
            deadline.elapsed().as_secs_f32()
        )
    });
}

#[cfg(test)]
#[path = "bootstrap_tests.rs"]
mod tests;
