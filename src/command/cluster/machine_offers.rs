//! Asks the nodes which state machines ("machines") their binaries contain, and in which versions. A node's *offer* is
//! the range of versions that it supports for one machine. It is part of the node's `Upgrade` report.
//!
//! The offers determine the version for the first keyspace (named set of Raft groups) that runs a machine. That version
//! is then *in force*: later keyspaces of the machine get it by default, until an operator raises it. The choice must
//! therefore also suit the nodes that are down at the moment.
//!
//! The cluster as a whole has a version in force too. This is separate from the machines' versions, and is called the
//! *rules*.

use super::named_node::node_names;
use super::parallel::in_parallel;
use margay_client::operator::{Deadline, ask, locate};
use margay_engine::codes::program;
use margay_types::{NodeId, Rules};
use margay_wire::admin::{MachineOffer, Map, MapNode, Upgrade, UpgradeRequest};
use std::collections::BTreeSet;
use std::time::Duration;

/// In a request to create a keyspace, this version number leaves the choice to the cluster. The cluster then takes the
/// version in force. If there is none, it takes the oldest version, or the newest if the oldest is unfit for a new
/// keyspace or rejects its options.
const CHOSEN_BY_CLUSTER: u32 = 1;

/// The lower bound on the time that the nodes get to list their machines. `MachineOffers::ask` gives them a quarter of
/// the subcommand's timeout or this time, whichever is longer, but never more than the whole timeout.
const ASK_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The nodes' reports about the state machines in their binaries.
pub(crate) struct MachineOffers<'a> {
    map: &'a Map,
    reports: Vec<Upgrade>,
}

impl<'a> MachineOffers<'a> {
    /// Asks all nodes in parallel.
    pub(crate) fn ask(map: &'a Map, endpoints: &[String], timeout: Duration) -> Self {
        let addresses = locate(endpoints, &map.nodes, Deadline::after(timeout));
        let deadline = Deadline::after(timeout.min(ASK_TIMEOUT_MIN).max(timeout / 4));
        let reports = in_parallel(&map.nodes, |node: &MapNode| {
            let report = ask(&addresses[&node.node], &UpgradeRequest::default(), deadline).ok();
            report.filter(|report| report.node == node.node)
        });
        let reports = reports.into_iter().flatten().collect();
        Self { map, reports }
    }

    /// Returns the version to request for a new keyspace if the operator names none. Normally this is the newest
    /// version that all answering nodes support. In these cases it is `CHOSEN_BY_CLUSTER` instead:
    ///
    /// * The machine already has a version in force, or a keyspace uses it.
    /// * An answering node lacks the machine.
    /// * No majority of the nodes answers.
    /// * A node does not answer while an upgrade is in progress. That node may still run the old binary.
    pub(crate) fn default_version(&self, machine: &str) -> u32 {
        let allows_choice =
            |report: &Upgrade| offer(report, machine).is_some_and(|it| it.in_force.is_none());
        let is_upgraded = |report: &Upgrade| report.rules_in_force == report.rules_newest;
        let is_majority = self.reports.len() > self.map.nodes.len() / 2;
        let are_offers_known =
            self.silent_nodes().is_empty() || is_majority && self.reports.iter().all(is_upgraded);
        let is_used = self.map.keyspaces.iter().any(|it| it.machine == machine);
        let newest = self.newest(machine).filter(|_| !is_used);
        let newest = newest.filter(|_| are_offers_known && self.reports.iter().all(allows_choice));
        newest.unwrap_or(CHOSEN_BY_CLUSTER)
    }

    /// Returns a note for the operator about the `version` that a new keyspace got by default, or `None` if there is
    /// nothing to add. The note either says that a newer version exists, or names the nodes that did not answer.
    pub(crate) fn version_note(&self, machine: &str, version: u32) -> Option<String> {
        let silent_nodes = node_names(self.map, self.silent_nodes());
        let is_chosen_here = self.default_version(machine) != CHOSEN_BY_CLUSTER;
        let raise_command = program::rename_commands("margay upgrade finalize");
        match self.newest(machine) {
            Some(newest) if newest > version => Some(format!(
                "{machine} has a version {newest}, which is not in force: `{raise_command}` raises all its keyspaces"
            )),
            None if !silent_nodes.is_empty() && version == CHOSEN_BY_CLUSTER => Some(format!(
                "no answer from {silent_nodes}: if {machine} has a newer version, \
                 `{raise_command}` raises all its keyspaces"
            )),
            Some(_) if !silent_nodes.is_empty() && is_chosen_here => Some(format!(
                "no answer from {silent_nodes}: a binary with version {version} of {machine} is needed there"
            )),
            Some(_) | None => None,
        }
    }

    /// Returns the answering nodes that lack the machine, or do not support all its versions from `oldest` to `newest`.
    pub(crate) fn nodes_lacking(&self, machine: &str, oldest: u32, newest: u32) -> Vec<NodeId> {
        let supports = |report: &Upgrade| {
            offer(report, machine).is_some_and(|it| it.oldest <= oldest && newest <= it.newest)
        };
        self.reports
            .iter()
            .filter(|report| !supports(report))
            .map(|report| report.node)
            .collect()
    }

    /// Returns the newest rules that any node reports as in force.
    pub(crate) fn rules_in_force(&self) -> Option<Rules> {
        self.reports
            .iter()
            .map(|report| report.rules_in_force)
            .max()
    }

    /// Returns the names of the machines that at least one answering node has.
    pub(crate) fn names(&self) -> BTreeSet<&str> {
        let offers = self.reports.iter().flat_map(|report| &report.machines);
        offers.map(|offer| offer.name.as_str()).collect()
    }

    /// Returns the newest version of the machine that all answering nodes support, or `None` if one of them lacks the
    /// machine.
    pub(crate) fn newest(&self, machine: &str) -> Option<u32> {
        let newest = |report| offer(report, machine).map(|it| it.newest);
        self.reports.iter().map(newest).min().flatten()
    }

    fn silent_nodes(&self) -> Vec<NodeId> {
        let nodes = self.map.nodes.iter().map(|node| node.node);
        let is_silent = |node: &NodeId| self.reports.iter().all(|report| report.node != *node);
        nodes.filter(is_silent).collect()
    }
}

fn offer<'a>(report: &'a Upgrade, machine: &str) -> Option<&'a MachineOffer> {
    report.machines.iter().find(|offer| offer.name == machine)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::samples;

    fn three_nodes() -> Map {
        let mut map = samples::map(&[0]);
        let mut third = map.nodes[1].clone();
        (third.node, third.address) = (NodeId::new(3), "n3:7400".to_owned());
        map.nodes.push(third);
        map
    }

    /// Returns the reports of nodes 1 to `newest.len()`. `newest` has each node's newest version of the machine "map".
    fn offers<'a>(map: &'a Map, newest: &[u32], rules_in_force: Rules) -> MachineOffers<'a> {
        let reports = (1..).zip(newest).map(|(node, newest)| Upgrade {
            node: NodeId::new(node),
            binary: String::new(),
            rules_newest: Rules::NEWEST,
            rules_in_force,
            machines: vec![MachineOffer {
                name: "map".to_owned(),
                oldest: 1,
                newest: *newest,
                in_force: None,
            }],
            groups_behind: 0,
            lacking: Vec::new(),
        });
        let reports = reports.collect();
        MachineOffers { map, reports }
    }

    #[test]
    fn the_first_keyspace_gets_the_newest_version_that_all_have() {
        let map = three_nodes();
        let all = offers(&map, &[4, 3, 4], Rules::FLOOR);
        assert_eq!(
            (all.default_version("map"), all.version_note("map", 3)),
            (3, None)
        );
        assert_eq!(all.default_version("Map"), CHOSEN_BY_CLUSTER);
    }

    #[test]
    fn a_silent_node_is_named_and_does_not_lower_the_version() {
        let map = three_nodes();
        let two = offers(&map, &[4, 4], Rules::NEWEST);
        assert_eq!(two.default_version("map"), 4);
        assert!(
            two.version_note("map", 4)
                .unwrap()
                .contains("node 3 (n3:7400)")
        );
    }

    #[test]
    fn the_cluster_chooses_during_an_upgrade_or_without_a_majority() {
        let map = three_nodes();
        for (newest, rules) in [
            (&[4, 4][..], Rules::FLOOR),
            (&[4], Rules::NEWEST),
            (&[], Rules::NEWEST),
        ] {
            let unsure = offers(&map, newest, rules);
            assert_eq!(unsure.default_version("map"), CHOSEN_BY_CLUSTER);
            assert!(
                unsure
                    .version_note("map", 1)
                    .unwrap()
                    .contains("upgrade finalize")
            );
        }
    }
}
