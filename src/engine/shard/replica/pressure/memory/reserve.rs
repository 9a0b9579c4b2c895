//! The memory that a node keeps free for the timers of its machines, and for the caches of its logs.
//!
//! A command that needs too much memory is refused. A timer, such as the expiry of a lease with a million keys, cannot
//! be. So the node counts as full while there is just enough room for it.
//!
//! An exhausted node gives up those caches before any state. They are its margin for the buffers of a checkpoint, which
//! on a small node are more than the gap between two marks. So no state may grow into their place.

use crate::limits::{MemoryMark, RESERVE_TICKS, SHRINK_TICKS};
use crate::shard::replica::{Group, Groups};
use crate::storage::{Disk, Log};
use margay_types::GroupId;
use std::collections::BTreeSet;

/// More than any host has, and little enough for the sum of all shards.
const SHARD_BYTES_MAX: u64 = 1 << 48;

#[derive(Debug, Default)]
pub(super) struct MemoryReserve {
    /// The groups whose machines ask for one. Only they are looked at often.
    groups: BTreeSet<GroupId>,
    /// While the cache is kept small: the memory that the log had before.
    log_bytes: Option<u64>,
    shard_bytes: u64,
    node_bytes: u64,
}

impl MemoryReserve {
    /// What all shards of the node keep free.
    pub(super) const fn bytes(&self) -> u64 {
        self.node_bytes
    }

    /// A fast writer could fill the node before the next look at all groups.
    pub(super) fn on_new_machine(&mut self, group: &Group) {
        if requested_bytes(group).is_some() {
            self.groups.insert(group.id());
        }
    }

    pub(super) fn on_tick(
        &mut self,
        tick: u64,
        groups: &Groups,
        mark: MemoryMark,
        log: &mut Log<impl Disk>,
    ) {
        if tick.is_multiple_of(SHRINK_TICKS) {
            self.log_bytes.take_if(|_| mark < MemoryMark::Full);
            self.groups = groups
                .values()
                .filter(|it| requested_bytes(it).is_some())
                .map(|it| it.id())
                .collect();
        }
        if tick.is_multiple_of(RESERVE_TICKS) {
            if mark == MemoryMark::Exhausted {
                self.log_bytes.get_or_insert(log.memory_bytes());
            }
            let cache_bytes = self.log_bytes.map_or(0, |before| {
                log.shrink_cache();
                before.saturating_sub(log.memory_bytes())
            });
            let requested = self
                .groups
                .iter()
                .filter_map(|id| requested_bytes(groups.get(id)?));
            let bytes = requested
                .fold(cache_bytes, u64::saturating_add)
                .min(SHARD_BYTES_MAX);
            self.node_bytes = log
                .disk()
                .reserve_memory(std::mem::replace(&mut self.shard_bytes, bytes), bytes);
        }
    }
}

fn requested_bytes(group: &Group) -> Option<u64> {
    group.machine.host.fullness()?.reserve_bytes
}
