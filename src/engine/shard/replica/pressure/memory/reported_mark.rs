//! Decides which changes of the memory mark get a line in the node's text log.
//!
//! The memory of a nearly full node crosses a mark several times a second. So a rise is reported at once, but a fall
//! only when it has lasted.

use crate::limits::{MemoryMark, RECENTLY_FULL_NS};

/// The mark that the text log has last reported.
#[derive(Debug)]
pub(super) struct ReportedMark {
    mark: MemoryMark,
    /// When the memory use was last at that mark.
    reached_ns: u64,
}

impl ReportedMark {
    pub(super) const FREE: Self = Self {
        mark: MemoryMark::Free,
        reached_ns: 0,
    };

    /// Records the current mark, and returns whether to report it.
    pub(super) fn update(&mut self, mark: MemoryMark, now_ns: u64) -> bool {
        if mark < self.mark && now_ns - self.reached_ns < RECENTLY_FULL_NS {
            return false;
        }
        self.reached_ns = now_ns;
        std::mem::replace(&mut self.mark, mark) != mark
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MemoryMark::{Exhausted, Free, Full};

    #[test]
    fn a_mark_that_wavers_is_reported_once_and_its_end_when_that_has_lasted() {
        let mut reported = ReportedMark::FREE;
        let wavering = [Free, Full, Free, Full, Exhausted, Full, Exhausted, Free];
        assert_eq!(
            wavering.map(|it| reported.update(it, 1)),
            [false, true, false, false, true, false, false, false]
        );
        assert!(!reported.update(Free, RECENTLY_FULL_NS));
        assert!(reported.update(Free, RECENTLY_FULL_NS + 1));
    }
}
