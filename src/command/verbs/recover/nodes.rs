//! The nodes of the cluster that answer, and the groups that they have no leader for.

use crate::cluster::node_tables::{fetch_table, newest_table};
use crate::cluster::{Named, NamedNode, at_once, node_at, operator_failure};
use crate::terminal::Globals;
use margay_client::operator::{Deadline, OperatorError, ask, ask_cluster};
use margay_engine::codes::{Code, Failure};
use margay_types::{ClusterId, GroupId, Incarnation, NodeId, Revision, Rules};
use margay_wire::admin::{
    Formation, KnownNodes, Map, MapRequest, NodeInfo, NodeInfoRequest, ReplicaRole, StatusRequest,
    UpgradeRequest,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Groups of one page of a status.
const GROUPS_PER_PAGE: u32 = 1_024;
/// How long a run waits for replicas that are about to be created.
const BIRTHS_TIME: Duration = Duration::from_secs(2);

/// The nodes of one cluster.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    pub(super) cluster: ClusterId,
    /// Those that answer, and where.
    pub(super) up: BTreeMap<NodeId, String>,
    /// The newest map that one of them has. There is none if group 0 is damaged on all.
    pub(super) map: Option<Map>,
    /// The last address of each node that any of them knows.
    pub(super) addresses: BTreeMap<NodeId, String>,
    /// The table of each node that answers.
    pub(super) tables: Vec<KnownNodes>,
    /// Nodes that have left, or that the cluster has given up already.
    pub(super) gone: BTreeSet<NodeId>,
}

/// A node with an expired certificate or another mode has its data, and may be part of a majority that goes on.
fn alive_but_refusing(error: OperatorError) -> Option<Failure> {
    let failure = operator_failure(error, Named::WithEndpoints);
    let remedy = "a node runs there, so it is not lost: mend its TLS, or stop it";
    (failure.code() == Code::TlsRefused).then(|| failure.remedy(remedy))
}

impl Nodes {
    /// Those of `--endpoints`, and all that these know. Whoever answers for another cluster counts as silent.
    ///
    /// # Errors
    /// If no member answers, or the TLS of a node that runs does not fit.
    pub(super) fn of(globals: &Globals) -> Result<Self, Failure> {
        let deadline = Deadline::after(globals.timeout());
        let endpoints = globals.addresses();
        let first = ask_cluster(&endpoints, &MapRequest, deadline.share(4));
        let mut nodes = Self::default();
        if let Ok(map) = &first {
            nodes.cluster = map.cluster;
            nodes.learn(map.clone());
        }
        let (mut asked, mut answers) = (BTreeSet::new(), Vec::new());
        // A survivor that was away knows addresses that are out of date, and others know better.
        loop {
            let known = endpoints.iter().chain(nodes.addresses.values()).cloned();
            let new: Vec<String> = known.filter(|it| asked.insert(it.clone())).collect();
            if new.is_empty() {
                break;
            }
            let reach = deadline.share(3);
            let found = at_once(&new, |address| {
                let info = match ask(address, &NodeInfoRequest, reach) {
                    Ok(info) => info,
                    Err(error) => return alive_but_refusing(error).map(Err),
                };
                let table = fetch_table(address, reach).ok().flatten();
                let map = ask(address, &MapRequest, reach).ok();
                Some(Ok((address.clone(), info, map, table)))
            });
            for found in found.into_iter().flatten() {
                let (address, info, map, table) = found?;
                if nodes.admit(&info) {
                    map.into_iter().for_each(|map| nodes.learn(map));
                    table.into_iter().for_each(|table| nodes.learn_table(table));
                    answers.push((address, info));
                }
            }
        }
        answers
            .into_iter()
            .for_each(|(at, info)| nodes.add(at, &info));
        match first {
            Err(error) if nodes.up.is_empty() => Err(operator_failure(error, Named::WithEndpoints)),
            Ok(_) | Err(_) => Ok(nodes),
        }
    }

    /// The same, once the nodes have had a moment to create the replicas that the map gives them.
    ///
    /// # Errors
    /// As for [`Self::of`].
    pub(super) fn with_births(globals: &Globals) -> Result<Self, Failure> {
        let (nodes, patience) = (Self::of(globals)?, Deadline::after(BIRTHS_TIME));
        let deadline = Deadline::after(globals.timeout());
        for (node, address) in &nodes.up {
            let mut groups = nodes.map.iter().flat_map(|map| &map.groups);
            // Groups are created in the order of their numbers.
            let Some(last) = groups.rfind(|it| it.members.contains(node)) else {
                continue;
            };
            let asked = StatusRequest {
                from_group: last.group,
                groups_max: 1,
            };
            let lacks_it = || ask(address, &asked, deadline).is_ok_and(|it| it.groups.is_empty());
            while lacks_it() && patience.pause(BIRTHS_TIME / 40) {}
        }
        Ok(nodes)
    }

    /// The nodes that have given these answers.
    pub(super) fn of_answers(answers: Vec<(NodeInfo, Option<Map>, KnownNodes)>) -> Self {
        let (mut nodes, mut admitted) = (Self::default(), Vec::new());
        for (info, map, table) in answers {
            if nodes.admit(&info) {
                map.into_iter().for_each(|map| nodes.learn(map));
                nodes.learn_table(table);
                admitted.push(info);
            }
        }
        for info in admitted {
            nodes.add(info.address.clone(), &info);
        }
        nodes
    }

    /// Is this a node of the cluster? Without a map, the first member says which cluster is meant.
    fn admit(&mut self, info: &NodeInfo) -> bool {
        let Formation::Member { cluster, .. } = info.formation else {
            return false;
        };
        if self.cluster.is_zero() {
            self.cluster = cluster;
        }
        cluster == self.cluster
    }

    fn learn(&mut self, map: Map) {
        if self
            .map
            .as_ref()
            .is_some_and(|it| it.version >= map.version)
        {
            return;
        }
        if !self.has_table() {
            let addresses = map.nodes.iter().map(|it| (it.node, it.address.clone()));
            self.addresses.extend(addresses);
        }
        self.map = Some(map);
    }

    /// Does a table say more than the maps? Under older rules, nothing says which of two tables is newer.
    fn has_table(&self) -> bool {
        let mut revisions = self.tables.iter().map(|it| &it.table.revision);
        revisions.any(|it| *it != Revision::default())
    }

    /// Are rules in force by which a replica is erased, and not set aside?
    pub(super) fn has_old_rules(&self, deadline: Deadline) -> bool {
        let asked = UpgradeRequest { raise: None };
        let mut answers = self
            .up
            .values()
            .filter_map(|at| ask(at, &asked, deadline).ok());
        !answers.any(|it| it.rules_in_force >= Rules::MEMBERS)
    }

    fn learn_table(&mut self, known: KnownNodes) {
        self.tables.push(known);
        if !self.has_table() {
            return;
        }
        let newest = newest_table(&self.tables);
        self.gone.clear();
        for row in newest.rows.iter().filter_map(|row| newest.node(row.node)) {
            self.addresses.insert(row.node, row.address.clone());
            self.gone.extend(row.is_gone().then_some(row.node));
        }
    }

    /// The data directories that these nodes have, according to any survivor.
    pub(super) fn incarnations_of(&self, nodes: &[NodeId]) -> Vec<Incarnation> {
        let rows = self.tables.iter().flat_map(|it| it.table.members());
        let rows = rows.filter(|row| nodes.contains(&row.node));
        let incarnations: BTreeSet<Incarnation> = rows.map(|row| row.incarnation).collect();
        incarnations.into_iter().collect()
    }

    /// A data directory that was replaced may run beside the one that has its place.
    fn add(&mut self, address: String, info: &NodeInfo) {
        let Formation::Member { node, .. } = info.formation else {
            return;
        };
        let is_member = match newest_table(&self.tables)
            .node(node)
            .filter(|_| self.has_table())
        {
            Some(row) => row.incarnation == info.incarnation && !row.is_gone(),
            None => {
                let known = self.map.as_ref().and_then(|map| map.node(node));
                known.is_none_or(|known| known.incarnation == info.incarnation)
            }
        };
        if is_member {
            self.addresses.entry(node).or_insert(address.clone());
            self.up.entry(node).or_insert(address);
        }
    }

    /// The node that an operator means.
    ///
    /// # Errors
    /// If no node that answers knows it.
    pub(super) fn resolve(&self, named: &NamedNode) -> Result<NodeId, Failure> {
        let text = named.to_string();
        let mut known = self.addresses.iter().chain(&self.up);
        let found = known.find(|(node, address)| node.to_string() == text || **address == text);
        match (found, &self.map, named) {
            (Some((node, _)), ..) => Ok(*node),
            (None, Some(map), _) => named.resolve(map).map(|known| known.node),
            (None, None, NamedNode::Number(node)) => Ok(*node),
            (None, None, NamedNode::Address(_)) => Err(Failure::new(Code::ValueRefused)
                .with("node", named)
                .with("reason", "no node that answers knows this address")
                .remedy("name the node by its number")),
        }
    }

    /// `node 2 (10.0.0.2:7400)`.
    pub(super) fn name(&self, node: NodeId) -> String {
        match self.addresses.get(&node) {
            Some(address) => node_at(node, address),
            None => format!("node {node}"),
        }
    }

    /// Several nodes, or a dash.
    pub(super) fn names(&self, nodes: &[NodeId]) -> String {
        let names: Vec<String> = nodes.iter().map(|node| self.name(*node)).collect();
        match names.is_empty() {
            true => "-".to_owned(),
            false => names.join(" and "),
        }
    }

    /// Was any group recovered, as far as the map says?
    pub(super) fn has_recovered(&self) -> bool {
        let is_recovered = |map: &Map| {
            map.version.number() >> 56 > 0 || map.groups.iter().any(|it| it.incarnation > 0)
        };
        self.map.as_ref().is_some_and(is_recovered)
    }

    /// The keyspace of a group, if it is known.
    pub(super) fn keyspace_of(&self, group: GroupId) -> Option<String> {
        let mut keyspaces = self.map.iter().flat_map(|map| &map.keyspaces);
        let found = keyspaces.find(|it| it.groups.binary_search(&group).is_ok());
        found.map(|keyspace| keyspace.name.clone())
    }

    /// All groups that the cluster knows, or of which some node has a replica, damaged ones included. With each,
    /// whether a node leads it.
    ///
    /// # Errors
    /// If a node does not answer any more.
    pub(super) fn groups(&self, deadline: Deadline) -> Result<BTreeMap<GroupId, bool>, Failure> {
        let known = self.map.iter().flat_map(|map| &map.groups);
        let mut groups: BTreeMap<GroupId, bool> = known.map(|it| (it.group, false)).collect();
        for address in self.up.values() {
            let mut from = Some(GroupId::SYSTEM);
            while let Some(from_group) = from {
                let asked = StatusRequest {
                    from_group,
                    groups_max: GROUPS_PER_PAGE,
                };
                let status = ask(address, &asked, deadline)
                    .map_err(|error| operator_failure(error, Named::WithEndpoints))?;
                for group in &status.groups {
                    *groups.entry(group.group).or_default() |= group.role == ReplicaRole::Leader;
                }
                let damaged = status.health.iter();
                let damaged = damaged.filter(|it| it.code == Code::DamagedReplica.number());
                for group in damaged.filter_map(|reason| reason.group) {
                    groups.entry(group).or_default();
                }
                from = status.more_from;
            }
        }
        Ok(groups)
    }
}
