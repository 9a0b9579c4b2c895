//! Finds the groups and shards that a load leaves idle.
//!
//! Each client stays in one Raft group, and each group lives on one shard of a node. With fewer clients than groups, or
//! fewer groups than shards, a run measures only a part of the cluster. Its result would be mistaken for the capacity
//! of the whole.

use margay_types::GroupId;
use margay_wire::admin::Map;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The numbers of groups and shards that get load. Shards are counted over all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Coverage {
    groups: usize,
    loaded_groups: usize,
    shards: usize,
    /// The shards that have a replica of a loaded group.
    loaded_shards: usize,
    /// Whether some node has several shards.
    is_sharded: bool,
}

impl Coverage {
    /// Describes a load whose `clients` are assigned to `groups` in turn.
    pub(crate) fn new(map: &Map, groups: &[GroupId], clients: u32) -> Self {
        let loaded = &groups[..groups.len().min(clients as usize)];
        let mut loaded_shards = BTreeSet::new();
        for group in loaded.iter().filter_map(|it| map.group(*it)) {
            let members = map
                .nodes
                .iter()
                .filter(|it| group.members.contains(&it.node));
            loaded_shards.extend(members.map(|it| (it.node, it.shard_of(group.group))));
        }
        Self {
            groups: groups.len(),
            loaded_groups: loaded.len(),
            shards: map
                .nodes
                .iter()
                .map(|it| usize::from(it.shards.max(1)))
                .sum(),
            loaded_shards: loaded_shards.len(),
            is_sharded: map.nodes.iter().any(|it| it.shards > 1),
        }
    }

    /// Returns a sentence for each way in which the load leaves a part of the cluster idle. `can_have_groups` is false
    /// for a state machine that always has one group.
    pub(crate) fn notes(&self, can_have_groups: bool) -> Vec<String> {
        let Self {
            groups,
            loaded_groups,
            shards,
            loaded_shards,
            is_sharded,
        } = *self;
        let mut notes = Vec::new();
        if loaded_groups < groups {
            let idle = groups - loaded_groups;
            notes.push(format!(
                "{idle} of {groups} groups get no load: give --clients auto, or at least {groups}"
            ));
        }
        let remedy = match can_have_groups {
            true => "give --groups auto --clients auto",
            false => "this machine has one group",
        };
        if loaded_shards < shards {
            let idle = shards - loaded_shards;
            notes.push(format!(
                "{idle} of the cluster's {shards} shards get no load: {remedy}"
            ));
        } else if loaded_groups < shards && is_sharded {
            notes.push(format!("with {loaded_groups} loaded groups, some of the {shards} shards lead none: {remedy}"));
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{ClusterId, Incarnation, Index, NodeId};
    use margay_wire::admin::{MapGroup, MapNode};

    /// Returns the notes for a load on three nodes, each of which has a replica of each group.
    fn notes(shards: u16, groups: u32, clients: u32) -> String {
        let members = [1, 2, 3].map(NodeId::new);
        let groups = Vec::from_iter((1..=groups).map(GroupId::new));
        let node = |node| MapNode {
            node,
            incarnation: Incarnation::new([1; 16]),
            address: String::new(),
            shards,
            shard_ports: Vec::new(),
        };
        let group = |group: &GroupId| MapGroup {
            group: *group,
            incarnation: 0,
            members: members.into(),
            leader: None,
        };
        let map = Map {
            cluster: ClusterId::new([1; 16]),
            version: Index::ZERO,
            nodes: members.map(node).into(),
            keyspaces: Vec::new(),
            groups: groups.iter().map(group).collect(),
        };
        Coverage::new(&map, &groups, clients).notes(true).join("\n")
    }

    #[test]
    fn idle_groups_and_shards_are_counted() {
        assert!(notes(1, 200, 64).starts_with("136 of 200 groups get no load"));
        assert!(notes(56, 4, 64).starts_with("156 of the cluster's 168 shards get no load"));
        assert!(notes(56, 64, 64).contains("lead none"));
        assert_eq!(notes(56, 168, 168), "");
        assert_eq!(notes(1, 1, 1), "");
    }
}
