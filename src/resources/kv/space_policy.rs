//! Decides how much history a `kv` store keeps when the store is close to its size limit, or when its nodes are short
//! of disk space or memory.
//!
//! A compaction frees history only after a *grace period*, in which reads in progress can finish. So the store must
//! compact before it is full.

use super::versions::Versions;
use margay_machine::Shortage;

/// A store is nearly full if its free space is below its size limit divided by this number.
const NEARLY_FULL_DIVISOR: u64 = 10;
/// In a nearly full store, the allowed size of the history shrinks, but not below the store's size limit divided by
/// this number.
const KEPT_HISTORY_DIVISOR: u64 = 100;
/// A history of at most this size is kept even when the nodes are short of disk space or memory.
const KEPT_HISTORY_BYTES_MAX: u64 = 512 << 10;
/// While memory is tight, deletions are refused if the history has more versions than this, and is larger than
/// `KEPT_HISTORY_BYTES_MAX`. The history must be freed first.
pub(super) const TIGHT_VERSIONS_MAX: usize = 4_096;
/// The maximum size of the changes that a compaction keeps for watchers. These are the changes of the compacted
/// revision itself.
///
/// Larger changes cannot wait until a later revision is compacted. After a deletion of all keys, no later revision may
/// come while the nodes are short of space.
pub(super) const FLOOR_BYTES_MAX: u64 = 4 << 20;
/// The minimum number of newest revisions that stay uncompacted when the grace period is shortened because writers
/// outrun the compaction. One of these revisions may be a huge deletion whose caller is still reading the old values.
pub(super) const SPARED_REVISIONS: u64 = 128;

/// The approximate memory that the history needs for each deleted key, in addition to the memory of the live key.
pub(super) const DELETION_BYTES: usize = 256;

/// Returns whether deletions must be refused until the history has been freed. A deleted key takes more memory than a
/// live key until it is compacted.
pub(super) fn must_compact_first(versions: &Versions, shortage: Shortage) -> bool {
    shortage.is_memory_tight
        && versions.past_count() > TIGHT_VERSIONS_MAX
        && versions.history_bytes() > KEPT_HISTORY_BYTES_MAX
}

/// Returns whether freeing this store's history would help nodes that are short of space.
///
/// The changes below the revision `floor` are compacted already, but not yet freed. They count too, because the list of
/// changes takes memory itself, and is freed only from its front.
pub(super) fn is_worth_cleaning(versions: &Versions, floor: u64) -> bool {
    versions.history_bytes() > KEPT_HISTORY_BYTES_MAX || versions.has_changes_before(floor)
}

/// Returns the history size above which the store compacts half of its history.
///
/// In a nearly full store, the history must not be larger than the free space, or puts would be refused before the
/// grace period is over. A very small history is kept anyway, because freeing it is not worth ending the watchers that
/// lag behind.
pub(super) fn history_bytes_max(usual: u64, used_bytes: u64, bytes_max: u64) -> u64 {
    let free_bytes = bytes_max.saturating_sub(used_bytes);
    match is_nearly_full(used_bytes, bytes_max) {
        true => usual.min(free_bytes.max(bytes_max / KEPT_HISTORY_DIVISOR)),
        false => usual,
    }
}

/// Returns whether the history might fill the store during another full grace period. With slow writers, the history is
/// halved as soon as it reaches its limit. So a history that is well above the limit has grown faster than the last
/// compaction freed it.
pub(super) const fn is_growing_too_fast(
    history_bytes: u64,
    history_bytes_max: u64,
    free_bytes: u64,
) -> bool {
    history_bytes - history_bytes / 8 > history_bytes_max && history_bytes > free_bytes
}

pub(super) const fn is_nearly_full(used_bytes: u64, bytes_max: u64) -> bool {
    bytes_max.saturating_sub(used_bytes) < bytes_max / NEARLY_FULL_DIVISOR
}
