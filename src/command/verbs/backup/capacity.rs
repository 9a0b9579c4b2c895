//! Checks whether the nodes have enough disk space for all Raft groups to write a checkpoint (a snapshot of the state)
//! at the same time.
//!
//! Each member of a group writes a new checkpoint while it still has the previous one. If the groups are backed up one
//! by one, a node needs free space for its largest state. If they are backed up together, the node needs space for the
//! sum of their states. With less space, all the checkpoints may stall half written.
//!
//! Each shard (worker thread) of a node has its own log, and writes its checkpoints into that log.

use super::shards::{GroupsByNode, Reply};
use crate::terminal::rough_size;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::backup::{CheckpointRoom, HoldAnswer};
use std::collections::BTreeMap;

/// The estimated size of a checkpoint is increased by `size / MARGIN_DIVISOR`. The margin allows for record framing,
/// and for commands that arrive after the estimate.
const MARGIN_DIVISOR: u64 = 4;

/// Returns the reason why the nodes cannot take all checkpoints at once, or `None` if they can. `replies` has one reply
/// per shard, and shards that did not answer are ignored. `leaders` lists the groups that each node leads.
///
/// Besides disk space, each leader needs a *pin*, which retains its checkpoint until the backup has fetched it. Each
/// shard has a limited number of pins.
pub(super) fn shortage(replies: &[Reply], leaders: &GroupsByNode) -> Option<String> {
    let capacities: Vec<(&Reply, &CheckpointRoom)> = replies
        .iter()
        .filter_map(|reply| match &reply.answer {
            Ok(HoldAnswer::Room(capacity)) => Some((reply, capacity)),
            Ok(_) | Err(_) => None,
        })
        .collect();
    // Use the largest estimate among a group's members, because a member that has restarted does not know how much the
    // state has grown since its last checkpoint.
    let mut sizes: BTreeMap<GroupId, u64> = BTreeMap::new();
    for (reply, capacity) in &capacities {
        for (group, bytes) in reply.groups.iter().zip(&capacity.checkpoint_bytes) {
            let size = sizes.entry(*group).or_default();
            *size = bytes.saturating_add(bytes / MARGIN_DIVISOR).max(*size);
        }
    }
    // Maps each node to (bytes needed, bytes free). The bytes needed are the total growth of its shards' logs. The
    // shards may share a disk, so the bytes free are the maximum of their reports, not the sum.
    let mut disks: BTreeMap<NodeId, (u64, u64)> = BTreeMap::new();
    for (Reply { node, groups, .. }, capacity) in capacities {
        let led_groups = leaders.get(node).map_or(&[][..], Vec::as_slice);
        let pins = groups
            .iter()
            .filter(|it| led_groups.binary_search(it).is_ok())
            .count();
        if pins as u64 > capacity.pins_left {
            let left = capacity.pins_left;
            return Some(format!(
                "a shard of node {node} leads {pins} of the groups, and can pin {left}"
            ));
        }
        let bytes = groups
            .iter()
            .filter_map(|it| sizes.get(it))
            .fold(0, |sum, it| it.saturating_add(sum));
        let growth = bytes.saturating_sub(capacity.log_bytes);
        let disk = disks.entry(*node).or_default();
        *disk = (
            disk.0.saturating_add(growth),
            disk.1.max(capacity.disk_bytes),
        );
        if growth > capacity.disk_bytes {
            return Some(shortage_text(*node, growth, capacity.disk_bytes));
        }
    }
    let (node, (growth, free)) = disks
        .into_iter()
        .find(|(_, (growth, free))| growth > free)?;
    Some(shortage_text(node, growth, free))
}

fn shortage_text(node: NodeId, growth: u64, free: u64) -> String {
    let (growth, free) = (rough_size(growth), rough_size(free));
    format!("node {node} needs about {growth} more for all checkpoints at once, and has {free}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the reply of a shard that has one group, 100 free bytes in its log, and `node - 1` free pins.
    fn shard_reply(node: u16, group: u32, checkpoint_bytes: u64, disk_bytes: u64) -> Reply {
        let mut capacity = CheckpointRoom::default();
        (capacity.checkpoint_bytes, capacity.log_bytes) = (vec![checkpoint_bytes], 100);
        (capacity.disk_bytes, capacity.pins_left) = (disk_bytes, u64::from(node) - 1);
        Reply {
            node: NodeId::new(node),
            groups: vec![GroupId::new(group)],
            answer: Ok(HoldAnswer::Room(capacity)),
        }
    }

    #[test]
    fn the_shards_of_a_node_share_its_disk() {
        let fits = |replies: &[Reply]| shortage(replies, &GroupsByNode::new()).is_none();
        assert!(fits(&[
            shard_reply(1, 1, 400, 400),
            shard_reply(2, 2, 400, 400)
        ]));
        assert!(!fits(&[
            shard_reply(1, 1, 400, 400),
            shard_reply(1, 2, 400, 400)
        ]));
    }

    #[test]
    fn each_member_needs_space_for_the_largest_estimate_in_its_group() {
        let lacking = shortage(
            &[shard_reply(1, 1, 0, 50), shard_reply(2, 1, 400, 400)],
            &GroupsByNode::new(),
        );
        assert!(lacking.is_some_and(|it| it.starts_with("node 1 needs")));
    }

    #[test]
    fn only_a_leader_needs_a_pin() {
        let replies = [shard_reply(1, 1, 0, 0), shard_reply(2, 1, 0, 0)];
        let led_by = |node| GroupsByNode::from([(NodeId::new(node), vec![GroupId::new(1)])]);
        assert!(shortage(&replies, &led_by(1)).is_some_and(|it| it.contains("can pin 0")));
        assert_eq!(shortage(&replies, &led_by(2)), None);
    }
}
