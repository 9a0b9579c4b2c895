//! Decides which node to ask for each group, and finds that node's address.
//!
//! The router holds the *map* (the client's copy of the cluster's nodes, groups and keyspaces) and a *route* for each
//! group. A route holds the highest term that the client has heard of, and the leader of that term if it is known. Maps
//! and refusals carry *hints*, which name a term and its leader. Hints with a lower term are ignored.
//!
//! The router forgets a leader that is unreachable, or that denies being the leader. Without a known leader, the client
//! asks the members in order, starting at a random member.
//!
//! A *forced recovery* lets a group continue without its quorum, and can discard entries of its log. The map counts a
//! group's forced recoveries in `incarnation`. Group 0 holds the cluster's metadata, from which the map is made.

use core::cmp::Ordering;
use margay_types::History;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, NodeId, ShardId, Term};
use margay_wire::admin::{ClusterMap, Map, MapGroup, MapNode, SlotMap};
use std::collections::BTreeMap;

/// What the client knows about the leader of a group.
#[derive(Debug, Default)]
struct Route {
    leader: Option<NodeId>,
    term: Term,
    /// Selects the member to ask while no leader is known.
    cursor: usize,
    /// The last term for which a map was requested in order to learn the leader.
    looked_up_term: Term,
}

/// The map of the cluster, and the leader hints from later responses.
#[derive(Debug)]
pub(crate) struct Router {
    /// The forced recoveries of group 0 that preceded the current map, if a node has reported them.
    history: Option<History>,
    map: Option<ClusterMap>,
    routes: BTreeMap<GroupId, Route>,
    /// A random offset that selects the member which this client asks first.
    start_offset: usize,
    /// The highest group id that the client has seen so far.
    highest_group: GroupId,
}

impl Router {
    pub(crate) const fn new(start_offset: usize) -> Self {
        Self {
            history: None,
            map: None,
            routes: BTreeMap::new(),
            start_offset,
            highest_group: GroupId::SYSTEM,
        }
    }

    /// Called when a node reports that a group was deleted. Removes the group and its keyspace from the map, so that a
    /// lookup of the keyspace's name requests a newer map.
    pub(crate) fn on_deleted(&mut self, group: GroupId) {
        if let Some(ClusterMap { map, .. }) = &mut self.map {
            map.keyspaces.retain(|known| !known.groups.contains(&group));
            map.groups.retain(|known| known.group != group);
            self.highest_group = self.highest_group.max(group);
        }
    }

    /// Returns whether the group was deleted. Group ids ascend and are never reused. So a group that the map lacks was
    /// deleted if its id is at most `highest_group`. A group with a higher id may be newer than the map.
    pub(crate) fn is_deleted(&self, group: GroupId) -> bool {
        let map = self.map();
        group <= self.highest_group && map.is_some_and(|map| map.group(group).is_none())
    }

    pub(crate) const fn map(&self) -> Option<&Map> {
        match &self.map {
            Some(cluster_map) => Some(&cluster_map.map),
            None => None,
        }
    }

    /// Returns the nodes of the map, or an empty slice before the first map.
    pub(crate) fn nodes(&self) -> &[MapNode] {
        self.map().map_or(&[], |map| &map.nodes)
    }

    /// Returns the map together with the slots of its keyspaces, which assign keys to groups.
    pub(crate) fn slot_map(&self) -> Option<SlotMap> {
        let ClusterMap { map, slots, .. } = self.map.clone()?;
        Some(SlotMap { map, slots })
    }

    /// Installs a map and applies its leader hints, unless it is older than the current map. Returns whether it is
    /// strictly newer, or is the first map.
    ///
    /// Map versions do not go back when a forced recovery shortens the log of group 0.
    pub(crate) fn install(&mut self, cluster_map: ClusterMap) -> bool {
        let map = &cluster_map.map;
        let known = self.map();
        // Compare the histories of forced recoveries first, and then the versions. Nodes that a forced recovery has
        // excluded may keep running, and may reach a higher version than the recovered group.
        let histories = self.history.as_ref().zip(cluster_map.history.as_ref());
        let by_history = histories.and_then(|(known, new)| known.partial_cmp(new));
        let order = known.map(|it| {
            by_history
                .unwrap_or(Ordering::Equal)
                .then(it.version.cmp(&map.version))
        });
        let (is_newer, is_older) = (
            order.is_none_or(Ordering::is_lt),
            order.is_some_and(Ordering::is_gt),
        );
        let is_older = is_older && !mutant::is(Mutant::OlderMapTaken);
        if is_older {
            return false;
        }
        if cluster_map.history.is_some() {
            self.history.clone_from(&cluster_map.history);
        }
        for group in &map.groups {
            self.highest_group = self.highest_group.max(group.group);
            self.forget_outdated_route(group);
            if let Some(hint) = group.leader {
                self.on_hint(group.group, Some(hint.node), hint.term, None);
            }
        }
        self.map = Some(cluster_map);
        is_newer
    }

    /// Forgets a group's leader if the new map shows that it is no longer a member. Forgets the whole route, including
    /// its term, if the group has gone through a forced recovery.
    fn forget_outdated_route(&mut self, new: &MapGroup) {
        let old = self.map.as_ref().and_then(|it| it.map.group(new.group));
        let (Some(old), Some(route)) = (old, self.routes.get_mut(&new.group)) else {
            return;
        };
        if old.incarnation != new.incarnation {
            *route = Route::default();
        }
        let has_left =
            |node: &mut NodeId| old.members.contains(node) && !new.members.contains(node);
        route.leader.take_if(has_left);
    }

    /// Applies a hint about a group's leader. If the hint came with a refusal, `asked` is the node that refused.
    pub(crate) fn on_hint(
        &mut self,
        group: GroupId,
        leader: Option<NodeId>,
        term: Term,
        asked: Option<NodeId>,
    ) {
        let route = self.routes.entry(group).or_default();
        if term > route.term || (term == route.term && leader.is_some()) {
            route.term = term;
            route.leader = leader;
        }
        if asked.is_some() && route.leader == asked {
            route.leader = None;
        }
        let map = self.map.as_ref().map(|cluster_map| &cluster_map.map);
        // After a refusal, also move on to the next member if the map lacks the hinted leader. Do not do that for a
        // hint from `install` (`asked` is `None`): the new map, which is not stored yet, may contain that leader.
        if route.leader.is_none() || (asked.is_some() && route.leader_in_map(map).is_none()) {
            route.advance_cursor(map, group, self.start_offset, asked);
        }
    }

    /// Records that a node has answered as the leader of `term`, unless a higher term is known.
    pub(crate) fn on_leader(&mut self, group: GroupId, node: NodeId, term: Term) {
        let route = self.routes.entry(group).or_default();
        if term >= route.term {
            route.term = term;
            route.leader = Some(node);
        }
    }

    /// Returns whether the caller should request a map to learn the leader of `term`. Returns `true` at most once per
    /// term, because the requested map may not name the leader either.
    pub(crate) fn claim_leader_lookup(&mut self, group: GroupId, term: Term) -> bool {
        let route = self.routes.entry(group).or_default();
        let is_known = term < route.term || (term == route.term && route.leader.is_some());
        let is_first_lookup = !is_known && term > route.looked_up_term;
        if is_first_lookup {
            route.looked_up_term = term;
        }
        is_first_lookup
    }

    /// Called when a node is unreachable. Each route that points to the node moves on to the next member. If the node
    /// was a leader and has failed, its group will soon elect another.
    pub(crate) fn on_unreachable(&mut self, node: NodeId) {
        let map = self.map.as_ref().map(|cluster_map| &cluster_map.map);
        for (group, route) in &mut self.routes {
            let asked = route
                .leader_in_map(map)
                .or_else(|| route.current_member(map, *group, self.start_offset));
            if asked == Some(node) {
                route.leader.take_if(|leader| *leader == node);
                route.advance_cursor(map, *group, self.start_offset, asked);
            }
        }
    }

    /// Returns the node to ask for a group: the known leader, or else the current member in the rotation. Returns
    /// `None` if the map has no such node.
    pub(crate) fn target(&mut self, group: GroupId) -> Option<NodeId> {
        let route = self.routes.entry(group).or_default();

        let map = &self.map.as_ref()?.map;
        let leader = route.leader_in_map(Some(map));
        leader.or_else(|| route.current_member(Some(map), group, self.start_offset))
    }

    /// Returns whether the group has a route, and that route points to this shard of this node.
    pub(crate) fn is_routed_to(&self, group: GroupId, node: NodeId, shard: ShardId) -> bool {
        let target = |route: &Route| {
            route
                .leader_in_map(self.map())
                .or_else(|| route.current_member(self.map(), group, self.start_offset))
        };
        self.routes.get(&group).and_then(target) == Some(node) && self.shard(node, group) == shard
    }

    /// Returns the members of a group, or an empty slice if there is no map or the map lacks the group.
    pub(crate) fn members(&self, group: GroupId) -> &[NodeId] {
        let known = self.map().and_then(|map| map.group(group));
        known.map_or(&[], |group| &group.members)
    }

    /// Returns the leader of a group, as far as this client knows.
    pub(crate) fn leader(&self, group: GroupId) -> Option<NodeId> {
        self.routes.get(&group).and_then(|route| route.leader)
    }

    /// Returns the shard that hosts a group on a node, or `ShardId::ANY` if the map lacks the node.
    pub(crate) fn shard(&self, node: NodeId, group: GroupId) -> ShardId {
        self.map()
            .and_then(|map| map.node(node))
            .map_or(ShardId::ANY, |map_node| map_node.shard_of(group))
    }

    /// Returns the address of a shard of a node. A shard without a port of its own has the address of the node.
    pub(crate) fn address(&self, node: NodeId, shard: ShardId) -> Option<String> {
        let map_node = self.map()?.node(node)?;
        let port = map_node.shard_ports.get(usize::from(shard.number()));
        Some(match (port, map_node.address.rsplit_once(':')) {
            (Some(port), Some((host, _))) => format!("{host}:{port}"),
            _ => map_node.address.clone(),
        })
    }
}

impl Route {
    /// Returns the known leader, unless the map lacks that node.
    fn leader_in_map(&self, map: Option<&Map>) -> Option<NodeId> {
        Some(map?.node(self.leader?)?.node)
    }

    /// Returns the member to ask while no leader is known.
    fn current_member(
        &self,
        map: Option<&Map>,
        group: GroupId,
        start_offset: usize,
    ) -> Option<NodeId> {
        let members = &map?.group(group)?.members;
        let position = start_offset
            .wrapping_add(self.cursor)
            .checked_rem(members.len())?;
        members.get(position).copied()
    }

    /// Moves on to the next member. Skips the node that was just asked, unless there is no other.
    fn advance_cursor(
        &mut self,
        map: Option<&Map>,
        group: GroupId,
        start_offset: usize,
        asked: Option<NodeId>,
    ) {
        self.cursor = self.cursor.wrapping_add(1);
        if asked.is_some() && self.current_member(map, group, start_offset) == asked {
            self.cursor = self.cursor.wrapping_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{ClusterId, Incarnation, Index};
    use margay_wire::admin::LeaderHint;

    const GROUP: GroupId = GroupId::new(5);

    fn node(number: u16) -> NodeId {
        NodeId::new(number)
    }

    fn map(leader: Option<LeaderHint>) -> Map {
        let map_node = |number: u16| MapNode {
            node: node(number),
            incarnation: Incarnation::new([1; 16]),
            address: format!("n{number}:7400"),
            shards: 2,
            shard_ports: if number == 1 {
                vec![7401, 7402]
            } else {
                vec![]
            },
        };
        Map {
            cluster: ClusterId::new([1; 16]),
            version: Index::new(1),
            nodes: (1..=3).map(map_node).collect(),
            keyspaces: vec![],
            groups: vec![MapGroup {
                group: GROUP,
                incarnation: 0,
                members: (1..=3).map(node).collect(),
                leader,
            }],
        }
    }

    #[test]
    fn a_group_that_a_later_map_lacks_was_deleted() {
        let mut router = Router::new(0);
        assert!(!router.is_deleted(GROUP));
        router.install(map(None).into());
        assert!(!router.is_deleted(GROUP));
        router.on_deleted(GROUP);
        assert!(router.is_deleted(GROUP));
        router.install(map(None).into());
        let later = Map {
            version: Index::new(2),
            groups: vec![],
            ..map(None)
        };
        router.install(later.into());
        assert!(router.is_deleted(GROUP));
        let next = GroupId::new(GROUP.number() + 1);
        assert!(!router.is_deleted(next), "it may be too new for the map");
    }

    #[test]
    fn a_hint_with_a_lower_term_is_ignored() {
        let mut router = Router::new(0);
        router.install(
            map(Some(LeaderHint {
                node: node(2),
                term: Term::new(5),
            }))
            .into(),
        );
        router.on_hint(GROUP, Some(node(3)), Term::new(4), Some(node(1)));
        assert_eq!(router.target(GROUP), Some(node(2)));
        router.on_hint(GROUP, Some(node(3)), Term::new(6), Some(node(2)));
        assert_eq!(router.target(GROUP), Some(node(3)));
    }

    /// A node that was offline may return an outdated map. That must not make the client forget newer groups.
    #[test]
    fn an_older_map_is_ignored() {
        let mut router = Router::new(0);
        router.install(map(None).into());
        let older = Map {
            version: Index::new(0),
            groups: vec![],
            ..map(None)
        };
        router.install(older.into());
        assert!(router.target(GROUP).is_some());
        let newer = Map {
            version: Index::new(2),
            groups: vec![],
            ..map(None)
        };
        router.install(newer.into());
        assert_eq!(router.target(GROUP), None);
    }

    #[test]
    fn without_a_leader_the_members_are_asked_in_order() {
        let mut router = Router::new(1);
        router.install(map(None).into());
        assert_eq!(router.target(GROUP), Some(node(2)));
        router.on_hint(GROUP, None, Term::new(1), Some(node(2)));
        assert_eq!(router.target(GROUP), Some(node(3)));
        router.on_unreachable(node(3));
        assert_eq!(router.target(GROUP), Some(node(1)));
    }

    #[test]
    fn a_node_that_denies_leading_is_not_asked_again_at_once() {
        let mut router = Router::new(0);
        router.install(
            map(Some(LeaderHint {
                node: node(2),
                term: Term::new(5),
            }))
            .into(),
        );
        router.on_hint(GROUP, None, Term::new(5), Some(node(2)));
        assert_ne!(router.target(GROUP), Some(node(2)));
    }

    #[test]
    fn a_shard_with_a_port_of_its_own_is_reached_there() {
        let mut router = Router::new(0);
        router.install(map(None).into());
        let shard = router.shard(node(1), GROUP);
        assert_eq!(shard, ShardId::new(1));
        assert_eq!(router.address(node(1), shard).as_deref(), Some("n1:7402"));
        assert_eq!(router.address(node(2), shard).as_deref(), Some("n2:7400"));
    }
}
