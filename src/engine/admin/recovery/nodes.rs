//! The nodes of a cluster that answer, and what they know together.

use super::node_tables::newest_table;
use margay_types::{ClusterId, GroupId, Incarnation, NodeId, Revision};
use margay_wire::admin::{Formation, KnownNodes, Map, NodeInfo};
use std::collections::{BTreeMap, BTreeSet};

/// The nodes of one cluster.
#[derive(Debug, Default)]
pub struct Nodes {
    /// The id that the first member has told.
    pub cluster: ClusterId,
    /// Those that answer, and where.
    pub up: BTreeMap<NodeId, String>,
    /// The newest map that one of them has. There is none if group 0 is damaged on all.
    pub map: Option<Map>,
    /// The last address of each node that any of them knows.
    pub addresses: BTreeMap<NodeId, String>,
    /// The table of each node that answers.
    pub tables: Vec<KnownNodes>,
    /// Nodes that have left, or that the cluster has given up already.
    pub gone: BTreeSet<NodeId>,
}

impl Nodes {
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
    pub fn admit(&mut self, info: &NodeInfo) -> bool {
        let Formation::Member { cluster, .. } = info.formation else {
            return false;
        };
        if self.cluster.is_zero() {
            self.cluster = cluster;
        }
        cluster == self.cluster
    }

    /// Takes a map, unless a newer one is known.
    pub fn learn(&mut self, map: Map) {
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

    /// Takes the table of a node that answers.
    pub fn learn_table(&mut self, known: KnownNodes) {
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
    pub fn incarnations_of(&self, nodes: &[NodeId]) -> Vec<Incarnation> {
        let rows = self.tables.iter().flat_map(|it| it.table.members());
        let rows = rows.filter(|row| nodes.contains(&row.node));
        let incarnations: BTreeSet<Incarnation> = rows.map(|row| row.incarnation).collect();
        incarnations.into_iter().collect()
    }

    /// Counts a node as up if it is a member. A data directory that was replaced may run beside its successor.
    pub fn add(&mut self, address: String, info: &NodeInfo) {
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

    /// `node 2 (10.0.0.2:7400)`.
    pub fn name(&self, node: NodeId) -> String {
        match self.addresses.get(&node) {
            Some(address) => format!("node {node} ({address})"),
            None => format!("node {node}"),
        }
    }

    /// Several nodes, or a dash.
    pub fn names(&self, nodes: &[NodeId]) -> String {
        let names: Vec<String> = nodes.iter().map(|node| self.name(*node)).collect();
        match names.is_empty() {
            true => "-".to_owned(),
            false => names.join(" and "),
        }
    }

    /// Was any group recovered, as far as the map says?
    pub fn has_recovered(&self) -> bool {
        let is_recovered = |map: &Map| {
            map.version.number() >> 56 > 0 || map.groups.iter().any(|it| it.incarnation > 0)
        };
        self.map.as_ref().is_some_and(is_recovered)
    }

    /// The keyspace of a group, if it is known.
    pub fn keyspace_of(&self, group: GroupId) -> Option<String> {
        let mut keyspaces = self.map.iter().flat_map(|map| &map.keyspaces);
        let found = keyspaces.find(|it| it.groups.binary_search(&group).is_ok());
        found.map(|keyspace| keyspace.name.clone())
    }
}
