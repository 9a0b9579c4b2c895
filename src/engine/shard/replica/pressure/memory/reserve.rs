//! The memory that a node keeps free for the timers of its machines.
//!
//! A command that needs too much memory is refused. A timer, such as the expiry of a lease with a million keys, cannot
//! be. So the node counts as full while there is just enough room for it.

use crate::limits::{RESERVE_TICKS, SHRINK_TICKS};
use crate::shard::replica::{Group, Groups};
use crate::storage::Disk;
use margay_types::GroupId;

/// More than any host has, and little enough for the sum of all shards.
const SHARD_BYTES_MAX: u64 = 1 << 48;

#[derive(Debug, Default)]
pub(super) struct Reserve {
    /// The groups whose machines ask for one. Only they are looked at often.
    groups: Vec<GroupId>,
    shard_bytes: u64,
    node_bytes: u64,
}

impl Reserve {
    /// What all shards of the node keep free.
    pub(super) const fn bytes(&self) -> u64 {
        self.node_bytes
    }

    pub(super) fn on_tick(&mut self, tick: u64, groups: &Groups, disk: &impl Disk) {
        if tick.is_multiple_of(SHRINK_TICKS) {
            self.groups = groups
                .values()
                .filter(|it| asked_bytes(it).is_some())
                .map(|it| it.id())
                .collect();
        }
        if tick.is_multiple_of(RESERVE_TICKS) {
            let asked = self
                .groups
                .iter()
                .filter_map(|id| asked_bytes(groups.get(id)?));
            let bytes = asked.fold(0, u64::saturating_add).min(SHARD_BYTES_MAX);
            self.node_bytes =
                disk.reserve_memory(std::mem::replace(&mut self.shard_bytes, bytes), bytes);
        }
    }
}

fn asked_bytes(group: &Group) -> Option<u64> {
    group.machine.host.fullness()?.reserve_bytes
}
