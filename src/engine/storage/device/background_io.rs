//! Lets the shards of a node share the pace of background work, because they share the disk.
//!
//! Paced work pauses after each piece. The pauses of one chore are booked one behind the other, whichever shard takes
//! them. So all shards together are about as fast as one, and a shard that works alone has the whole pace. Urgent work
//! books nothing.

use std::sync::atomic::{AtomicU64, Ordering};

/// Background work that has a pace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackgroundIo {
    /// Filling spare segments.
    Filling,
    /// Giving back the room of surplus segments.
    Removal,
    /// Writing large checkpoints.
    Checkpoint,
    /// Copying kept entries.
    Relocation,
    /// Sending old entries and checkpoints to other members.
    CatchUp,
    /// Reading segments again.
    Scrub,
}

const BACKGROUND_IO_KINDS: usize = BackgroundIo::Scrub as usize + 1;

/// Spans of time that are booked one behind the other, by any thread.
#[derive(Debug, Default)]
pub(super) struct Timeline(AtomicU64);

impl Timeline {
    /// Books a span. Returns the time until it begins.
    pub(super) fn book(&self, span_ns: u64, now_ns: u64) -> u64 {
        // Time that nobody has used is not saved up for a burst.
        self.0.fetch_max(now_ns, Ordering::Relaxed);
        self.0
            .fetch_add(span_ns, Ordering::Relaxed)
            .saturating_sub(now_ns)
    }

    /// The time until all spans have ended.
    pub(super) fn ahead_ns(&self, now_ns: u64) -> u64 {
        self.0.load(Ordering::Relaxed).saturating_sub(now_ns)
    }

    pub(super) fn truncate_at(&self, end_ns: u64) {
        self.0.fetch_min(end_ns, Ordering::Relaxed);
    }
}

/// The pauses of each chore.
#[derive(Debug, Default)]
pub struct BackgroundIoBudgets([Timeline; BACKGROUND_IO_KINDS]);

impl BackgroundIoBudgets {
    /// Books a pause. Returns the time until it begins.
    pub fn book(&self, io_kind: BackgroundIo, pause_ns: u64, now_ns: u64) -> u64 {
        self.0[io_kind as usize].book(pause_ns, now_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pieces that each shard does in the time of 3,200 pauses.
    fn pieces(shards: usize) -> Vec<u64> {
        let (budgets, mut shards) = (BackgroundIoBudgets::default(), vec![(0, 0); shards]);
        while let Some((now_ns, pieces)) = shards.iter_mut().min().filter(|it| it.0 < 32_000) {
            *now_ns += budgets.book(BackgroundIo::Filling, 10, *now_ns) + 10;
            *pieces += u64::from(*now_ns <= 32_000);
        }
        shards.into_iter().map(|it| it.1).collect()
    }

    #[test]
    fn busy_shards_share_a_budget_evenly_and_a_single_one_has_it_all() {
        assert_eq!(pieces(1), [3_200]);
        assert_eq!(pieces(32), [100; 32]);
    }

    #[test]
    fn a_budget_is_of_one_chore_and_is_not_saved_up() {
        let budgets = BackgroundIoBudgets::default();
        let chores = [
            BackgroundIo::Filling,
            BackgroundIo::Scrub,
            BackgroundIo::Filling,
        ];
        assert_eq!(chores.map(|it| budgets.book(it, 10, 500)), [0, 0, 10]);
    }
}
