//! Computes the *reserve*: the memory that a node keeps free for the timers of its state machines, and for the caches
//! of its logs.
//!
//! The reserve counts as used when the node decides whether its memory is full. So states stop growing while the
//! reserve is still free. It has two parts:
//!
//! * **Timers.** A command that needs too much memory is refused, but a timer cannot be refused. A timer may need much
//!   memory, for example when a lease with a million keys expires. So a machine can request a reserve.
//! * **Caches.** When memory is exhausted, the node shrinks the caches of its logs, which frees memory for the buffers
//!   of a checkpoint. If states then grew into that memory, there would be nothing to free the next time. So the memory
//!   that the caches gave up is added to the reserve.

use crate::limits::{MemoryMark, RESERVE_TICKS, SHRINK_TICKS};
use crate::shard::replica::{Group, Groups};
use crate::storage::{Disk, Log};
use margay_types::GroupId;
use std::collections::BTreeSet;

/// The cap on one shard's reserve. It is more than any computer has, but small enough that the sum over all shards
/// cannot overflow.
const SHARD_BYTES_MAX: u64 = 1 << 48;

#[derive(Debug, Default)]
pub(super) struct MemoryReserve {
    /// The groups whose machines request a reserve. These groups are polled every `RESERVE_TICKS`. All groups are
    /// scanned every `SHRINK_TICKS`, which is much longer.
    groups: BTreeSet<GroupId>,
    /// The memory that the log used before its cache was shrunk. `None` unless the cache is being kept small.
    unshrunk_log_bytes: Option<u64>,
    /// This shard's share of the reserve.
    shard_bytes: u64,
    node_bytes: u64,
}

impl MemoryReserve {
    /// Returns the total reserve of all shards of the node.
    pub(super) const fn bytes(&self) -> u64 {
        self.node_bytes
    }

    /// Adds the group to `groups` at once if its new machine requests a reserve. Otherwise a fast writer could fill the
    /// node's memory before the next scan of all groups.
    pub(super) fn on_new_machine(&mut self, group: &Group) {
        if requested_bytes(group).is_some() {
            self.groups.insert(group.id());
        }
    }

    /// Recomputes this shard's share of the reserve every `RESERVE_TICKS`. Once memory is exhausted, keeps the log's
    /// cache small until a check (every `SHRINK_TICKS`) finds that memory is no longer full.
    pub(super) fn on_tick(
        &mut self,
        tick: u64,
        groups: &Groups,
        mark: MemoryMark,
        log: &mut Log<impl Disk>,
    ) {
        if tick.is_multiple_of(SHRINK_TICKS) {
            self.unshrunk_log_bytes.take_if(|_| mark < MemoryMark::Full);
            self.groups = groups
                .values()
                .filter(|it| requested_bytes(it).is_some())
                .map(|it| it.id())
                .collect();
        }
        if tick.is_multiple_of(RESERVE_TICKS) {
            if mark == MemoryMark::Exhausted {
                self.unshrunk_log_bytes.get_or_insert(log.memory_bytes());
            }
            let cache_bytes = self.unshrunk_log_bytes.map_or(0, |before| {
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
            // Replace this shard's old share by the new share, and get the sum over all shards.
            self.node_bytes = log
                .disk()
                .reserve_memory(std::mem::replace(&mut self.shard_bytes, bytes), bytes);
        }
    }
}

/// Returns the reserve that the group's machine requests, if any.
fn requested_bytes(group: &Group) -> Option<u64> {
    group.machine.host.fullness()?.reserve_bytes
}
