//! Defines a lock-free queue of time spans, with which the threads of a node share a rate limit.

use std::sync::atomic::{AtomicU64, Ordering};

/// A queue of consecutive time spans, to which any thread can append. Only the end of the last span is stored, in
/// nanoseconds.
#[derive(Debug, Default)]
pub(in crate::storage) struct Timeline(AtomicU64);

impl Timeline {
    /// Appends a span of `span_ns`. It begins when the previous span ends, or at `now_ns` if that is later. Returns the
    /// nanoseconds until the new span begins.
    pub(in crate::storage) fn book(&self, span_ns: u64, now_ns: u64) -> u64 {
        // If the last span has already ended, start at the current time. Idle time must not allow a burst later.
        self.0.fetch_max(now_ns, Ordering::Relaxed);
        self.0
            .fetch_add(span_ns, Ordering::Relaxed)
            .saturating_sub(now_ns)
    }

    /// Returns the nanoseconds from `now_ns` until the last span ends, or 0 if it has ended.
    pub(super) fn remaining_ns(&self, now_ns: u64) -> u64 {
        self.0.load(Ordering::Relaxed).saturating_sub(now_ns)
    }

    /// Discards the booked time after `end_ns`.
    pub(super) fn truncate_at(&self, end_ns: u64) {
        self.0.fetch_min(end_ns, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_do_not_overlap_and_idle_time_is_not_saved() {
        let timeline = Timeline::default();
        let waits = [500, 500, 505, 900].map(|now_ns| timeline.book(10, now_ns));
        assert_eq!(waits, [0, 10, 15, 0]);
    }
}
