//! Tracks which nodes of a cluster are reachable during a forced recovery, and combines their knowledge of the cluster.
//! In a forced recovery, an operator lets a group continue without its quorum.
//!
//! Group 0 (the metadata group) may have no quorum either, so it cannot be asked. Instead each node supplies two
//! things:
//!
//! * Its *cluster map*, which lists the nodes, keyspaces and groups as clients see them.
//! * Its copy of the *node table*, which has a row for each data directory, including those of former nodes.

use super::node_tables::newest_table;
use margay_types::{ClusterId, GroupId, Incarnation, NodeId, Revision};
use margay_wire::admin::{Formation, KnownNodes, Map, NodeInfo};
use std::collections::{BTreeMap, BTreeSet};

/// The reachable nodes of one cluster, and their combined knowledge of that cluster.
#[derive(Debug, Default)]
pub struct Nodes {
    /// The id of the cluster. Unless it is set beforehand, it is taken from the first member that answers.
    pub cluster: ClusterId,
    /// The nodes that answered, each with the address at which it was reached.
    pub up: BTreeMap<NodeId, String>,
    /// The newest cluster map that any reachable node has. `None` if no node supplied a map, as when group 0 (the
    /// metadata group) is damaged on all of them.
    pub map: Option<Map>,
    /// An address for each known node, reachable or not. It comes from the node tables or the map, or else is the
    /// address at which the node answered.
    pub addresses: BTreeMap<NodeId, String>,
    /// The copy of the node table from each node that answered.
    pub tables: Vec<KnownNodes>,
    /// The nodes that the newest table marks as gone, for example because they have left or were declared lost.
    pub gone: BTreeSet<NodeId>,
}

impl Nodes {
    /// Combines the answers of the reachable nodes. Answers from outside the cluster are ignored.
    pub(super) fn from_answers(answers: Vec<(NodeInfo, Option<Map>, KnownNodes)>) -> Self {
        let (mut nodes, mut admitted) = (Self::default(), Vec::new());
        for (info, map, table) in answers {
            if nodes.admit(&info) {
                map.into_iter().for_each(|map| nodes.learn_map(map));
                nodes.learn_table(table);
                admitted.push(info);
            }
        }
        for info in admitted {
            nodes.mark_reachable(info.address.clone(), &info);
        }
        nodes
    }

    /// Returns whether the node that sent `info` belongs to this cluster. If `cluster` is still zero, the first node
    /// that belongs to any cluster sets it.
    pub fn admit(&mut self, info: &NodeInfo) -> bool {
        let Formation::Member { cluster, .. } = info.formation else {
            return false;
        };
        if self.cluster.is_zero() {
            self.cluster = cluster;
        }
        cluster == self.cluster
    }

    /// Stores a cluster map, unless the stored map is at least as new. Also takes the addresses from it, unless a node
    /// table with a revision has supplied them.
    pub fn learn_map(&mut self, map: Map) {
        if self
            .map
            .as_ref()
            .is_some_and(|it| it.version >= map.version)
        {
            return;
        }
        if !self.has_table_revision() {
            let addresses = map.nodes.iter().map(|it| (it.node, it.address.clone()));
            self.addresses.extend(addresses);
        }
        self.map = Some(map);
    }

    /// Returns whether any node table has a revision, which tells the newer of two tables. If so, the tables take
    /// precedence over the maps. Under older cluster versions, tables have no revision.
    fn has_table_revision(&self) -> bool {
        let mut revisions = self.tables.iter().map(|it| &it.table.revision);
        revisions.any(|it| *it != Revision::default())
    }

    /// Adds the node table of a reachable node. Once any table has a revision, updates `addresses` and `gone` from the
    /// newest table.
    pub fn learn_table(&mut self, known: KnownNodes) {
        self.tables.push(known);
        if !self.has_table_revision() {
            return;
        }
        let newest = newest_table(&self.tables);
        self.gone.clear();
        for row in newest.rows.iter().filter_map(|row| newest.node(row.node)) {
            self.addresses.insert(row.node, row.address.clone());
            self.gone.extend(row.is_gone().then_some(row.node));
        }
    }

    /// Returns the ids (incarnations) of the data directories of `nodes`. An id is included if any reachable node's
    /// table lists it and does not mark it as gone.
    pub fn incarnations_of(&self, nodes: &[NodeId]) -> Vec<Incarnation> {
        let rows = self.tables.iter().flat_map(|it| it.table.members());
        let rows = rows.filter(|row| nodes.contains(&row.node));
        let incarnations: BTreeSet<Incarnation> = rows.map(|row| row.incarnation).collect();
        incarnations.into_iter().collect()
    }

    /// Records that the node that sent `info` is reachable at `address`.
    ///
    /// Does nothing if the node belongs to no cluster or is gone. Also does nothing if the cluster knows a different
    /// data directory under the node's number, because a replaced node may still be running. A node that is already
    /// recorded keeps its first address.
    pub fn mark_reachable(&mut self, address: String, info: &NodeInfo) {
        let Formation::Member { node, .. } = info.formation else {
            return;
        };
        let is_member = match newest_table(&self.tables)
            .node(node)
            .filter(|_| self.has_table_revision())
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

    /// Formats a node for a message, with its address if that is known: `node 2 (10.0.0.2:7400)`.
    pub fn name(&self, node: NodeId) -> String {
        match self.addresses.get(&node) {
            Some(address) => format!("node {node} ({address})"),
            None => format!("node {node}"),
        }
    }

    /// Formats several nodes for a message, joined by `and`. Returns `-` if `nodes` is empty.
    pub fn labels(&self, nodes: &[NodeId]) -> String {
        let names: Vec<String> = nodes.iter().map(|node| self.name(*node)).collect();
        match names.is_empty() {
            true => "-".to_owned(),
            false => names.join(" and "),
        }
    }

    /// Returns whether the cluster map shows that any group has been through a forced recovery.
    ///
    /// The top byte of the map's version (from bit 56) counts the recoveries of group 0, the metadata group. A group's
    /// `incarnation` counts its own recoveries.
    pub fn has_recovered_group(&self) -> bool {
        let is_recovered = |map: &Map| {
            map.version.number() >> 56 > 0 || map.groups.iter().any(|it| it.incarnation > 0)
        };
        self.map.as_ref().is_some_and(is_recovered)
    }

    /// Returns the name of the keyspace to which `group` belongs, if the cluster map lists the group.
    pub fn keyspace_of(&self, group: GroupId) -> Option<String> {
        let mut keyspaces = self.map.iter().flat_map(|map| &map.keyspaces);
        let found = keyspaces.find(|it| it.groups.binary_search(&group).is_ok());
        found.map(|keyspace| keyspace.name.clone())
    }
}
