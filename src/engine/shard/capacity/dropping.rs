//! Chooses the shard that drops the state of a group from memory when the node's memory stays exhausted.
//!
//! All shards (one for each core) share the memory of the process, but each knows only its own groups. So they report
//! the sizes of their largest states to each other, and each runs the same calculation. The shard with the largest
//! droppable state is chosen, unless that state is too small to help. A dropped state remains on disk.

use crate::limits::{MEMORY_CRITICAL_PERCENT, MemoryUse};
use margay_types::ShardId;
use std::collections::BTreeMap;

/// Dropping a state does not help if it is smaller than the node's largest state divided by this number.
const NEGLIGIBLE_DIVISOR: u64 = 100;
/// A state that is smaller than the memory limit divided by this number is *tiny*, and is never chosen to be dropped.
const TINY_DIVISOR: u64 = 10_000;

pub(crate) const fn is_tiny(state_bytes: u64, limit_bytes: u64) -> bool {
    state_bytes < limit_bytes / TINY_DIVISOR
}

/// The sizes of the largest states of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LargestStates {
    /// The size of the largest state. A state that is only on disk counts too, because an attempt to load it briefly
    /// takes that much memory.
    bytes: u64,
    /// The size of the largest state that the shard is able to drop.
    droppable_bytes: u64,
    /// Whether the shard is writing a checkpoint (snapshot). Writing takes extra memory, which will soon be freed.
    is_checkpointing: bool,
}

impl LargestStates {
    pub(crate) const fn new(bytes: u64, droppable_bytes: u64, is_checkpointing: bool) -> Self {
        Self {
            bytes,
            droppable_bytes,
            is_checkpointing,
        }
    }
}

/// The latest report of each shard of the node.
#[derive(Debug, Default)]
pub(crate) struct ShardReports(BTreeMap<ShardId, LargestStates>);

impl ShardReports {
    /// Records the report of a shard. Returns whether it differs from that shard's previous report.
    pub(crate) fn set(&mut self, shard: ShardId, largest: LargestStates) -> bool {
        self.0.insert(shard, largest).unwrap_or_default() != largest
    }

    /// Returns the shard that must drop its largest droppable state. Returns `None` in two cases:
    ///
    /// * That state is too small to help.
    /// * A shard is writing a checkpoint, and the usage is low enough to wait for it (below `MEMORY_CRITICAL_PERCENT`).
    pub(crate) fn choose(&self, usage: MemoryUse) -> Option<ShardId> {
        if usage.bytes_below(MEMORY_CRITICAL_PERCENT) > 0
            && self.0.values().any(|it| it.is_checkpointing)
        {
            return None;
        }
        let limit_bytes = usage.limit_bytes;
        let largest_bytes = self.0.values().map(|it| it.bytes).max()?.min(limit_bytes);
        let (bytes, shard) = self
            .0
            .iter()
            .map(|(shard, it)| (it.droppable_bytes, *shard))
            .max()?;
        (bytes >= largest_bytes / NEGLIGIBLE_DIVISOR && !is_tiny(bytes, limit_bytes))
            .then_some(shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_state_of_a_node_is_dropped_and_only_if_that_helps() {
        for (shards, chosen) in [
            ([(500_000, 500_000), (90_000, 90_000)], Some(0)),
            ([(500_000, 0), (90_000, 90_000)], Some(1)),
            ([(500_000, 0), (4_000, 4_000)], None),
            ([(90_000_000, 0), (90_000, 90_000)], Some(1)),
            ([(99, 99), (0, 0)], None),
        ] {
            let mut candidates = ShardReports::default();
            for (shard, (bytes, droppable)) in (0..).zip(shards) {
                candidates.set(
                    ShardId::new(shard),
                    LargestStates::new(bytes, droppable, false),
                );
            }
            let [exhausted, critical] = [950_000, 980_000].map(|it| MemoryUse::new(it, 1_000_000));
            assert_eq!(candidates.choose(exhausted), chosen.map(ShardId::new));
            candidates.set(ShardId::new(2), LargestStates::new(0, 0, true));
            assert_eq!(candidates.choose(exhausted), None);
            assert_eq!(candidates.choose(critical), chosen.map(ShardId::new));
        }
    }
}
