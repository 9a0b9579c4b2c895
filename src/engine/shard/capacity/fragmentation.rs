//! Decides when a node defragments its memory.
//!
//! Deleting scattered values leaves *holes*: unused space in pages that the allocator cannot give back. Only values of
//! the same size can fill them.
//!
//! A node frees the holes by *repacking*, which rebuilds the state of a group from a new checkpoint (snapshot). A
//! *pass* repacks the states of a shard one after another.
//!
//! A pass is expensive. So it begins only when memory is short and the holes are large and steady, and the pause
//! between passes grows.

use crate::limits::{
    FRAGMENTATION_PERCENT, MEMORY_REPACK_PERCENT, MemoryUse, REPACK_PAUSE_NS_MAX,
    REPACK_PAUSE_NS_MIN,
};

/// How long the total size of the holes must be steady before a pass begins. The wait lets a large deletion finish, and
/// lets the allocator give back the pages that became empty.
const STEADY_NS: u64 = 1_500_000_000;
/// The total size of the holes counts as steady while it varies by at most the memory limit divided by this number.
const STEADY_DIVISOR: u64 = 25;
/// The longest pause after a pass that had to skip some states.
const RETRY_PAUSE_NS_MAX: u64 = 300_000_000_000;

/// Returns the total size of the holes from which repacking is worthwhile.
const fn threshold_bytes(usage: MemoryUse) -> u64 {
    usage.limit_bytes / 100 * FRAGMENTATION_PERCENT
}

/// Returns whether the node is short of memory, and has enough holes to make repacking worthwhile.
pub(crate) const fn is_worth_repacking(usage: MemoryUse) -> bool {
    usage.bytes_below(MEMORY_REPACK_PERCENT) == 0 && usage.hole_bytes >= threshold_bytes(usage)
}

/// Returns whether so few holes are left that the rest of a pass is not worth the checkpoints that it would write.
pub(crate) const fn has_few_holes(usage: MemoryUse) -> bool {
    usage.hole_bytes < threshold_bytes(usage) / 2
}

/// A shard's record of the holes in the node's memory, from which it decides when to begin a pass.
#[derive(Debug, Default)]
pub(crate) struct Fragmentation {
    /// The time since which the total size of the holes has been steady, and the size at that time.
    steady: Option<(u64, u64)>,
    /// The smallest total size of the holes since the last pass. Some holes survive repacking, because they come from
    /// the allocator's rounding, or from memory other than states.
    floor_bytes: u64,
    /// The minimum time from the end of the last pass to the next pass.
    pause_ns: u64,
    /// The time at which the last pass ended.
    ended_ns: u64,
}

impl Fragmentation {
    /// Records a measurement of the memory. Returns whether a pass should begin.
    pub(crate) fn on_sample(&mut self, usage: MemoryUse, now_ns: u64) -> bool {
        let bytes = usage.hole_bytes;
        self.floor_bytes = self.floor_bytes.min(bytes);
        let is_steady =
            |it: &(u64, u64)| it.1.abs_diff(bytes) <= usage.limit_bytes / STEADY_DIVISOR;
        let steady = self.steady.filter(is_steady).unwrap_or((now_ns, bytes));
        self.steady = is_worth_repacking(usage).then_some(steady);
        if self.has_grown(usage) {
            self.pause_ns = self.pause_ns.min(REPACK_PAUSE_NS_MIN);
        }
        is_worth_repacking(usage)
            && now_ns - steady.0 >= STEADY_NS
            && now_ns - self.ended_ns >= self.pause_ns
    }

    /// Returns whether the holes have grown by at least `FRAGMENTATION_PERCENT` of the memory limit, counted from their
    /// smallest size since the last pass.
    pub(crate) const fn has_grown(&self, usage: MemoryUse) -> bool {
        usage.hole_bytes >= self.floor_bytes + threshold_bytes(usage)
    }

    /// Called when a pass ends. Sets the pause before the next pass. The pause grows from pass to pass, so that little
    /// work is wasted on holes that repacking cannot free.
    ///
    /// `is_complete` is false if the pass skipped some states. The pause then grows more slowly, and has a lower cap.
    pub(crate) fn on_pass_ended(&mut self, usage: MemoryUse, is_complete: bool, now_ns: u64) {
        let (factor, pause_ns_max) = match is_complete {
            true => (8, REPACK_PAUSE_NS_MAX),
            false => (2, RETRY_PAUSE_NS_MAX),
        };
        *self = Self {
            steady: None,
            floor_bytes: usage.hole_bytes,
            pause_ns: (factor * self.pause_ns).clamp(REPACK_PAUSE_NS_MIN, pause_ns_max),
            ended_ns: now_ns,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pass_start_seconds(seconds: u64, usage_at: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut holes = Fragmentation::default();
        let begins_pass = |second: &u64| {
            let ((used, hole_bytes), now_ns) = (usage_at(*second), second * 1_000_000_000);
            let usage = MemoryUse::new(used, 100).with_holes(hole_bytes);
            let begins_pass = holes.on_sample(usage, now_ns);
            if begins_pass {
                holes.on_pass_ended(usage, true, now_ns);
            }
            begins_pass
        };
        (0..seconds).filter(begins_pass).collect()
    }

    #[test]
    fn a_pass_needs_short_memory_and_large_steady_holes() {
        assert_eq!(pass_start_seconds(20, |_| (70, 60)), [0; 0]);
        assert_eq!(pass_start_seconds(20, |_| (95, 9)), [0; 0]);
        assert_eq!(
            pass_start_seconds(20, |second| (90, 60.min(10 * second))),
            [8]
        );
    }

    #[test]
    fn lasting_holes_lengthen_the_pause_and_new_holes_reset_it() {
        assert_eq!(pass_start_seconds(3_000, |_| (90, 20)), [2, 32, 272, 2_192]);
        assert_eq!(
            pass_start_seconds(600, |second| (90, 20 + second / 500 * 10)),
            [2, 32, 272, 502]
        );
    }
}
