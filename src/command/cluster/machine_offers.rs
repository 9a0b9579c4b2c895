//! The machines that the nodes have, and the version with which the first keyspace of a machine begins.
//!
//! Every later keyspace gets the same version, until an operator raises it. So a node that happens to be away must not
//! decide it.

use super::logs::logs_of;
use super::named_node::node_names;
use super::parallel::in_parallel;
use margay_client::operator::{Deadline, ask, locate};
use margay_engine::codes::program;
use margay_types::{NodeId, Rules};
use margay_wire::admin::{MachineOffer, Map, MapNode, Upgrade, UpgradeRequest};
use std::collections::BTreeSet;
use std::time::Duration;

/// The version that stands for the cluster's own choice: the one in force, or else the oldest.
const CHOSEN_BY_CLUSTER: u32 = 1;

/// The nodes have a quarter of the timeout to say what they have, and at least this long.
const ASK_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// What the nodes of a cluster have said about their machines.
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

    /// The version to ask for when the operator names none: the newest that all nodes have. A minority that does not
    /// answer is passed over, unless an upgrade is under way: then it may still run the old binary.
    pub(crate) fn first_version(&self, machine: &str) -> u32 {
        let is_open = |report: &Upgrade| {
            let is_unused = offer(report, machine).is_some_and(|it| it.in_force.is_none());
            is_unused && report.rules_in_force != Rules::FIRST
        };
        let is_upgraded = |report: &Upgrade| report.rules_in_force == report.rules_newest;
        let is_majority = self.reports.len() > self.map.nodes.len() / 2;
        let is_known =
            self.silent_nodes().is_empty() || is_majority && self.reports.iter().all(is_upgraded);
        let newest = self.newest(machine);
        let newest = newest.filter(|_| is_known && self.reports.iter().all(is_open));
        newest.unwrap_or(CHOSEN_BY_CLUSTER)
    }

    /// What an operator should know about the version that a keyspace has got without being asked for it.
    pub(crate) fn remark(&self, machine: &str, version: u32) -> Option<String> {
        let silent_nodes = node_names(self.map, self.silent_nodes());
        let is_first = self.first_version(machine) != CHOSEN_BY_CLUSTER;
        let raise = program::commands("margay upgrade finalize");
        match self.newest(machine) {
            Some(newest) if newest > version => Some(format!(
                "{machine} has a version {newest}, which is not in force: `{raise}` raises all its keyspaces"
            )),
            None if !silent_nodes.is_empty() && version == CHOSEN_BY_CLUSTER => Some(format!(
                "no answer from {silent_nodes}: if {machine} has a newer version, `{raise}` raises all its keyspaces"
            )),
            Some(_) if !silent_nodes.is_empty() && is_first => Some(format!(
                "no answer from {silent_nodes}: a binary with version {version} of {machine} is needed there"
            )),
            Some(_) | None => None,
        }
    }

    /// Is the machine `kv`, or does it keep entries, which the rules in force do not allow yet?
    pub(crate) fn waits_for_rules(&self, machine: &str, endpoints: &[String]) -> bool {
        if self
            .reports
            .iter()
            .any(|it| it.rules_in_force >= Rules::KEEPING)
        {
            return false;
        }
        if machine == "kv" {
            return true;
        }
        let addresses = locate(endpoints, &self.map.nodes, Deadline::after(ASK_TIMEOUT_MIN));
        let nodes = self
            .reports
            .iter()
            .map(|it| (it.node, addresses[&it.node].as_str()));
        let logs = logs_of(nodes, Deadline::after(ASK_TIMEOUT_MIN));
        logs.values()
            .flat_map(|it| &it.keeping_machines)
            .any(|it| it == machine)
    }

    /// The nodes that have said that they lack one of these versions of a machine, or all of it.
    pub(crate) fn lacking(&self, machine: &str, oldest: u32, newest: u32) -> Vec<NodeId> {
        let has = |report: &Upgrade| {
            offer(report, machine).is_some_and(|it| it.oldest <= oldest && newest <= it.newest)
        };
        self.reports
            .iter()
            .filter(|report| !has(report))
            .map(|report| report.node)
            .collect()
    }

    /// The newest rules that a node knows to be in force.
    pub(crate) fn rules_in_force(&self) -> Option<Rules> {
        self.reports
            .iter()
            .map(|report| report.rules_in_force)
            .max()
    }

    /// The names of the machines that any node has.
    pub(crate) fn names(&self) -> BTreeSet<&str> {
        let offers = self.reports.iter().flat_map(|report| &report.machines);
        offers.map(|offer| offer.name.as_str()).collect()
    }

    /// The newest version that all nodes have that answered.
    fn newest(&self, machine: &str) -> Option<u32> {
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

    /// The first nodes answer, with these newest versions of `map`.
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
        let all = offers(&map, &[4, 3, 4], Rules::HEALING);
        assert_eq!((all.first_version("map"), all.remark("map", 3)), (3, None));
        assert_eq!(all.first_version("Map"), CHOSEN_BY_CLUSTER);
    }

    #[test]
    fn a_node_that_is_away_lowers_no_version_and_is_named() {
        let map = three_nodes();
        let two = offers(&map, &[4, 4], Rules::NEWEST);
        assert_eq!(two.first_version("map"), 4);
        assert!(two.remark("map", 4).unwrap().contains("node 3 (n3:7400)"));
    }

    #[test]
    fn during_an_upgrade_or_without_a_majority_the_operator_is_told_how_to_raise() {
        let map = three_nodes();
        for (newest, rules) in [
            (&[4, 4][..], Rules::HEALING),
            (&[4], Rules::NEWEST),
            (&[], Rules::NEWEST),
        ] {
            let unsure = offers(&map, newest, rules);
            assert_eq!(unsure.first_version("map"), CHOSEN_BY_CLUSTER);
            assert!(
                unsure
                    .remark("map", 1)
                    .unwrap()
                    .contains("upgrade finalize")
            );
        }
    }
}
