//! What checkpoints need of a disk. Only a checkpoint frees old entries, and it is written while they are still there.

use crate::limits::RESERVE_SEGMENTS;

/// An early checkpoint must replace entries of this share of its size.
const REPLACED_SHARE_MIN: u64 = 4;
/// Deletions go on while a checkpoint is written. The reserve has this share of its size for them.
const DELETIONS_SHARE: u64 = 8;

/// What a log keeps free for its next checkpoints. The states may grow as much again as the log just has.
pub(crate) fn reserve_bytes(needed_bytes: u64, grown_bytes: u64) -> u64 {
    needed_bytes + grown_bytes.min(needed_bytes) + needed_bytes / DELETIONS_SHARE
}

/// The bytes that checkpoints can take before the log refuses commands.
pub(crate) const fn usable_bytes(free_bytes: u64, segment_bytes: u64) -> u64 {
    free_bytes.saturating_sub((RESERVE_SEGMENTS as u64 + 1) * segment_bytes)
}

/// Should a checkpoint be taken before it is due, because a later one may not fit?
pub(crate) const fn is_early_checkpoint_useful(
    bytes: u64,
    replaced_bytes: u64,
    usable_bytes: u64,
) -> bool {
    bytes <= usable_bytes && replaced_bytes >= bytes / REPLACED_SHARE_MIN
}

/// How large a checkpoint may become while commands are refused. The old one stays beside it, and both must leave the
/// last two segments alone.
pub(crate) fn checkpoint_bytes_max(left_bytes: u64, segment_bytes: u64) -> u64 {
    (left_bytes.saturating_sub(2 * segment_bytes) / 2).max(segment_bytes / 4)
}
