//! Finds spares that are surplus because time has passed, or because groups were deleted.
//!
//! The review of [`super::spares`] comes only when the log takes segments, which a quiet log may not do for weeks.
//!
//! | the log is | usually | for a while after a deletion |
//! | --- | --- | --- |
//! | busy | nothing is surplus | as many spares as the deleted groups filled |
//! | quiet | what exceeds the round of small states between checkpoints | all beyond the wanted ones |
//!
//! So a busy log does not remove what it would have to fill again, and neither does a slow one with small states.

use crate::limits::SEGMENTS_BEFORE_CHECKPOINT;
use std::time::Duration;

/// A log is quiet when it has kept to [`QUIET_BYTES_PER_SECOND`] for this long. It gives back what a burst took.
/// Test: `a_quiet_log_gives_back_what_a_burst_took`.
const QUIET_MS: u64 = 10_000;
/// The pace of a quiet log. It may be ahead by as much. Idle sessions write less, though each entry takes whole blocks.
pub(super) const QUIET_BYTES_PER_SECOND: u64 = 512 << 10;
/// For this long after a deletion, spares are removed that the deleted groups have left.
/// Test: `a_busy_log_gives_back_once_what_deleted_groups_filled`.
const AFTER_DELETION_MS: u64 = 60_000;

/// What a log has done lately.
#[derive(Debug, Default)]
pub(crate) struct SpareTrimmer {
    /// The time since the last burst of writes.
    quiet: Duration,
    /// How much of what the log writes was counted or excused, and how far it is ahead of the pace of a quiet log.
    counted_bytes: u64,
    ahead_bytes: u64,
    deletions: Option<RecentDeletions>,
}

/// The time after deletions.
#[derive(Debug, Default)]
struct RecentDeletions {
    since_last: Duration,
    deleted_bytes: u64,
    /// How many whole segments that is, and how many were removed since.
    deleted_count: usize,
    removed_count: usize,
}

impl SpareTrimmer {
    /// More time has passed. `written_bytes` is all that the log has written so far.
    pub(crate) fn on_time(&mut self, elapsed: Duration, written_bytes: u64) {
        self.quiet = self.quiet.saturating_add(elapsed);
        let new_bytes = written_bytes.saturating_sub(self.counted_bytes);
        self.counted_bytes += new_bytes;
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        let allowed_bytes = elapsed_ms.saturating_mul(QUIET_BYTES_PER_SECOND) / 1_000;
        self.ahead_bytes = (self.ahead_bytes + new_bytes).saturating_sub(allowed_bytes);
        if self.ahead_bytes > QUIET_BYTES_PER_SECOND {
            (self.quiet, self.ahead_bytes) = (Duration::ZERO, 0);
        }
        self.deletions.take_if(|deletions| {
            deletions.since_last += elapsed;
            deletions.since_last > Duration::from_millis(AFTER_DELETION_MS)
        });
    }

    /// The log writes this much of a checkpoint. That is no load: a quiet log stays quiet, and gives back at once
    /// what the checkpoint frees.
    pub(crate) fn on_chunk(&mut self, bytes: usize) {
        self.counted_bytes += bytes as u64;
    }

    /// A group with this many bytes was deleted. Those of the groups of a keyspace add up.
    pub(crate) fn on_deleted(&mut self, bytes: u64, segment_bytes: u64) {
        let deletions = self.deletions.get_or_insert_default();
        deletions.since_last = Duration::ZERO;
        deletions.deleted_bytes += bytes;
        let count = usize::try_from(deletions.deleted_bytes / segment_bytes);
        deletions.deleted_count = count.unwrap_or(usize::MAX);
    }

    /// The removal of a spare has begun.
    pub(super) fn on_removed(&mut self) {
        if let Some(deletions) = &mut self.deletions {
            deletions.removed_count += 1;
        }
    }

    /// Does somebody wait for the room of deleted groups, while next to nobody waits for writes?
    pub(crate) fn is_idle_after_deletions(&self) -> bool {
        let deletions = self.deletions.as_ref();
        self.is_quiet() && deletions.is_some_and(|it| it.deleted_count > 0)
    }

    /// How many of `listed` segments may go, if they are spares beyond the `wanted` ones.
    pub(super) fn surplus_count(&self, listed: usize, wanted: usize) -> usize {
        if self.is_idle_after_deletions() {
            listed
        } else if self.is_quiet() {
            // The full segments that cause a checkpoint, one with older checkpoints, and the last one.
            listed.saturating_sub(wanted + SEGMENTS_BEFORE_CHECKPOINT + 2)
        } else {
            let deletions = self.deletions.as_ref();
            deletions.map_or(0, |it| it.deleted_count.saturating_sub(it.removed_count))
        }
    }

    fn is_quiet(&self) -> bool {
        self.quiet >= Duration::from_millis(QUIET_MS)
    }
}
