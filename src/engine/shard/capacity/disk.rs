//! Calculates the disk space that checkpoints (snapshots of a group's state) need.
//!
//! Old log entries are freed only after a checkpoint has replaced them, and the checkpoint is written to the same log
//! while those entries are still there. So a log that lacks the space for its next checkpoints cannot shrink.

use crate::limits::RESERVE_SEGMENTS;

/// An early checkpoint is useful only if the entries that it replaces take at least `1 / REPLACED_SHARE_MIN` of the
/// checkpoint's size.
const REPLACED_DIVISOR: u64 = 4;
/// Deletions are still appended while a checkpoint is written. For them, the reserve grows by `1 / DELETIONS_SHARE` of
/// the size of the checkpoints.
const DELETIONS_DIVISOR: u64 = 8;

/// Returns the space that a log keeps free for its next checkpoints, whose estimated size is `needed_bytes`.
///
/// `grown_bytes` were written to the log since the previous estimate. The states may grow by as much again, so that
/// amount is added, up to `needed_bytes`.
pub(crate) fn reserve_bytes(needed_bytes: u64, grown_bytes: u64) -> u64 {
    needed_bytes + grown_bytes.min(needed_bytes) + needed_bytes / DELETIONS_DIVISOR
}

/// Returns the part of `free_bytes` that checkpoints can use before the log refuses commands.
pub(crate) const fn usable_bytes(free_bytes: u64, segment_bytes: u64) -> u64 {
    free_bytes.saturating_sub((RESERVE_SEGMENTS as u64 + 1) * segment_bytes)
}

/// Returns whether a checkpoint of size `bytes` is worth taking before it is due, when a later checkpoint may not fit.
/// It must fit into `usable_bytes`, and replace enough entries (`replaced_bytes`).
pub(crate) const fn is_early_checkpoint_useful(
    bytes: u64,
    replaced_bytes: u64,
    usable_bytes: u64,
) -> bool {
    bytes <= usable_bytes && replaced_bytes >= bytes / REPLACED_DIVISOR
}

/// Returns the size to which a checkpoint may grow while commands are refused for lack of space.
///
/// The old and the new checkpoint are on disk at the same time, so two of this size must fit into `left_bytes` without
/// using the last two segments. A quarter of a segment is always allowed.
pub(crate) fn checkpoint_bytes_max(left_bytes: u64, segment_bytes: u64) -> u64 {
    (left_bytes.saturating_sub(2 * segment_bytes) / 2).max(segment_bytes / 4)
}
