//! Fetches and compares the data types of the state machines ("machines") in the nodes' binaries. Also finds out why a
//! machine does not answer.
//!
//! * A machine's *fingerprint* identifies the structure of its types. The fingerprint is *in force* once the cluster
//!   allows Raft groups to use these types.
//! * A *flaw* is a type whose values Margay's encoding cannot represent correctly.

use super::named_node::node_names;
use super::parallel::in_parallel;
use super::snapshot::ClusterSnapshot;
use margay_client::operator::{Deadline, ask, ask_cluster};
use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{MachineTypes, Map, TypesRequest};
use std::collections::BTreeMap;
use std::time::Duration;

/// The timeout for the requests that diagnose a failed call.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(2);

/// The machine types that each node has reported. The list is empty for a node that did not answer, or whose version
/// does not know the request.
#[derive(Debug, Default)]
pub(crate) struct NodeTypes(BTreeMap<NodeId, Vec<MachineTypes>>);

impl NodeTypes {
    pub(crate) fn ask<'a>(
        nodes: impl Iterator<Item = (NodeId, &'a str)>,
        deadline: Deadline,
    ) -> Self {
        let nodes: Vec<(NodeId, &str)> = nodes.collect();
        let answers = in_parallel(&nodes, |(node, address)| {
            (
                *node,
                ask(address, &TypesRequest, deadline).unwrap_or_default(),
            )
        });
        Self(answers.into_iter().collect())
    }

    /// Returns the types of `machine` on each node that has reported them.
    pub(crate) fn of_machine(
        &self,
        machine: &str,
    ) -> impl Iterator<Item = (NodeId, &MachineTypes)> {
        self.0
            .iter()
            .filter_map(move |(node, all)| Some((*node, all.iter().find(|it| it.name == machine)?)))
    }

    /// Returns the fingerprint of `machine` if it is ready to be put in force: all nodes report the same one, and at
    /// least one node reports that it is not in force yet.
    pub(crate) fn new_fingerprint(&self, machine: &str) -> Option<&str> {
        let first = &self.of_machine(machine).next()?.1.fingerprint;
        let is_common = self
            .of_machine(machine)
            .filter(|it| it.1.fingerprint == *first)
            .count()
            == self.0.len();
        let is_new = !first.is_empty() && self.of_machine(machine).any(|it| !it.1.is_in_force);
        (is_common && is_new).then_some(first)
    }

    /// Returns a sentence that names the nodes whose types for `machine` differ from those of the first node, or `None`
    /// if all agree.
    pub(crate) fn mismatch_text(&self, map: &Map, machine: &str) -> Option<String> {
        let (first, types) = self.of_machine(machine).next()?;
        let others = self
            .of_machine(machine)
            .filter(|it| it.1.fingerprint != types.fingerprint);
        let others: Vec<NodeId> = others.map(|it| it.0).collect();
        (!others.is_empty()).then(|| {
            format!(
                "{} has other types than {}",
                node_names(map, [first]),
                node_names(map, others)
            )
        })
    }
}

/// Returns the failure that rejects a machine because of these flaws.
pub(crate) fn flaws_failure(machine: &str, flaws: &[String]) -> Failure {
    let failure = Failure::new(Code::TypeFlawed).with("machine", machine);
    flaws.iter().fold(failure, |all, it| all.with("flaw", it))
}

/// Returns the flaws of `machine`, as reported by whichever node answers. The list is empty if no node answers.
pub(crate) fn flaws_of(endpoints: &[String], machine: &str) -> Vec<String> {
    let answers = ask_cluster(endpoints, &TypesRequest, Deadline::after(DIAGNOSIS_TIMEOUT));
    let mut machines = answers.unwrap_or_default().into_iter();
    machines
        .find(|it| it.name == machine)
        .map(|it| it.flaws)
        .unwrap_or_default()
}

/// Asks the nodes why the machine of `group` does not answer. Returns the code and text of the first health problem
/// that is one of these:
///
/// * `StoppedMachine` or `UnfitBinary` for this group: its machine has stopped, or a node's binary cannot run it.
/// * `QueryPanicked`. This problem names no group, so it may concern another machine.
pub(crate) fn machine_trouble(endpoints: &[String], group: GroupId) -> Option<(Code, String)> {
    let snapshot =
        ClusterSnapshot::of_group(endpoints, group, Deadline::after(DIAGNOSIS_TIMEOUT)).ok()?;
    let mut reasons = snapshot.up().flat_map(|(_, status)| &status.health);
    reasons.find_map(|reason| {
        let code = Code::from_number(reason.code)?;
        let has_stopped =
            reason.group == Some(group) && matches!(code, Code::StoppedMachine | Code::UnfitBinary);
        (has_stopped || code == Code::QueryPanicked).then(|| (code, reason.text.clone()))
    })
}

/// Adds the reason why the machine has stopped to `failure`. `trouble` is the result of [`machine_trouble`]. A panicked
/// query is ignored.
pub(crate) fn with_stop_reason(failure: Failure, trouble: Option<(Code, String)>) -> Failure {
    match trouble.filter(|(code, _)| *code != Code::QueryPanicked) {
        Some((code, text)) => failure
            .with("the machine has stopped", text)
            .remedy(format!("margay explain {code}")),
        None => failure,
    }
}

/// Returns the replicas that the answering nodes report as unable to run with their binary. Each item has the node, the
/// name of the machine, and a message for the user.
pub(crate) fn incompatible_replicas(
    endpoints: &[String],
    map: &Map,
    deadline: Deadline,
) -> Vec<(NodeId, String, String)> {
    let Ok(snapshot) = ClusterSnapshot::of_group(endpoints, GroupId::SYSTEM, deadline) else {
        return Vec::new();
    };
    let reasons = snapshot
        .up()
        .flat_map(|(node, status)| status.health.iter().map(|it| (node.node, it)));
    reasons
        .filter(|(_, it)| it.code == Code::UnfitBinary.number())
        .filter_map(|(node, reason)| {
            let group = reason.group?;
            let keyspace = map.keyspaces.iter().find(|it| it.groups.contains(&group))?;
            let text = format!(
                "{} cannot run keyspace {}: {}",
                node_names(map, [node]),
                keyspace.name,
                reason.text
            );
            Some((node, keyspace.machine.clone(), text))
        })
        .collect()
}
