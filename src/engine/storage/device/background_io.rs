//! Limits the rate of background I/O across all shards (per-core threads) of a node.
//!
//! Background work pauses after each piece of I/O, so that the disk has time for the writes of the Raft log. But all
//! shards share one disk. If each shard paused independently, 32 shards would do 32 times as much background I/O as
//! one.
//!
//! So the pauses of different shards must not overlap. Each kind of background I/O has one *timeline* for the whole
//! node. A shard *books* a pause by appending it to that timeline, and waits until its own pause has ended. All shards
//! together are then about as fast as one, and a shard that works alone gets the full rate.
//!
//! These timelines are mostly bypassed if both an IOPS limit and a bandwidth limit are configured. All kinds except
//! `Removal` then share a single timeline in `DiskBudget`.

use std::sync::atomic::{AtomicU64, Ordering};

/// A kind of background disk work whose rate is limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackgroundIo {
    /// Writing zeros to new log files (spare segments) before the log uses them.
    Filling,
    /// Freeing the disk space of log files (segments) that are no longer needed.
    Removal,
    /// Writing large checkpoints.
    Checkpoint,
    /// Copying entries that a state machine still needs out of a log file, so that the file can be freed.
    Relocation,
    /// Sending old entries and checkpoints to other members.
    CatchUp,
    /// Rereading log files to detect damage early.
    Scrub,
}

const BACKGROUND_IO_KINDS: usize = BackgroundIo::Scrub as usize + 1;

/// A queue of consecutive time spans, to which any thread can append. Only the end of the last span is stored, in
/// nanoseconds.
#[derive(Debug, Default)]
pub(super) struct Timeline(AtomicU64);

impl Timeline {
    /// Appends a span of `span_ns`. It begins when the previous span ends, or at `now_ns` if that is later. Returns the
    /// nanoseconds until the new span begins.
    pub(super) fn book(&self, span_ns: u64, now_ns: u64) -> u64 {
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

/// One timeline of booked pauses for each kind of background I/O, shared by the shards of a node.
#[derive(Debug, Default)]
pub struct BackgroundIoTimelines([Timeline; BACKGROUND_IO_KINDS]);

impl BackgroundIoTimelines {
    /// Books a pause of `pause_ns` after all earlier pauses of the same kind of I/O. Returns the nanoseconds until the
    /// pause begins.
    pub fn book(&self, io_kind: BackgroundIo, pause_ns: u64, now_ns: u64) -> u64 {
        self.0[io_kind as usize].book(pause_ns, now_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pieces that each shard does in the time of 3,200 pauses.
    fn pieces(shards: usize) -> Vec<u64> {
        let (timelines, mut shards) = (BackgroundIoTimelines::default(), vec![(0, 0); shards]);
        while let Some((now_ns, pieces)) = shards.iter_mut().min().filter(|it| it.0 < 32_000) {
            *now_ns += timelines.book(BackgroundIo::Filling, 10, *now_ns) + 10;
            *pieces += u64::from(*now_ns <= 32_000);
        }
        shards.into_iter().map(|it| it.1).collect()
    }

    #[test]
    fn busy_shards_share_the_rate_evenly_and_a_lone_shard_gets_all_of_it() {
        assert_eq!(pieces(1), [3_200]);
        assert_eq!(pieces(32), [100; 32]);
    }

    #[test]
    fn each_kind_has_its_own_timeline_and_idle_time_is_not_saved() {
        let timelines = BackgroundIoTimelines::default();
        let kinds = [
            BackgroundIo::Filling,
            BackgroundIo::Scrub,
            BackgroundIo::Filling,
        ];
        assert_eq!(kinds.map(|it| timelines.book(it, 10, 500)), [0, 0, 10]);
    }
}
