//! How much memory a checkpoint may take. While it is written, all that changes in its state is there twice.

use crate::limits::{MEMORY_FULL_PERCENT, MEMORY_LOW_PERCENT, MemoryUse, SLOWED_BYTES_PER_SECOND};

/// A checkpoint may take this share of the limit even if that makes `health` warn.
const LEAST_SHARE: u64 = 25;
/// A command copies the parts of the state around what it changes.
const COPIED_BYTES_PER_COMMAND: u64 = 4 << 10;
/// A slowed group may take the commands of this time at once.
const BURST_NS: u64 = 100_000_000;

/// What a checkpoint asks of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CheckpointPace {
    Usual,
    /// The checkpoint is written as fast as it can be.
    Hurried,
    /// Besides, a leader takes few commands that grow the state, and a follower applies nothing.
    Slowed,
}

/// The memory that one checkpoint was granted when it began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryAllowance {
    before_bytes: u64,
    bytes: u64,
    /// When the commands that the slowed group has taken are paid for.
    paid_ns: u64,
}

impl MemoryAllowance {
    /// Three quarters of the room below the next mark. The rest is for other groups, and for what is under way.
    pub(crate) fn new(usage: MemoryUse) -> Self {
        let below = |percent: u64| usage.bytes_below(percent) / 4 * 3;
        let least_bytes = below(MEMORY_FULL_PERCENT).min(usage.limit_bytes / LEAST_SHARE);
        Self {
            before_bytes: usage.used_bytes,
            bytes: below(MEMORY_LOW_PERCENT).max(least_bytes),
            paid_ns: 0,
        }
    }

    /// A state cannot be copied more than once, so a small one is not slowed for what others have taken.
    pub(crate) const fn pace(&self, used_bytes: u64, state_bytes: u64) -> CheckpointPace {
        match used_bytes.saturating_sub(self.before_bytes) {
            taken if taken > self.bytes && state_bytes > self.bytes / 8 => CheckpointPace::Slowed,
            taken if taken > self.bytes / 4 => CheckpointPace::Hurried,
            _ => CheckpointPace::Usual,
        }
    }

    /// Returns whether the slowed group may take this command.
    pub(crate) fn take(&mut self, payload_bytes: u64, now_ns: u64) -> bool {
        let is_taken = self.paid_ns <= now_ns + BURST_NS;
        if is_taken {
            let cost_ns = (payload_bytes + COPIED_BYTES_PER_COMMAND) * 1_000_000_000
                / SLOWED_BYTES_PER_SECOND;
            self.paid_ns = self.paid_ns.max(now_ns) + cost_ns;
        }
        is_taken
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
    fn a_slowed_group_goes_on() {
        let mut allowance = MemoryAllowance::new(MemoryUse::new(0, 0));
        let taken = (0..10_000).filter(|ms| allowance.take(12 << 10, ms * 1_000_000));
        assert_eq!(taken.count() / 10, 64);
    }
}
