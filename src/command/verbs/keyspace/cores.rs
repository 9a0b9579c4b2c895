//! Builds a note for the operator if a new keyspace cannot use all cores of the cluster.
//!
//! A keyspace consists of Raft groups, and each replica of a group runs on one *shard* (one core of a node). So a
//! keyspace with few groups leaves shards idle. The operator should learn this at once, because the number of groups
//! cannot be changed after the keyspace is created.

use margay_types::GroupId;
use margay_wire::admin::Map;
use std::collections::BTreeSet;

/// The recommended number of groups for each shard of the largest node. With this many groups, the leaders are spread
/// about evenly over the shards.
const GROUPS_PER_SHARD: usize = 8;

/// Returns a note if some shards have no replica of `groups`. Nodes with a single shard are not considered.
pub(super) fn idle_note(map: &Map, groups: &[GroupId]) -> Option<String> {
    let nodes = map.nodes.iter().filter(|node| node.shards > 1);
    let shard_count: usize = nodes.clone().map(|node| usize::from(node.shards)).sum();
    let mut used = BTreeSet::new();
    for group in groups {
        let members = &map.group(*group)?.members;
        let hosts = nodes.clone().filter(|node| members.contains(&node.node));
        used.extend(hosts.map(|node| (node.node, node.shard_of(*group))));
    }
    let recommended_groups = GROUPS_PER_SHARD * usize::from(nodes.map(|node| node.shards).max()?);
    let used = Some(used.len()).filter(|used| *used < shard_count)?;
    let advice = match groups.len() < recommended_groups {
        true => {
            format!("if it needs them all, create it with --groups {recommended_groups} --spread")
        }
        false => "`margay group move` puts a replica on another node".to_owned(),
    };
    Some(format!(
        "note: this keyspace can use {used} of {shard_count} shards; {advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_types::{ClusterId, Incarnation, Index, NodeId};
    use margay_wire::admin::{MapGroup, MapNode};

    fn note(shards: u16, count: u32) -> Option<String> {
        let (members, groups) = (
            [1, 2, 3].map(NodeId::new),
            Vec::from_iter((1..=count).map(GroupId::new)),
        );
        let node = |node| MapNode {
            node,
            incarnation: Incarnation::new([0; 16]),
            address: String::new(),
            shards,
            shard_ports: Vec::new(),
        };
        let group = |group: &GroupId| MapGroup {
            group: *group,
            incarnation: 0,
            members: members.to_vec(),
            leader: None,
        };
        let map = Map {
            cluster: ClusterId::new([0; 16]),
            version: Index::ZERO,
            nodes: members.map(node).to_vec(),
            keyspaces: Vec::new(),
            groups: groups.iter().map(group).collect(),
        };
        idle_note(&map, &groups)
    }

    #[test]
    fn a_note_is_given_only_if_a_shard_has_no_replica() {
        assert_eq!([note(1, 1), note(4, 4)], [None, None]);
        let told = note(32, 2).unwrap();
        assert!(
            told.contains("6 of 96 shards") && told.contains("--groups 256"),
            "{told}"
        );
    }
}
