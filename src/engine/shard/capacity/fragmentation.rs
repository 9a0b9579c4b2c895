//! When a node repacks its states: scattered values keep pages from the allocator, which only values of the same size
//! can use.

use crate::limits::{
    FRAGMENTATION_PERCENT, MEMORY_REPACK_PERCENT, MemoryUse, REPACK_PAUSE_NS_MAX,
    REPACK_PAUSE_NS_MIN,
};

/// The holes must keep their size for this long. By then a deletion has ended, and whole pages have been given back.
const STEADY_NS: u64 = 1_500_000_000;
/// They may waver by this share of the limit meanwhile.
const STEADY_SHARE: u64 = 25;
/// States that a pass had to leave out are tried at least this often.
const RETRY_NS_MAX: u64 = 300_000_000_000;

const fn threshold_bytes(usage: MemoryUse) -> u64 {
    usage.limit_bytes / 100 * FRAGMENTATION_PERCENT
}

/// Is the node short of memory, and would it gain much by repacking?
pub(crate) const fn is_high(usage: MemoryUse) -> bool {
    usage.bytes_below(MEMORY_REPACK_PERCENT) == 0 && usage.hole_bytes >= threshold_bytes(usage)
}

/// Is the rest of a pass not worth its checkpoints?
pub(crate) const fn is_low(usage: MemoryUse) -> bool {
    usage.hole_bytes < threshold_bytes(usage) / 2
}

/// What a shard remembers of the holes of its node.
#[derive(Debug, Default)]
pub(crate) struct Fragmentation {
    /// Since when they have had about this size.
    steady: Option<(u64, u64)>,
    /// The least that there were since the last pass. The allocator's rounding, or memory of other kinds, stays.
    left_bytes: u64,
    pause_ns: u64,
    ended_ns: u64,
}

impl Fragmentation {
    /// Returns whether a pass through the states begins.
    pub(crate) fn on_sample(&mut self, usage: MemoryUse, now_ns: u64) -> bool {
        let bytes = usage.hole_bytes;
        self.left_bytes = self.left_bytes.min(bytes);
        let is_steady = |it: &(u64, u64)| it.1.abs_diff(bytes) <= usage.limit_bytes / STEADY_SHARE;
        let steady = self.steady.filter(is_steady).unwrap_or((now_ns, bytes));
        self.steady = is_high(usage).then_some(steady);
        if self.has_grown(usage) {
            self.pause_ns = self.pause_ns.min(REPACK_PAUSE_NS_MIN);
        }
        is_high(usage) && now_ns - steady.0 >= STEADY_NS && now_ns - self.ended_ns >= self.pause_ns
    }

    /// Have many come since the last pass?
    pub(crate) const fn has_grown(&self, usage: MemoryUse) -> bool {
        usage.hole_bytes >= self.left_bytes + threshold_bytes(usage)
    }

    /// A pass has ended. The holes that it has left are tried less and less often.
    pub(crate) fn on_pass(&mut self, usage: MemoryUse, is_complete: bool, now_ns: u64) {
        let (factor, pause_ns_max) = match is_complete {
            true => (8, REPACK_PAUSE_NS_MAX),
            false => (2, RETRY_NS_MAX),
        };
        *self = Self {
            steady: None,
            left_bytes: usage.hole_bytes,
            pause_ns: (factor * self.pause_ns).clamp(REPACK_PAUSE_NS_MIN, pause_ns_max),
            ended_ns: now_ns,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(seconds: u64, usage_at: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut holes = Fragmentation::default();
        let is_begun = |second: &u64| {
            let ((used, hole_bytes), now_ns) = (usage_at(*second), second * 1_000_000_000);
            let usage = MemoryUse::new(used, 100).with_holes(hole_bytes);
            let is_begun = holes.on_sample(usage, now_ns);
            if is_begun {
                holes.on_pass(usage, true, now_ns);
            }
            is_begun
        };
        (0..seconds).filter(is_begun).collect()
    }

    #[test]
    fn only_many_holes_on_a_node_that_is_short_are_repacked_when_they_stop_growing() {
        assert_eq!(passes(20, |_| (70, 60)), [0; 0]);
        assert_eq!(passes(20, |_| (95, 9)), [0; 0]);
        assert_eq!(passes(20, |second| (90, 60.min(10 * second))), [8]);
    }

    #[test]
    fn holes_that_stay_are_tried_ever_less_often_and_new_ones_at_once() {
        assert_eq!(passes(3_000, |_| (90, 20)), [2, 32, 272, 2_192]);
        assert_eq!(
            passes(600, |second| (90, 20 + second / 500 * 10)),
            [2, 32, 272, 502]
        );
    }
}
