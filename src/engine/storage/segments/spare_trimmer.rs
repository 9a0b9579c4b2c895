//! Decides how many *spares* a log can remove because it has become quiet, or because Raft groups were deleted. A spare
//! is an empty, preallocated *segment* (file of the log). The *wanted* number is the number of spares that the log
//! tries to keep ready.
//!
//! The regular check for surplus spares (see [`super::spares`]) happens only after the log has used several segments.
//! For a quiet log that can take weeks, and meanwhile the segments from an earlier burst of writes would stay on disk.
//! So this module adds three rules:
//!
//! * A quiet log removes spares until it has only the wanted spares plus a few segments. It keeps those few because it
//!   uses them between two checkpoints (snapshots), and would soon have to create them again.
//! * For a while after groups were deleted, a quiet log removes all spares beyond the wanted number.
//! * For a while after groups were deleted, a busy log removes spares up to the size of those groups' state.
//!
//! The last two rules apply only if the state of the deleted groups adds up to at least one segment.

use crate::limits::SEGMENTS_BEFORE_CHECKPOINT;
use std::time::Duration;

/// A log is *quiet* once it has written no faster than [`QUIET_BYTES_PER_SECOND`] for this long. It then removes the
/// spares that a burst of writes left behind.
///
/// Test: `a_quiet_log_gives_back_what_a_burst_took`.
const QUIET_MS: u64 = 10_000;
/// The highest write rate of a quiet log. A short burst may exceed this rate by one second's worth of bytes.
///
/// The rate is high enough for the keep-alive entries of idle client sessions, even though each is padded to whole disk
/// blocks.
pub(super) const QUIET_BYTES_PER_SECOND: u64 = 512 << 10;
/// For this long after a deletion, the log removes the spares that the deleted groups leave behind.
///
/// Test: `a_busy_log_gives_back_once_what_deleted_groups_filled`.
const AFTER_DELETION_MS: u64 = 60_000;

/// Tracks recent writes and group deletions, to decide how many spares can be removed.
#[derive(Debug, Default)]
pub(crate) struct SpareTrimmer {
    /// The time since the last burst of writes.
    quiet_time: Duration,
    /// The total of written bytes at the last call of `advance_time`. The size of checkpoint data is added in advance,
    /// so that the next call does not count that data as new writes.
    counted_bytes: u64,
    /// The number of bytes by which recent writes exceed what `QUIET_BYTES_PER_SECOND` allows.
    excess_bytes: u64,
    deletions: Option<RecentDeletions>,
}

/// The groups that were deleted recently. Discarded `AFTER_DELETION_MS` after the last deletion.
#[derive(Debug, Default)]
struct RecentDeletions {
    since_last: Duration,
    deleted_bytes: u64,
    /// The number of whole segments in `deleted_bytes`.
    deleted_segments: usize,
    /// The number of spares removed since the first of these deletions.
    removed_spares: usize,
}

impl SpareTrimmer {
    /// Advances the time by `elapsed`, and checks whether the log is still quiet. `written_bytes` is the total that the
    /// log has written so far.
    pub(crate) fn advance_time(&mut self, elapsed: Duration, written_bytes: u64) {
        self.quiet_time = self.quiet_time.saturating_add(elapsed);
        let new_bytes = written_bytes.saturating_sub(self.counted_bytes);
        self.counted_bytes += new_bytes;
        let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        let allowed_bytes = elapsed_ms.saturating_mul(QUIET_BYTES_PER_SECOND) / 1_000;
        self.excess_bytes = (self.excess_bytes + new_bytes).saturating_sub(allowed_bytes);
        if self.excess_bytes > QUIET_BYTES_PER_SECOND {
            (self.quiet_time, self.excess_bytes) = (Duration::ZERO, 0);
        }
        self.deletions.take_if(|deletions| {
            deletions.since_last += elapsed;
            deletions.since_last > Duration::from_millis(AFTER_DELETION_MS)
        });
    }

    /// Exempts `bytes` bytes of checkpoint data from the write rate. A quiet log thus stays quiet during a checkpoint,
    /// and need not wait before it removes the segments that the checkpoint has made unnecessary.
    pub(crate) fn on_checkpoint_chunk(&mut self, bytes: usize) {
        self.counted_bytes += bytes as u64;
    }

    /// Records the deletion of a group of `bytes` bytes. The sizes of recent deletions add up, so that several small
    /// groups count like one large group.
    pub(crate) fn on_group_deleted(&mut self, bytes: u64, segment_bytes: u64) {
        let deletions = self.deletions.get_or_insert_default();
        deletions.since_last = Duration::ZERO;
        deletions.deleted_bytes += bytes;
        let count = usize::try_from(deletions.deleted_bytes / segment_bytes);
        deletions.deleted_segments = count.unwrap_or(usize::MAX);
    }

    /// Records that the removal of a spare has begun.
    pub(super) fn on_spare_removed(&mut self) {
        if let Some(deletions) = &mut self.deletions {
            deletions.removed_spares += 1;
        }
    }

    /// Returns whether the log is quiet, and the state of the recently deleted groups adds up to at least one segment.
    pub(crate) fn is_quiet_after_deletions(&self) -> bool {
        let deletions = self.deletions.as_ref();
        self.is_quiet() && deletions.is_some_and(|it| it.deleted_segments > 0)
    }

    /// Returns how many segments may be removed from a log with `listed` segments in total. The caller limits the
    /// result to the spares beyond the `wanted` number.
    pub(super) fn surplus_count(&self, listed: usize, wanted: usize) -> usize {
        if self.is_quiet_after_deletions() {
            listed
        } else if self.is_quiet() {
            // Keep the wanted spares and the full segments that trigger a checkpoint. The 2 stands for one segment with
            // older checkpoints and for the current segment.
            listed.saturating_sub(wanted + SEGMENTS_BEFORE_CHECKPOINT + 2)
        } else {
            let deletions = self.deletions.as_ref();
            deletions.map_or(0, |it| {
                it.deleted_segments.saturating_sub(it.removed_spares)
            })
        }
    }

    fn is_quiet(&self) -> bool {
        self.quiet_time >= Duration::from_millis(QUIET_MS)
    }
}
