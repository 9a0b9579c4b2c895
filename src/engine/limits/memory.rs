//! The marks of memory, in percent of a node's limit, and what a node does about them.

/// From here on a node repacks its states if its memory has many holes.
/// Test: `replicas_with_the_same_holes_repack_one_at_a_time_and_the_leader_last`.
pub const MEMORY_REPACK_PERCENT: u64 = 75;
/// So much of the limit is worth that.
pub const FRAGMENTATION_PERCENT: u64 = 10;
/// A state is left out if nothing has gone on for it for this long. Test: `the_only_holder_of_a_state_gets_advice`.
pub const REPACK_TIMEOUT_NS: u64 = 5_000_000_000;
/// The pause between two passes through the states. It grows up to the second value while they free nothing.
pub const REPACK_PAUSE_NS_MIN: u64 = 30_000_000_000;
/// See [`REPACK_PAUSE_NS_MIN`].
pub const REPACK_PAUSE_NS_MAX: u64 = 86_400_000_000_000;
/// A group whose checkpoint has taken all the memory that it may takes commands that grow the state at this pace. More
/// are refused: `Overloaded`. Test: `a_checkpoint_that_takes_much_memory_slows_only_its_own_group`.
pub const SLOWED_BYTES_PER_SECOND: u64 = 1 << 20;
/// From here on `health` has a reason. Test: `the_marks_warn_refuse_and_let_deletions_through`.
pub const MEMORY_LOW_PERCENT: u64 = 80;
/// From here on the node counts as full, and commands that grow the state are refused with `NoSpace`.
/// Test: `the_marks_warn_refuse_and_let_deletions_through`.
pub const MEMORY_FULL_PERCENT: u64 = 90;
/// A node hands its leaderships over when its memory has been full for this long.
/// Test: `a_leader_stays_while_its_memory_wavers_at_the_mark`.
pub const FULL_MEMORY_HAND_OVER_NS: u64 = 2_000_000_000;
/// From here on machines are told that memory is tight: deletions and takes may need some before they free any.
/// Test: `a_store_frees_its_history_before_it_deletes_more_while_memory_is_tight`.
pub const MEMORY_TIGHT_PERCENT: u64 = 92;
/// From here on followers apply nothing, and no state is read in. The gap lets all replicas apply what a leader has
/// admitted below the last mark, and the deletions behind it. Test: `an_exhausted_follower_unloads_and_returns`.
pub const MEMORY_EXHAUSTED_PERCENT: u64 = 94;
/// From here on leaders apply nothing either. What they have admitted was more than anybody could know.
/// Test: `a_leader_that_is_about_to_be_killed_drops_its_state`.
pub const MEMORY_CRITICAL_PERCENT: u64 = 97;
/// An exhausted node first shrinks the cache of each log to this share.
/// Test: `an_exhausted_node_gives_up_the_cache_of_its_log_and_does_not_grow_into_it`.
pub const SHRUNK_CACHE_SHARE: usize = 8;
/// While memory stays exhausted, a node unloads one state in so many ticks. What it frees takes a moment to show.
pub const UNLOAD_TICKS: u64 = 150;
/// A state of this size is dropped before that of the leader takes its place, however much room there is.
pub const UNLOADED_FOR_REFILL_BYTES: u64 = 16 << 20;
/// An unloaded state is not read in again for this long.
pub const RELOAD_PAUSE_NS: u64 = 5_000_000_000;
/// After this long, a state that did not fit is tried again although there is no more room: something else may have
/// taken the memory just then. The time doubles with each attempt, up to the second value.
pub const RELOAD_BACKOFF_NS_MIN: u64 = 10_000_000_000;
/// See [`RELOAD_BACKOFF_NS_MIN`].
pub const RELOAD_BACKOFF_NS_MAX: u64 = 600_000_000_000;
/// The ticks between two looks at which states have shrunk.
pub const SHRINK_TICKS: u64 = 300;
/// The ticks between two looks at the memory that machines want kept free.
pub const RESERVE_TICKS: u64 = 5;
/// The ticks between two cleanups of a machine that lacks disk space or memory.
pub const CLEANUP_TICKS: u64 = 200;
/// The first one comes when room has been lacking for so many ticks, or when memory is tight.
/// Test: `a_machine_cleans_up_when_its_nodes_stay_full`.
pub const CLEANUP_DELAY_TICKS: u64 = 300;
/// Near the marks, a heavy command waits for so many ticks after the last one, until that can be measured.
/// Test: `near_the_marks_a_heavy_command_is_measured_before_the_next_one`.
pub const GROWTH_UNMEASURED_TICKS: u64 = 15;
/// For so many ticks after that, memory is tight if it has no room for another such command.
pub const GROWTH_REMEMBERED_TICKS: u64 = 1_000;
/// What a pin of a backup is taken to need.
pub const PIN_BYTES: u64 = 64 << 10;

/// The memory of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryUse {
    /// What is in use, without what the allocator can hand out again.
    pub used_bytes: u64,
    /// Beyond this, the kernel would end the process.
    pub limit_bytes: u64,
    /// About what lies unused between values, in pages that the allocator cannot give back.
    pub hole_bytes: u64,
}

/// The highest mark that is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MemoryMark {
    #[default]
    Free,
    Low,
    Full,
    Exhausted,
}

impl MemoryUse {
    /// So much of this limit.
    #[must_use]
    pub const fn new(used_bytes: u64, limit_bytes: u64) -> Self {
        Self {
            used_bytes,
            limit_bytes,
            hole_bytes: 0,
        }
    }

    /// The same, with so many bytes of holes.
    #[must_use]
    pub const fn with_holes(self, hole_bytes: u64) -> Self {
        Self { hole_bytes, ..self }
    }

    /// How much more can be used below the mark at this percentage.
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

/// A command that would take more memory than this is admitted only if it fits below the full mark. Once committed, it
/// could not be applied. Otherwise it is refused: `NoSpace`.
/// Test: `a_command_that_cannot_fit_into_memory_is_refused`.
pub const GROWTH_UNCHECKED_BYTES_MAX: usize = 8 << 20;
