//! Calculates the disk space that checkpoints (snapshots of a group's state) need.
//!
//! Old log entries are freed only after a checkpoint has replaced them, and the checkpoint is written to the same log
//! while those entries are still there. So a log that lacks the space for its next checkpoints cannot shrink. To avoid
//! that, a checkpoint may be taken *early*, while it still fits. Unless `log.reserve_checkpoints` is off, the log
//! also keeps a *reserve* of free space for its next checkpoints.

use crate::limits::RESERVE_SEGMENTS;

/// An early checkpoint is useful only if the entries that it replaces take at least `1 / REPLACED_DIVISOR` of the
/// checkpoint's size.
const REPLACED_DIVISOR: u64 = 4;
/// The reserve includes `1 / DELETIONS_DIVISOR` of the size of the checkpoints as space for delete commands, which are
/// still appended while a checkpoint is written.
const DELETIONS_DIVISOR: u64 = 8;

/// Returns the size of the reserve, given the estimated size of the next checkpoints (`needed_bytes`).
///
/// `grown_bytes` is the amount that was written to the log since the previous estimate. The states may grow by as much
/// again, so the reserve includes that amount, capped at `needed_bytes`.
pub(crate) fn reserve_bytes(needed_bytes: u64, grown_bytes: u64) -> u64 {
    needed_bytes + grown_bytes.min(needed_bytes) + needed_bytes / DELETIONS_DIVISOR
}

/// Returns the part of `free_bytes` that checkpoints can use before the log refuses commands.
pub(crate) const fn usable_bytes(free_bytes: u64, segment_bytes: u64) -> u64 {
    free_bytes.saturating_sub((RESERVE_SEGMENTS as u64 + 1) * segment_bytes)
}

/// Returns whether an early checkpoint of size `bytes` is worth taking. It must fit into `usable_bytes`, and the
/// entries that it replaces (`replaced_bytes`) must be large enough.
pub(crate) const fn is_early_checkpoint_useful(
    bytes: u64,
    replaced_bytes: u64,
    usable_bytes: u64,
) -> bool {
    bytes <= usable_bytes && replaced_bytes >= bytes / REPLACED_DIVISOR
}

/// Returns the size to which a group's checkpoint may grow during a shortage of space. `left_bytes` is the space that
/// the log has left, including the spare segment that it holds back for a full disk.
///
/// Two segments (log files) are set aside. The result is half of the rest, because the old and the new checkpoint are
/// on disk at the same time. It is never less than a quarter of a segment.
pub(crate) fn checkpoint_bytes_max(left_bytes: u64, segment_bytes: u64) -> u64 {
    (left_bytes.saturating_sub(2 * segment_bytes) / 2).max(segment_bytes / 4)
}
