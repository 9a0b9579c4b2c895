//! Limits the extra memory that a checkpoint (a snapshot of a group's state) takes while it is written.
//!
//! The group keeps applying commands while its frozen state is written, so each part of the state that changes is in
//! memory twice. A checkpoint is therefore granted an *allowance* of memory when it begins. After a quarter of the
//! allowance is used, the checkpoint is written faster. After all of it is used, the group is slowed down, unless its
//! state is small.

use crate::limits::{MEMORY_FULL_PERCENT, MEMORY_LOW_PERCENT, MemoryUse, SLOWED_BYTES_PER_SECOND};

/// An allowance is normally at least the memory limit divided by this number. This minimum may take the usage past
/// `MEMORY_LOW_PERCENT`, where `margay health` warns. The minimum shrinks if the usage would come close to
/// `MEMORY_FULL_PERCENT`.
const MINIMUM_DIVISOR: u64 = 25;
/// The estimated memory that a command takes in addition to its payload. To change a frozen state, the command must
/// copy the surrounding data too.
const COPIED_BYTES_PER_COMMAND: u64 = 4 << 10;
/// A slowed group may accept this much time's worth of commands in one burst.
const BURST_NS: u64 = 100_000_000;

/// The measures that keep a checkpoint within its allowance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CheckpointPace {
    Usual,
    /// The checkpoint is written as fast as it can be.
    Hurried,
    /// The checkpoint is hurried, and its group is slowed down: a leader limits the rate of commands that grow the
    /// state, and a follower applies no entries.
    Slowed,
}

/// The memory that one checkpoint was granted when it began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryAllowance {
    /// The node's memory use when the checkpoint began.
    used_at_start_bytes: u64,
    /// The size of the allowance.
    bytes: u64,
    /// The virtual clock of a slowed group's rate limit. Each accepted command advances it by the time that the command
    /// takes at `SLOWED_BYTES_PER_SECOND`. Commands are refused while it is more than `BURST_NS` ahead of real time.
    rate_clock_ns: u64,
}

impl MemoryAllowance {
    /// Grants three quarters of the memory that is free below `MEMORY_LOW_PERCENT`. The last quarter is left for other
    /// groups, and for commands in flight. `MINIMUM_DIVISOR` sets a lower bound for the grant.
    pub(crate) fn new(usage: MemoryUse) -> Self {
        let share_below = |percent: u64| usage.bytes_below(percent) / 4 * 3;
        let minimum_bytes =
            share_below(MEMORY_FULL_PERCENT).min(usage.limit_bytes / MINIMUM_DIVISOR);
        Self {
            used_at_start_bytes: usage.used_bytes,
            bytes: share_below(MEMORY_LOW_PERCENT).max(minimum_bytes),
            rate_clock_ns: 0,
        }
    }

    /// Returns the measures that are needed now that the node uses `used_bytes`.
    ///
    /// All growth of the node's memory use since the checkpoint began counts against the allowance. However, a group is
    /// not slowed if its state is at most an eighth of the allowance. A copy of so small a state cannot explain the
    /// growth, so other groups must have caused it.
    pub(crate) const fn pace(&self, used_bytes: u64, state_bytes: u64) -> CheckpointPace {
        match used_bytes.saturating_sub(self.used_at_start_bytes) {
            growth if growth > self.bytes && state_bytes > self.bytes / 8 => CheckpointPace::Slowed,
            growth if growth > self.bytes / 4 => CheckpointPace::Hurried,
            _ => CheckpointPace::Usual,
        }
    }

    /// Returns whether the rate limit of a slowed group allows this command, and counts the command if so.
    pub(crate) fn try_admit(&mut self, payload_bytes: u64, now_ns: u64) -> bool {
        let is_admitted = self.rate_clock_ns <= now_ns + BURST_NS;
        if is_admitted {
            let cost_ns = (payload_bytes + COPIED_BYTES_PER_COMMAND) * 1_000_000_000
                / SLOWED_BYTES_PER_SECOND;
            self.rate_clock_ns = self.rate_clock_ns.max(now_ns) + cost_ns;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_slowed_before_its_checkpoint_fills_the_node() {
        for (before, hurried, slowed) in [
            (200, 313, 651),
            (750, 761, 791),
            (790, 801, 831),
            (880, 884, 896),
        ] {
            let allowance = MemoryAllowance::new(MemoryUse::new(before, 1_000));
            let first = |pace| (0..1_000).find(|used| allowance.pace(*used, 150) == pace);
            assert_eq!(
                [CheckpointPace::Hurried, CheckpointPace::Slowed].map(first),
                [Some(hurried), Some(slowed)]
            );
            assert_eq!(allowance.pace(999, 1), CheckpointPace::Hurried);
        }
    }

    #[test]
    fn a_slowed_group_still_accepts_some_commands() {
        let mut allowance = MemoryAllowance::new(MemoryUse::new(0, 0));
        let growth = (0..10_000).filter(|ms| allowance.try_admit(12 << 10, ms * 1_000_000));
        assert_eq!(growth.count() / 10, 64);
    }
}
