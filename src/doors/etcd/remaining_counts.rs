//! Caches how many keys of a range lay beyond the limit of a recent request.
//!
//! A client lists many keys page by page. It sends a series of range requests with a limit, all at the same revision,
//! and each starts after the last key of the previous one. Each response must report the total number of keys in its
//! range.
//!
//! Counting is fast only near the newest revision, and a long listing in a busy keyspace falls far behind that
//! revision. With this cache, the keys are counted for the first request, and the later requests reuse the result.

use margay_resources::kv::Position;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The maximum number of cached counts. Beyond it, the oldest count is dropped, and its keys must be counted again.
const COUNTS_MAX: usize = 128;
/// The maximum combined length of the arguments `last_key` and `end` of `insert`. For longer keys, the count is not
/// cached.
const BOUND_BYTES_MAX: usize = 2 << 10;

#[derive(Default)]
pub(super) struct RemainingCounts(Mutex<VecDeque<RemainingCount>>);

struct RemainingCount {
    /// The point in the keyspace's history at which the keys were counted: just before the change at this position.
    position: Position,
    start: Vec<u8>,
    end: Vec<u8>,
    count: u64,
}

impl RemainingCounts {
    fn entries(&self) -> MutexGuard<'_, VecDeque<RemainingCount>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that there were `count` keys after the key `last_key` and before `end`, at the point `position` in the
    /// history. The count is stored for the range that starts at `last_key` plus a zero byte, which is the next
    /// possible key.
    pub(super) fn insert(&self, position: Position, last_key: &[u8], end: &[u8], count: u64) {
        if last_key.len() + end.len() <= BOUND_BYTES_MAX {
            let (start, end, mut all) = ([last_key, &[0]].concat(), end.to_vec(), self.entries());
            all.truncate(COUNTS_MAX - 1);
            all.push_front(RemainingCount {
                position,
                start,
                end,
                count,
            });
        }
    }

    /// Returns the cached number of keys from `start` up to `end`, at the point `position` in the history. All three
    /// must match exactly.
    pub(super) fn find(&self, position: Position, start: &[u8], end: &[u8]) -> Option<u64> {
        let is_match =
            |it: &&RemainingCount| it.position == position && it.start == start && it.end == end;
        self.entries().iter().find(is_match).map(|it| it.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_is_found_only_for_the_exact_range_until_it_is_evicted() {
        let (remaining_counts, [position, other]) =
            (RemainingCounts::default(), [5, 6].map(Position::after));
        remaining_counts.insert(position, b"a", b"z", 7);
        assert_eq!(remaining_counts.find(position, b"a\0", b"z"), Some(7));
        assert_eq!(remaining_counts.find(other, b"a\0", b"z"), None);
        assert_eq!(remaining_counts.find(position, b"a", b"z"), None);
        assert_eq!(remaining_counts.find(position, b"a\0", b"y"), None);
        (0..COUNTS_MAX).for_each(|_| remaining_counts.insert(other, b"a", b"z", 1));
        assert_eq!(remaining_counts.find(position, b"a\0", b"z"), None);
    }
}
