//! Defines the watermarks of a node's memory use, and the timing of the node's reactions to them.
//!
//! The kernel may kill a node that exceeds its memory limit, so the node reacts in stages before that. Each watermark
//! (*mark*) is a percentage of the limit. A *state* is the data of one group's state machine. The reactions include
//! these:
//!
//! * To *repack* a state is to allocate it afresh, which removes fragmentation.
//! * To *unload* a state is to drop it from memory until there is enough memory to load it again.
//!
//! A tick is 10 ms.

/// Memory use from which a node repacks its states if its memory is fragmented.
/// Test: `replicas_with_the_same_holes_repack_one_at_a_time_and_the_leader_last`.
pub const MEMORY_REPACK_PERCENT: u64 = 75;
/// Repacking is worthwhile when fragmentation wastes this percentage of the memory limit.
pub const FRAGMENTATION_PERCENT: u64 = 10;
/// Repacking skips a state when the attempt to repack it has made no progress for this long. The timeout restarts while
/// the attempt waits for the disk, and whenever it is told to try again later.
/// Test: `the_only_holder_of_a_state_gets_advice`.
pub const REPACK_TIMEOUT_NS: u64 = 5_000_000_000;
/// Minimum pause between two repacking passes over the states. The pause grows with each pass, up to
/// `REPACK_PAUSE_NS_MAX`, and is reset when fragmentation has grown again.
pub const REPACK_PAUSE_NS_MIN: u64 = 30_000_000_000;
/// Maximum pause between two repacking passes. See [`REPACK_PAUSE_NS_MIN`].
pub const REPACK_PAUSE_NS_MAX: u64 = 86_400_000_000_000;
/// The rate at which a slowed group accepts commands that grow its state. Further such commands are refused with
/// `Overloaded`. A group is *slowed* when the checkpoint (snapshot) that it is writing has used up its allowance of
/// extra memory.
/// Test: `a_checkpoint_that_takes_much_memory_slows_only_its_own_group`.
pub const SLOWED_BYTES_PER_SECOND: u64 = 1 << 20;
/// Memory use from which `margay health` shows a warning.
/// Test: `the_marks_warn_refuse_and_let_deletions_through`.
pub const MEMORY_LOW_PERCENT: u64 = 80;
/// Memory use from which the node counts as full. A group refuses commands that grow its state with `NoSpace` if its
/// leader is full. It also refuses them if so many members are full that the others do not form a quorum.
/// Test: `the_marks_warn_refuse_and_let_deletions_through`.
pub const MEMORY_FULL_PERCENT: u64 = 90;
/// A node hands over its leaderships when its memory has been full for this long, provided that another node has free
/// space.
/// Test: `a_leader_stays_while_its_memory_wavers_at_the_mark`.
pub const FULL_MEMORY_HAND_OVER_NS: u64 = 2_000_000_000;
/// Memory use from which state machines are informed that memory is tight. They need to know, because even a command
/// that removes data may allocate memory before it frees any.
/// Test: `a_store_frees_its_history_before_it_deletes_more_while_memory_is_tight`.
pub const MEMORY_TIGHT_PERCENT: u64 = 92;
/// Memory use from which the node counts as exhausted: followers stop applying entries, and no state is loaded. Group 0
/// (the cluster's metadata) is exempt from both.
///
/// This mark is higher than `MEMORY_FULL_PERCENT`, so that followers can still apply the commands that their leader
/// accepted before it became full. The gap also leaves memory for applying deletions.
/// Test: `an_exhausted_follower_unloads_and_returns`.
pub const MEMORY_EXHAUSTED_PERCENT: u64 = 94;
/// Memory use from which leaders also stop applying entries, except in group 0. This mark is reached if the accepted
/// commands need more memory than could be predicted.
/// Test: `a_leader_that_is_about_to_be_killed_drops_its_state`.
pub const MEMORY_CRITICAL_PERCENT: u64 = 97;
/// The memory that a shard may need at any moment although its states do not grow: for the chunks of a checkpoint that
/// it encodes or decodes, and for the batches that wait for the disk.
/// Test: `a_load_leaves_memory_for_the_buffers_of_all_shards`.
pub const SHARD_BUFFER_BYTES: u64 = 8 << 20;
/// When memory is exhausted, a node first shrinks the cache of each log to `1 / SHRUNK_CACHE_DIVISOR` of its normal
/// size.
/// Test: `an_exhausted_node_gives_up_the_cache_of_its_log_and_does_not_grow_into_it`.
pub const SHRUNK_CACHE_DIVISOR: usize = 8;
/// Ticks between the unloading of two states while memory stays exhausted. Freed memory takes a moment to show in the
/// measurement.
pub const UNLOAD_TICKS: u64 = 150;
/// A *refill* replaces a follower's state with a checkpoint from the leader. If the old state has at least this size,
/// the follower unloads it first, even if plenty of memory is free. This threshold does not apply to group 0 (the
/// cluster's metadata).
pub const UNLOADED_FOR_REFILL_BYTES: u64 = 16 << 20;
/// Minimum time before an unloaded state is loaded again.
pub const RELOAD_PAUSE_NS: u64 = 5_000_000_000;
/// When a state did not fit into memory, loading is retried after this time even if no more memory is free. The failure
/// may have been caused by another, temporary use of memory. The time doubles with each attempt, up to
/// `RELOAD_BACKOFF_NS_MAX`.
pub const RELOAD_BACKOFF_NS_MIN: u64 = 10_000_000_000;
/// Maximum backoff before a state that did not fit is loaded again. See [`RELOAD_BACKOFF_NS_MIN`].
pub const RELOAD_BACKOFF_NS_MAX: u64 = 600_000_000_000;
/// Ticks between two checks for states that have shrunk. Such a state may get a new checkpoint, which takes less memory
/// to load than the old one.
pub const SHRINK_TICKS: u64 = 300;
/// State machines can ask the node to keep a reserve of memory free. The node updates the size of that reserve at this
/// interval, in ticks.
pub const RESERVE_TICKS: u64 = 5;
/// Ticks between two cleanups, in which a state machine frees data because disk space or memory is short.
pub const CLEANUP_TICKS: u64 = 200;
/// Ticks for which disk space or memory must have been short before the first cleanup. There is no delay when memory is
/// tight (`MEMORY_TIGHT_PERCENT`).
/// Test: `a_machine_cleans_up_when_its_nodes_stay_full`.
pub const CLEANUP_DELAY_TICKS: u64 = 300;
/// Ticks until the effect of a *heavy* command (a command that allocates much memory) shows in the measurement. During
/// this time, another heavy command is accepted only if both fit below `MEMORY_FULL_PERCENT`.
/// Test: `near_the_marks_a_heavy_command_is_measured_before_the_next_one`.
pub const GROWTH_UNMEASURED_TICKS: u64 = 15;
/// Ticks for which a node remembers the size of a heavy command. During this time, memory counts as tight if another
/// command of that size would take the use to `MEMORY_TIGHT_PERCENT`.
pub const GROWTH_REMEMBERED_TICKS: u64 = 1_000;
/// Estimated memory cost of a *pin*, which keeps one checkpoint available for a backup.
pub const PIN_BYTES: u64 = 64 << 10;

/// The memory use and the memory limit of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryUse {
    /// The bytes in use, excluding free memory that the allocator can reuse.
    pub used_bytes: u64,
    /// The memory that the process may use: the lowest of the limits that the system and the settings impose.
    pub limit_bytes: u64,
    /// An estimate of the bytes lost to fragmentation: unused gaps in pages that the allocator cannot return to the
    /// kernel.
    pub hole_bytes: u64,
    /// The memory that is kept free for buffers while states are loaded.
    buffer_bytes: u64,
}

/// The highest watermark that the memory use has reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemoryMark {
    /// The use is below `MEMORY_LOW_PERCENT`.
    #[default]
    Free,
    Low,
    Full,
    Exhausted,
}

impl MemoryUse {
    /// Creates a measurement with the given use and limit, and no fragmentation.
    #[must_use]
    pub const fn new(used_bytes: u64, limit_bytes: u64) -> Self {
        Self {
            used_bytes,
            limit_bytes,
            hole_bytes: 0,
            buffer_bytes: 0,
        }
    }

    /// Returns this measurement with `hole_bytes` as its estimate of fragmentation.
    #[must_use]
    pub const fn with_holes(self, hole_bytes: u64) -> Self {
        Self { hole_bytes, ..self }
    }

    /// Returns this measurement for a process with `shard_count` shards.
    #[must_use]
    pub const fn with_shards(self, shard_count: u64) -> Self {
        let buffer_bytes = shard_count * SHARD_BUFFER_BYTES;
        Self {
            buffer_bytes,
            ..self
        }
    }

    /// Returns how many more bytes the states that are being loaded may take.
    ///
    /// The shards go on working when the loads have stopped, so their buffers must still fit below
    /// `MEMORY_EXHAUSTED_PERCENT`. But a load may always go up to `MEMORY_FULL_PERCENT`. Commands can grow a state that
    /// far, and a state that cannot be loaded after a restart cannot be shrunk either.
    #[must_use]
    pub fn loadable_bytes(self) -> u64 {
        let free_bytes = self.bytes_below(MEMORY_EXHAUSTED_PERCENT);
        (free_bytes.saturating_sub(self.buffer_bytes)).max(self.bytes_below(MEMORY_FULL_PERCENT))
    }

    /// Returns how many more bytes can be used before the use reaches `percent` percent of the limit.
    #[must_use]
    pub const fn bytes_below(self, percent: u64) -> u64 {
        (self.limit_bytes / 100 * percent).saturating_sub(self.used_bytes)
    }

    pub(crate) const fn mark(self) -> MemoryMark {
        if self.bytes_below(MEMORY_LOW_PERCENT) > 0 {
            MemoryMark::Free
        } else if self.bytes_below(MEMORY_FULL_PERCENT) > 0 {
            MemoryMark::Low
        } else if self.bytes_below(MEMORY_EXHAUSTED_PERCENT) > 0 {
            MemoryMark::Full
        } else {
            MemoryMark::Exhausted
        }
    }
}

/// A command that would allocate more memory than this is accepted only if it fits below `MEMORY_FULL_PERCENT`, and is
/// otherwise refused with `NoSpace`. Without this check, a command could be committed that no replica has the memory to
/// apply.
/// Test: `a_command_that_cannot_fit_into_memory_is_refused`.
pub const GROWTH_UNCHECKED_BYTES_MAX: usize = 8 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_leaves_memory_for_the_buffers_of_all_shards() {
        let loadable_mib = |shard_count| {
            let usage = MemoryUse::new(500 << 20, 1_000 << 20);
            usage.with_shards(shard_count).loadable_bytes() >> 20
        };
        assert_eq!([1, 4, 64].map(loadable_mib), [432, 408, 400]);
    }
}
