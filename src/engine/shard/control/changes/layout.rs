//! The nodes with the replicas that they should have, and the choice of a node for one more.
//!
//! A group lives on the shard whose number is its id modulo the node's number of shards. Counting by nodes alone would
//! leave shards idle whenever the choice follows the id.

use super::mirror::PlacementMirror;
use crate::limits::GROUPS_PER_NODE_MAX;
use crate::shard::replica::leader_balance::{common_shard_count, preferred_position};
use margay_types::{GroupId, NodeId, Rules};
use margay_wire::admin::placement::Placement;
use margay_wire::admin::{Members, NodeRow, NodeState};
use std::collections::BTreeMap;

/// What the leader of group 0 hears of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Liveness {
    Live,
    /// It answers, but its log accepts no commands.
    Full,
    Down,
    /// It has been down for longer than a restart takes.
    Away,
    /// It has been down for `dead_after`.
    Dead,
}

impl Liveness {
    pub(super) fn answers(self) -> bool {
        self <= Self::Full
    }
}

/// Why a node cannot get a replica of one group.
#[derive(Clone, Debug)]
pub(super) enum Constraint {
    /// Its binary lacks this machine, in this version.
    Machine(String, u32),
    /// The log of its shard can hold no more groups.
    Slot,
}

/// One node.
#[derive(Clone, Debug)]
struct HostLoad {
    node: NodeId,
    /// Equal for the nodes of one zone. A node without a zone is a zone of its own.
    zone: usize,
    state: NodeState,
    liveness: Liveness,
    /// For each shard, the number of its replicas, and of those that should lead.
    shards: Vec<(usize, usize)>,
    replica_count: usize,
}

impl HostLoad {
    fn shard_of(&self, group: GroupId) -> usize {
        group.number() as usize % self.shards.len()
    }

    fn load(&self, group: GroupId) -> usize {
        self.shards[self.shard_of(group)].0
    }

    /// Grows with the replicas for each shard, if the node had this many halves of one.
    fn weight(&self, halves: usize) -> usize {
        (halves << 16) / self.shards.len()
    }
}

/// How badly a node suits a group: the members in its zone, the replicas on the group's shard, and on the node.
type PlacementCost = (usize, usize, usize);

/// The nodes, by number. Of a number, it has the row that is not gone if there is one.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    hosts: Vec<HostLoad>,
    shard_groups_max: usize,
    rules: Rules,
    constraints: BTreeMap<(GroupId, NodeId), Constraint>,
}

impl Layout {
    /// The nodes with their wanted replicas. Each shard can have `shard_groups_max`.
    pub(super) fn new(
        mirror: &PlacementMirror,
        liveness: impl Fn(NodeId) -> Liveness,
        shard_groups_max: usize,
        rules: Rules,
    ) -> Self {
        let mut rows: Vec<&NodeRow> = mirror.rows().iter().collect();
        rows.sort_by_key(|row| (row.node, row.is_gone()));
        rows.dedup_by_key(|row| row.node);
        let host = |(at, row): (usize, &&NodeRow)| {
            let is_same = |other: &&NodeRow| !row.zone.is_empty() && other.zone == row.zone;
            HostLoad {
                node: row.node,
                zone: rows.iter().position(is_same).unwrap_or(at),
                state: row.state,
                liveness: if row.is_gone() {
                    Liveness::Dead
                } else {
                    liveness(row.node)
                },
                shards: vec![(0, 0); usize::from(row.shards.max(1))],
                replica_count: 0,
            }
        };
        let mut layout = Self {
            hosts: rows.iter().enumerate().map(host).collect(),
            shard_groups_max,
            rules,
            constraints: BTreeMap::new(),
        };
        for placement in mirror.all() {
            layout.shift(
                placement.group,
                &Members::default(),
                &placement.wanted.members,
            );
            if let Some(leader) = layout.leader_of(mirror, placement) {
                layout.count_leader(placement.group, leader, 1);
            }
        }
        layout
    }

    fn position(&self, node: NodeId) -> Option<usize> {
        self.hosts.binary_search_by_key(&node, |it| it.node).ok()
    }

    fn host(&self, node: NodeId) -> Option<&HostLoad> {
        self.hosts.get(self.position(node)?)
    }

    /// All nodes that have a row.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (NodeId, NodeState)> {
        self.hosts.iter().map(|host| (host.node, host.state))
    }

    /// `None` if the table has no row of it. After a recovery, the table may lack nodes that groups know.
    pub(super) fn state(&self, node: NodeId) -> Option<NodeState> {
        self.host(node).map(|host| host.state)
    }

    pub(super) fn liveness(&self, node: NodeId) -> Liveness {
        self.host(node).map_or(Liveness::Down, |host| host.liveness)
    }

    pub(super) fn answers(&self, node: NodeId) -> bool {
        self.liveness(node).answers()
    }

    pub(super) fn is_gone(&self, node: NodeId) -> bool {
        self.state(node) == Some(NodeState::Gone)
    }

    /// Lets a plan see what happens if this node leaves.
    pub(super) fn suppose_leaving(&mut self, node: NodeId) {
        if let Some(at) = self.position(node) {
            self.hosts[at].state = NodeState::Leaving;
        }
    }

    /// Do most of these voters answer?
    pub(super) fn has_quorum(&self, voters: &[NodeId]) -> bool {
        voters.iter().filter(|node| self.answers(**node)).count() > voters.len() / 2
    }

    /// Keeps a group from a node.
    pub(super) fn exclude(&mut self, group: GroupId, node: NodeId, constraint: Constraint) {
        self.constraints.insert((group, node), constraint);
    }

    pub(super) fn constraint(&self, group: GroupId, node: NodeId) -> Option<&Constraint> {
        self.constraints.get(&(group, node))
    }

    fn has_slot(&self, host: &HostLoad, group: GroupId) -> bool {
        host.load(group) < self.shard_groups_max
            && host.replica_count < GROUPS_PER_NODE_MAX
            && self.constraint(group, host.node).is_none()
    }

    /// Can this node get a replica of the group now?
    pub(super) fn can_take(&self, node: NodeId, group: GroupId) -> bool {
        let host = self.host(node);
        host.is_some_and(|host| is_ready(host) && self.has_slot(host, group))
    }

    /// The number of these other nodes that are in the zone of a node.
    pub(super) fn neighbour_count(&self, node: NodeId, others: &[NodeId]) -> usize {
        let zone = |node: NodeId| self.host(node).map(|host| host.zone);
        let others = others.iter().filter(|other| **other != node);
        others.filter(|other| zone(**other) == zone(node)).count()
    }

    /// How badly the replica on this node is placed beside these others.
    pub(super) fn cost(&self, node: NodeId, group: GroupId, others: &[NodeId]) -> PlacementCost {
        self.host(node).map_or((0, 0, 0), |host| {
            let weight = host.weight((2 * host.replica_count).saturating_sub(1));
            (self.neighbour_count(node, others), host.load(group), weight)
        })
    }

    /// The burden that a node would have with one more replica. A move to a lower one than its source has evens the
    /// cluster out, so moves of that kind come to an end.
    pub(super) fn next_cost(
        &self,
        node: NodeId,
        group: GroupId,
        others: &[NodeId],
    ) -> PlacementCost {
        self.host(node).map_or((0, 0, 0), |host| {
            let weight = host.weight(2 * host.replica_count + 1);
            let load = host.load(group) + 1;
            (self.neighbour_count(node, others), load, weight)
        })
    }

    /// The best node for one more replica, if any can take it. It is none of `taken`, and if possible in no zone of
    /// `others`.
    pub(super) fn choose(
        &self,
        group: GroupId,
        taken: &Members,
        others: &[NodeId],
    ) -> Option<NodeId> {
        self.best(group, others, |host| {
            is_ready(host) && !taken.has(host.node)
        })
    }

    fn best(
        &self,
        group: GroupId,
        others: &[NodeId],
        may: impl Fn(&HostLoad) -> bool,
    ) -> Option<NodeId> {
        let zones = others.iter().filter_map(|node| self.host(*node));
        let zones: Vec<usize> = zones.map(|host| host.zone).collect();
        // Among equals, each group begins with another node.
        let first = group.number() as usize % self.hosts.len().max(1);
        let hosts = self.hosts[first..].iter().chain(&self.hosts[..first]);
        let hosts = hosts.filter(|host| may(host) && self.has_slot(host, group));
        let best = hosts.min_by_key(|host| {
            let neighbours = zones.iter().filter(|zone| **zone == host.zone).count();
            let weight = host.weight(2 * host.replica_count + 1);
            let fitness = (host.liveness, host.state != NodeState::Active);
            (fitness, neighbours, host.load(group), weight)
        });
        best.map(|host| host.node)
    }

    /// The nodes that can be first members of a group: a joining one creates nothing, and a leaving one should not.
    pub(super) fn first_member_candidates(&self) -> impl Iterator<Item = NodeId> {
        let hosts = self.hosts.iter().filter(|host| can_be_first_member(host));
        hosts.map(|host| host.node)
    }

    /// Chooses and counts the first members of a group, in the order of their replica numbers. Nodes that drain or are
    /// down are taken only if too few others are left. `None` if too few have a place.
    pub(super) fn place(&mut self, group: GroupId, count: usize) -> Option<Vec<NodeId>> {
        let mut nodes = Vec::new();
        while nodes.len() < count {
            let may = |host: &HostLoad| can_be_first_member(host) && !nodes.contains(&host.node);
            let best = self.best(group, &nodes, may)?;
            nodes.push(best);
        }
        nodes.sort_unstable();
        // Where all groups have the same nodes, their ids spread the leaders.
        if self.first_member_candidates().count() > count {
            let preferred = self.preferred(group, &nodes);
            let leads = |at: &usize| {
                let host = self.host(nodes[*at]);
                let leads = host.map(|host| (host.liveness, host.shards[host.shard_of(group)].1));
                (leads, *at != preferred)
            };
            let idlest = (0..count).min_by_key(leads)?;
            nodes.swap(preferred, idlest);
        }
        self.count_first(group, &nodes);
        Some(nodes)
    }

    /// Counts a new group with these first members.
    pub(super) fn count_first(&mut self, group: GroupId, nodes: &[NodeId]) {
        let members = Members::new(nodes.to_vec(), Vec::new());
        self.shift(group, &Members::default(), &members);
        if let Some(leader) = nodes.get(self.preferred(group, nodes)) {
            self.count_leader(group, *leader, 1);
        }
    }

    /// Which of these voters should lead.
    fn preferred(&self, group: GroupId, voters: &[NodeId]) -> usize {
        let counts = voters
            .iter()
            .map(|it| self.host(*it).map_or(1, |host| host.shards.len()));
        preferred_position(group, voters.len(), common_shard_count(self.rules, counts))
    }

    /// Returns the node that this layout counts as the preferred leader of a group.
    pub(super) fn leader_of(
        &self,
        mirror: &PlacementMirror,
        placement: &Placement,
    ) -> Option<NodeId> {
        let chosen = mirror.preferred_leader(placement.group);
        chosen
            .filter(|it| placement.wanted.members.voters.contains(it))
            .or_else(|| {
                let nodes: Vec<NodeId> = placement.actual.voters.iter().map(|it| it.1).collect();
                nodes.get(self.preferred(placement.group, &nodes)).copied()
            })
    }

    /// Returns whether the leader of a group would hand over to this node now.
    pub(super) fn can_lead(&self, node: NodeId, group: GroupId) -> bool {
        self.host(node).is_some_and(is_ready) && self.constraint(group, node).is_none()
    }

    /// Returns how many groups a node should lead if it got `added` more: first on the shard of this group, and then
    /// on the whole node, weighted by its number of shards.
    pub(super) fn leader_load(&self, node: NodeId, group: GroupId, added: usize) -> (usize, usize) {
        self.host(node).map_or((0, 0), |host| {
            let on_node: usize = host.shards.iter().map(|(_, leads)| leads).sum();
            let weight = host.weight((2 * (on_node + added)).saturating_sub(1));
            (host.shards[host.shard_of(group)].1 + added, weight)
        })
    }

    /// Counts the preferred leader of a group on another node from now on.
    pub(super) fn shift_leader(&mut self, group: GroupId, from: NodeId, to: NodeId) {
        self.count_leader(group, from, -1);
        self.count_leader(group, to, 1);
    }

    fn count_leader(&mut self, group: GroupId, node: NodeId, by: isize) {
        if let Some(at) = self.position(node) {
            let shard = self.hosts[at].shard_of(group);
            let leads = &mut self.hosts[at].shards[shard].1;
            *leads = leads.saturating_add_signed(by);
        }
    }

    /// Counts the replicas of a group on other nodes from now on.
    pub(super) fn shift(&mut self, group: GroupId, before: &Members, after: &Members) {
        let before = before.nodes().map(|node| (node, -1));
        for (node, by) in after.nodes().map(|node| (node, 1)).chain(before) {
            if let Some(at) = self.position(node) {
                let host = &mut self.hosts[at];
                let shard = host.shard_of(group);
                host.shards[shard].0 = host.shards[shard].0.saturating_add_signed(by);
                host.replica_count = host.replica_count.saturating_add_signed(by);
            }
        }
    }

    /// The numbers of replicas and of preferred leaders on each shard of the nodes that are active.
    #[cfg(test)]
    pub(super) fn loads(&self) -> Vec<(usize, usize)> {
        let active = self.hosts.iter().filter(|it| it.state == NodeState::Active);
        active.flat_map(|host| host.shards.clone()).collect()
    }
}

fn is_ready(host: &HostLoad) -> bool {
    (host.state, host.liveness) == (NodeState::Active, Liveness::Live)
}

fn can_be_first_member(host: &HostLoad) -> bool {
    matches!(host.state, NodeState::Active | NodeState::Draining)
}
