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
/// The estimated memory that it takes to change one item of a frozen state, because the surrounding data must be copied
/// too.
const COPIED_BYTES_PER_ITEM: u64 = 4 << 10;
/// The most that one command is charged, however many items its machine reports. The next command has to wait for this
/// cost, and must not wait longer than clients usually do.
const COST_BYTES_MAX: u64 = 2 * SLOWED_BYTES_PER_SECOND;
/// The most that one command pays for exempt commands.
const REPAID_NS_MAX: u64 = 500_000_000;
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

/// Describes a command for the rate limit of a slowed group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StateChange {
    /// The estimated memory that applying the command takes while a checkpoint is written.
    bytes: u64,
    /// Whether the command must be admitted in any case, such as a batch of lease renewals.
    is_exempt: bool,
}

impl StateChange {
    /// Describes a command of `command_bytes` that changes so many separate `items` of the state.
    pub(crate) fn new(command_bytes: usize, items: usize, is_exempt: bool) -> Self {
        let copied_bytes = (items.max(1) as u64).saturating_mul(COPIED_BYTES_PER_ITEM);
        let bytes = copied_bytes.saturating_add(command_bytes as u64);
        Self {
            bytes: bytes.min(COST_BYTES_MAX),
            is_exempt,
        }
    }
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
    /// The cost of exempt commands that has not been added to `rate_clock_ns` yet.
    exempt_cost_ns: u64,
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
            exempt_cost_ns: 0,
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
    ///
    /// The other commands pay for the exempt ones, but with at most half of the rate. Otherwise steady renewals would
    /// block all other commands, although renewing the same lease again copies nothing more.
    pub(crate) fn try_admit(&mut self, change: StateChange, now_ns: u64) -> bool {
        let cost_ns = change.bytes * 1_000_000_000 / SLOWED_BYTES_PER_SECOND;
        if change.is_exempt {
            self.exempt_cost_ns = self.exempt_cost_ns.saturating_add(cost_ns);
            return true;
        }
        let is_admitted = self.rate_clock_ns <= now_ns + BURST_NS;
        if is_admitted {
            let repaid_ns = self.exempt_cost_ns.min(cost_ns).min(REPAID_NS_MAX);
            self.exempt_cost_ns -= repaid_ns;
            self.rate_clock_ns = self.rate_clock_ns.max(now_ns) + cost_ns + repaid_ns;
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

    /// Offers `change` in each millisecond, and a batch of 512 renewals at the given interval. Returns how many changes
    /// are admitted in a second.
    fn admitted_per_second(bytes: usize, items: usize, renewals_every_ms: Option<u64>) -> usize {
        let mut allowance = MemoryAllowance::new(MemoryUse::new(0, 0));
        let admitted = (0..100_000).filter(|ms: &u64| {
            let now_ns = ms * 1_000_000;
            if renewals_every_ms.is_some_and(|it| ms.is_multiple_of(it)) {
                assert!(allowance.try_admit(StateChange::new(0, 512, true), now_ns));
            }
            allowance.try_admit(StateChange::new(bytes, items, false), now_ns)
        });
        admitted.count() / 100
    }

    #[test]
    fn a_slowed_group_still_accepts_some_commands() {
        assert_eq!(admitted_per_second(12 << 10, 1, None), 64);
    }

    #[test]
    fn each_item_of_a_command_counts() {
        assert_eq!(admitted_per_second(0, 64, None), 4);
    }

    #[test]
    fn renewals_always_pass_and_take_up_to_half_of_the_rate() {
        let rates = [10_000, 10].map(|it| admitted_per_second(12 << 10, 1, Some(it)));
        assert_eq!(rates, [51, 32]);
    }
}
