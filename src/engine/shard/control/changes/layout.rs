//! Models the load of each node, and chooses the node for a new replica. The leader of group 0 (the metadata group)
//! builds a `Layout` whenever it plans membership changes. The model counts each group's *wanted* members: the nodes on
//! which the group should have replicas, even if those replicas do not exist yet. It also counts each group's
//! *preferred leader*, the member that should lead it.
//!
//! Load is counted per shard (core), not only per node. On each node, a group lives on the shard whose number is the
//! group id modulo the node's number of shards. If only nodes were balanced, a node could get just the groups with even
//! ids, for example, and half of its shards would be idle.
//!
//! Nodes in the same *zone* may fail together, so the members of a group go to different zones where possible.

use super::mirror::PlacementMirror;
use super::room::Room;
use crate::limits::GROUPS_PER_NODE_MAX;
use crate::shard::replica::leader_balance::{common_shard_count, preferred_position};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::placement::Placement;
use margay_wire::admin::{Members, NodeRow, NodeState};
use std::collections::BTreeMap;

/// The condition of a node as the leader of group 0 observes it, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Liveness {
    Live,
    /// The node is reachable, but is out of log space or memory.
    Full,
    Down,
    /// The node has been down for `AWAY_TICKS`, which is longer than a usual restart takes.
    Away,
    /// The node has been down for the time in the setting `dead_after`, or is gone from the cluster.
    Dead,
}

impl Liveness {
    pub(super) fn is_reachable(self) -> bool {
        self <= Self::Full
    }
}

/// The reason why a node cannot get a replica of a particular group.
#[derive(Clone, Debug)]
pub(super) enum Constraint {
    /// The node's binary lacks the named state machine in the given version.
    Machine(String, u32),
    /// The log of the shard on which the group would live can hold no more groups.
    Slot,
}

/// The state and the load of one node.
#[derive(Clone, Debug)]
struct NodeLoad {
    node: NodeId,
    /// An id that is equal for all nodes of one zone. A node without a zone gets an id of its own.
    zone: usize,
    state: NodeState,
    liveness: Liveness,
    /// For each shard, the number of its replicas, and how many of them are their group's preferred leader.
    shards: Vec<(usize, usize)>,
    replica_count: usize,
}

impl NodeLoad {
    fn shard_of(&self, group: GroupId) -> usize {
        group.number() as usize % self.shards.len()
    }

    /// Returns the number of replicas on the shard where `group` lives or would live.
    fn shard_load(&self, group: GroupId) -> usize {
        self.shards[self.shard_of(group)].0
    }

    /// Returns the node's load per shard, as a fixed-point number.
    ///
    /// `halves` is the node's number of replicas or leaders, in units of one half. For the node's `n`th replica or
    /// leader, callers pass `2 * n - 1`. That stands for `n - 0.5`, midway between the load before and after adding it.
    fn per_shard(&self, halves: usize) -> usize {
        (halves << 16) / self.shards.len()
    }
}

/// The cost of placing a replica on a node; lower is better. The fields, in order of importance:
///
/// * The number of the group's other members in the node's zone.
/// * The number of replicas on the shard where the group would live.
/// * The node's average number of replicas per shard.
type PlacementCost = (usize, usize, usize);

/// The nodes of the cluster with their loads, sorted by node number. A replacement node takes over the number of the
/// node that it replaces, and only the replacement is listed.
#[derive(Clone, Debug)]
pub(super) struct Layout {
    node_loads: Vec<NodeLoad>,
    shard_groups_max: usize,
    constraints: BTreeMap<(GroupId, NodeId), Constraint>,
    room: Room,
}

impl Layout {
    /// Builds the layout from the nodes and the wanted members in `mirror`, a copy of the state of group 0.
    /// `shard_groups_max` is the maximum number of replicas on one shard.
    pub(super) fn new(
        mirror: &PlacementMirror,
        liveness: impl Fn(NodeId) -> Liveness,
        shard_groups_max: usize,
    ) -> Self {
        let mut rows: Vec<&NodeRow> = mirror.rows().iter().collect();
        rows.sort_by_key(|row| (row.node, row.is_gone()));
        rows.dedup_by_key(|row| row.node);
        let host = |(at, row): (usize, &&NodeRow)| {
            let is_same_zone = |other: &&NodeRow| !row.zone.is_empty() && other.zone == row.zone;
            NodeLoad {
                node: row.node,
                zone: rows.iter().position(is_same_zone).unwrap_or(at),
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
            node_loads: rows.iter().enumerate().map(host).collect(),
            shard_groups_max,
            constraints: BTreeMap::new(),
            room: Room::default(),
        };
        for placement in mirror.all() {
            layout.shift_members(
                placement.group,
                &Members::default(),
                &placement.wanted.members,
            );
            if let Some(leader) = layout.preferred_leader_of(mirror, placement) {
                layout.count_leader(placement.group, leader, 1);
            }
        }
        layout
    }

    /// Returns this layout with the memory and disk space that the nodes have left. Without it, everything fits.
    pub(super) fn with_room(self, room: Room) -> Self {
        Self { room, ..self }
    }

    pub(super) const fn room(&self) -> &Room {
        &self.room
    }

    fn position(&self, node: NodeId) -> Option<usize> {
        self.node_loads
            .binary_search_by_key(&node, |it| it.node)
            .ok()
    }

    fn node_load(&self, node: NodeId) -> Option<&NodeLoad> {
        self.node_loads.get(self.position(node)?)
    }

    /// Returns all nodes that group 0 lists, with their states. This includes nodes that are gone from the cluster.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (NodeId, NodeState)> {
        self.node_loads.iter().map(|host| (host.node, host.state))
    }

    /// Returns the state of a node, or `None` if group 0 does not list it. Groups can have members on unlisted nodes
    /// after group 0 has lost data in a forced recovery.
    pub(super) fn state(&self, node: NodeId) -> Option<NodeState> {
        self.node_load(node).map(|host| host.state)
    }

    pub(super) fn liveness(&self, node: NodeId) -> Liveness {
        self.node_load(node)
            .map_or(Liveness::Down, |host| host.liveness)
    }

    pub(super) fn is_reachable(&self, node: NodeId) -> bool {
        self.liveness(node).is_reachable()
    }

    pub(super) fn is_gone(&self, node: NodeId) -> bool {
        self.state(node) == Some(NodeState::Gone)
    }

    /// Marks a node as leaving in this layout only, so that a plan can show the consequences.
    pub(super) fn suppose_leaving(&mut self, node: NodeId) {
        if let Some(at) = self.position(node) {
            self.node_loads[at].state = NodeState::Leaving;
        }
    }

    /// Returns whether a majority of `voters` is reachable.
    pub(super) fn has_quorum(&self, voters: &[NodeId]) -> bool {
        voters
            .iter()
            .filter(|node| self.is_reachable(**node))
            .count()
            > voters.len() / 2
    }

    /// Records that `node` cannot take a replica of `group`.
    pub(super) fn exclude(&mut self, group: GroupId, node: NodeId, constraint: Constraint) {
        self.constraints.insert((group, node), constraint);
    }

    pub(super) fn constraint(&self, group: GroupId, node: NodeId) -> Option<&Constraint> {
        self.constraints.get(&(group, node))
    }

    /// Returns whether the node and its shard have capacity for a replica of `group`, and no constraint excludes it.
    fn has_slot(&self, host: &NodeLoad, group: GroupId) -> bool {
        host.shard_load(group) < self.shard_groups_max
            && host.replica_count < GROUPS_PER_NODE_MAX
            && self.constraint(group, host.node).is_none()
            && self.room.shortage(group, host.node).is_none()
    }

    /// Returns whether `node` can currently take a replica of `group`.
    pub(super) fn can_take(&self, node: NodeId, group: GroupId) -> bool {
        let host = self.node_load(node);
        host.is_some_and(|host| is_ready(host) && self.has_slot(host, group))
    }

    /// Returns how many of `others` are in the same zone as `node`, not counting `node` itself.
    pub(super) fn same_zone_count(&self, node: NodeId, others: &[NodeId]) -> usize {
        let zone = |node: NodeId| self.node_load(node).map(|host| host.zone);
        let others = others.iter().filter(|other| **other != node);
        others.filter(|other| zone(**other) == zone(node)).count()
    }

    /// Returns the cost of the group's existing replica on `node`. `others` are the members whose zones it should
    /// avoid.
    pub(super) fn cost(&self, node: NodeId, group: GroupId, others: &[NodeId]) -> PlacementCost {
        self.node_load(node).map_or((0, 0, 0), |host| {
            let weight = host.per_shard((2 * host.replica_count).saturating_sub(1));
            (
                self.same_zone_count(node, others),
                host.shard_load(group),
                weight,
            )
        })
    }

    /// Returns the cost that a new replica of the group would have on `node`.
    ///
    /// If this is lower than the `cost` on the replica's current node, moving the replica spreads the group over more
    /// zones, or makes the load more even.
    pub(super) fn cost_if_added(
        &self,
        node: NodeId,
        group: GroupId,
        others: &[NodeId],
    ) -> PlacementCost {
        self.node_load(node).map_or((0, 0, 0), |host| {
            let weight = host.per_shard(2 * host.replica_count + 1);
            let load = host.shard_load(group) + 1;
            (self.same_zone_count(node, others), load, weight)
        })
    }

    /// Returns the best node for one more replica of `group`, or `None` if no node can take it. The node is not in
    /// `taken`, and if possible shares no zone with `others`.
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

    /// Returns the best node for a new replica of `group`, among the nodes that pass `is_eligible` and have capacity.
    /// Better liveness counts first, then being active, and then the criteria of `PlacementCost`.
    fn best(
        &self,
        group: GroupId,
        others: &[NodeId],
        is_eligible: impl Fn(&NodeLoad) -> bool,
    ) -> Option<NodeId> {
        let zones = others.iter().filter_map(|node| self.node_load(*node));
        let zones: Vec<usize> = zones.map(|host| host.zone).collect();
        // Break ties by starting at a node that depends on the group id.
        let first = group.number() as usize % self.node_loads.len().max(1);
        let node_loads = self.node_loads[first..]
            .iter()
            .chain(&self.node_loads[..first]);
        let node_loads = node_loads.filter(|host| is_eligible(host) && self.has_slot(host, group));
        let best = node_loads.min_by_key(|host| {
            let neighbours = zones.iter().filter(|zone| **zone == host.zone).count();
            let weight = host.per_shard(2 * host.replica_count + 1);
            let fitness = (host.liveness, host.state != NodeState::Active);
            (fitness, neighbours, host.shard_load(group), weight)
        });
        best.map(|host| host.node)
    }

    /// Returns the nodes that can be members of a new group from its creation: the active and the draining nodes. A
    /// joining node does not create replicas of new groups yet, and a leaving node should not get any.
    pub(super) fn first_member_candidates(&self) -> impl Iterator<Item = NodeId> {
        let node_loads = self
            .node_loads
            .iter()
            .filter(|host| can_be_first_member(host));
        node_loads.map(|host| host.node)
    }

    /// Chooses `count` nodes for a new group, and adds their replicas to the load. The replicas will be numbered in the
    /// order of the result. Nodes that are draining, full or down are taken only if too few others are left. Returns
    /// `None` if too few nodes have capacity.
    pub(super) fn place(&mut self, group: GroupId, count: usize) -> Option<Vec<NodeId>> {
        let mut nodes = Vec::new();
        while nodes.len() < count {
            let is_eligible =
                |host: &NodeLoad| can_be_first_member(host) && !nodes.contains(&host.node);
            let best = self.best(group, &nodes, is_eligible)?;
            nodes.push(best);
        }
        nodes.sort_unstable();
        // The node at a certain position in the list becomes the preferred leader, and the group id determines that
        // position. Among the nodes with the best liveness, put the one whose shard leads the fewest groups there. If
        // the group is on all candidate nodes, skip this: consecutive group ids then spread the leaders evenly.
        if self.first_member_candidates().count() > count {
            let preferred = self.leader_position(group, &nodes);
            let leads = |at: &usize| {
                let host = self.node_load(nodes[*at]);
                let leads = host.map(|host| (host.liveness, host.shards[host.shard_of(group)].1));
                (leads, *at != preferred)
            };
            let least_leading = (0..count).min_by_key(leads)?;
            nodes.swap(preferred, least_leading);
        }
        self.add_group(group, &nodes);
        Some(nodes)
    }

    /// Adds a new group with the voters `nodes` to the load.
    pub(super) fn add_group(&mut self, group: GroupId, nodes: &[NodeId]) {
        let members = Members::new(nodes.to_vec(), Vec::new());
        self.shift_members(group, &Members::default(), &members);
        if let Some(leader) = nodes.get(self.leader_position(group, nodes)) {
            self.count_leader(group, *leader, 1);
        }
    }

    /// Returns the position in `voters` of the group's default preferred leader.
    fn leader_position(&self, group: GroupId, voters: &[NodeId]) -> usize {
        let counts = voters
            .iter()
            .map(|it| self.node_load(*it).map_or(1, |host| host.shards.len()));
        preferred_position(group, voters.len(), common_shard_count(counts))
    }

    /// Returns the preferred leader of a group. That is the explicitly chosen node, if there is one and it is a wanted
    /// voter. Otherwise it is the current voter at the default position.
    pub(super) fn preferred_leader_of(
        &self,
        mirror: &PlacementMirror,
        placement: &Placement,
    ) -> Option<NodeId> {
        let chosen = mirror.preferred_leader(placement.group);
        chosen
            .filter(|it| placement.wanted.members.voters.contains(it))
            .or_else(|| {
                let nodes: Vec<NodeId> = placement.actual.voters.iter().map(|it| it.1).collect();
                nodes
                    .get(self.leader_position(placement.group, &nodes))
                    .copied()
            })
    }

    /// Returns whether `node` is currently fit to take over the leadership of `group`.
    pub(super) fn can_lead(&self, node: NodeId, group: GroupId) -> bool {
        self.node_load(node).is_some_and(is_ready) && self.constraint(group, node).is_none()
    }

    /// Returns the leader load that `node` would have if it were the preferred leader of `added` more groups. The first
    /// value counts the leaders on the shard of `group`. The second is the node's average number of leaders per shard.
    pub(super) fn leader_load(&self, node: NodeId, group: GroupId, added: usize) -> (usize, usize) {
        self.node_load(node).map_or((0, 0), |host| {
            let on_node: usize = host.shards.iter().map(|(_, leads)| leads).sum();
            let weight = host.per_shard((2 * (on_node + added)).saturating_sub(1));
            (host.shards[host.shard_of(group)].1 + added, weight)
        })
    }

    /// Moves the preferred leader of a group to another node, in this layout's counts.
    pub(super) fn shift_leader(&mut self, group: GroupId, from: NodeId, to: NodeId) {
        self.count_leader(group, from, -1);
        self.count_leader(group, to, 1);
    }

    fn count_leader(&mut self, group: GroupId, node: NodeId, delta: isize) {
        if let Some(at) = self.position(node) {
            let shard = self.node_loads[at].shard_of(group);
            let leads = &mut self.node_loads[at].shards[shard].1;
            *leads = leads.saturating_add_signed(delta);
        }
    }

    /// Updates this layout's counts and room for a change of a group's members from `before` to `after`.
    pub(super) fn shift_members(&mut self, group: GroupId, before: &Members, after: &Members) {
        for node in after.nodes().filter(|it| !before.has(*it)) {
            self.room.reserve(group, node);
        }
        let before = before.nodes().map(|node| (node, -1));
        for (node, delta) in after.nodes().map(|node| (node, 1)).chain(before) {
            if let Some(at) = self.position(node) {
                let host = &mut self.node_loads[at];
                let shard = host.shard_of(group);
                host.shards[shard].0 = host.shards[shard].0.saturating_add_signed(delta);
                host.replica_count = host.replica_count.saturating_add_signed(delta);
            }
        }
    }

    /// Returns the numbers of replicas and of preferred leaders on each shard of the active nodes.
    #[cfg(test)]
    pub(super) fn loads(&self) -> Vec<(usize, usize)> {
        let active = self
            .node_loads
            .iter()
            .filter(|it| it.state == NodeState::Active);
        active.flat_map(|host| host.shards.clone()).collect()
    }
}

/// Returns whether the node is active, is reachable and has space.
fn is_ready(host: &NodeLoad) -> bool {
    (host.state, host.liveness) == (NodeState::Active, Liveness::Live)
}

fn can_be_first_member(host: &NodeLoad) -> bool {
    matches!(host.state, NodeState::Active | NodeState::Draining)
}
