//! Checks whether the nodes have enough memory and disk space, for example before a subcommand creates, moves or
//! restores replicas.
//!
//! If a Raft group's state has N bytes, the check assumes that each replica needs N bytes of memory and N bytes on
//! disk. A replica often needs more, so passing the check does not guarantee that it fits.

use super::named_node::node_name;

use super::usage::{FreeCapacity, Usage};
use crate::terminal::rough_size;

use margay_engine::codes::{Code, Failure};
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{Map, Members, Move};
use std::collections::BTreeMap;

/// The number of additional bytes of state that each node would have to store.
#[derive(Debug, Default)]
pub(crate) struct CapacityNeeds(BTreeMap<NodeId, u64>);

impl CapacityNeeds {
    /// Returns the capacity that these replica moves need. A node that joins a group needs room for the group's state,
    /// unless it already has that state in memory. `usage` has the current sizes of the groups.
    pub(crate) fn of_moves(usage: &Usage, moves: &[Move]) -> Self {
        let nodes = |it: &Members| -> Vec<NodeId> {
            it.voters.iter().chain(&it.passive).copied().collect()
        };
        let mut needs = Self::default();
        for it in moves {
            let before = nodes(&it.before);
            for node in nodes(&it.after)
                .into_iter()
                .filter(|node| !before.contains(node) && !usage.has_state(*node, it.group))
            {
                needs.add(node, usage.group(it.group).map_or(0, |it| it.state_bytes));
            }
        }
        needs
    }

    /// Returns the additional capacity that the members of `groups` would need if the state of each group grew to
    /// `state_bytes`.
    pub(crate) fn of_growth(
        usage: &Usage,
        map: &Map,
        groups: &[GroupId],
        state_bytes: u64,
    ) -> Self {
        let mut needs = Self::default();
        for group in groups.iter().filter_map(|it| map.group(*it)) {
            let growth =
                state_bytes.saturating_sub(usage.group(group.group).map_or(0, |it| it.state_bytes));
            group
                .members
                .iter()
                .for_each(|node| needs.add(*node, growth));
        }
        needs
    }

    /// Adds the needs of a new group, assuming that its replicas go to the nodes with the most remaining capacity.
    pub(crate) fn add_group(
        &mut self,
        usage: &Usage,
        map: &Map,
        state_bytes: u64,
        replicas: usize,
    ) {
        let mut nodes: Vec<NodeId> = map.nodes.iter().map(|it| it.node).collect();
        let remaining_bytes = |node: &NodeId| {
            let FreeCapacity {
                memory_bytes,
                disk_bytes,
            } = usage.free_capacity(*node);
            memory_bytes
                .min(disk_bytes)
                .saturating_sub(self.0.get(node).copied().unwrap_or(0))
        };
        nodes.sort_by_key(|node| std::cmp::Reverse(remaining_bytes(node)));
        nodes
            .into_iter()
            .take(replicas)
            .for_each(|node| self.add(node, state_bytes));
    }

    fn add(&mut self, node: NodeId, bytes: u64) {
        let sum = self.0.entry(node).or_default();
        *sum = sum.saturating_add(bytes);
    }

    /// Returns a sentence for each node that lacks the memory or the disk space.
    pub(crate) fn shortages(&self, usage: &Usage, map: &Map) -> Vec<String> {
        let shortage = |(node, bytes): (&NodeId, &u64)| {
            let FreeCapacity {
                memory_bytes,
                disk_bytes,
            } = usage.free_capacity(*node);
            let (free_bytes, kind) = (memory_bytes, "memory").min((disk_bytes, "disk space"));
            (*bytes > free_bytes).then(|| {
                format!(
                    "{} would need {} more of {kind}, and has room for {}",
                    node_name(map, *node),
                    rough_size(*bytes),
                    rough_size(free_bytes)
                )
            })
        };
        self.0.iter().filter_map(shortage).collect()
    }

    /// Checks that the nodes have the capacity for their needs. A node that has not reported its usage passes.
    ///
    /// # Errors
    /// Returns `WouldNotFit`, naming the nodes that lack memory or disk space.
    pub(crate) fn require_capacity(&self, usage: &Usage, map: &Map) -> Result<(), Failure> {
        let shortages = self.shortages(usage, map);
        if shortages.is_empty() {
            return Ok(());
        }
        let failure = Failure::new(Code::WouldNotFit);
        let failure = shortages
            .iter()
            .fold(failure, |all, it| all.with("short", it));
        let remedy = "margay status   shows what uses the room; delete or move some, or add nodes";
        Err(failure.with("changed", "nothing").remedy(remedy))
    }
}
