//! Decides how much history a `kv` store keeps when the store is close to its size limit, or when its nodes are short
//! of disk space or memory.
//!
//! A compaction frees history only after a *grace period*, in which reads in progress can finish. So the store must
//! compact before it is full. The *floor* is the revision below which history may be freed. It catches up with the
//! compacted revision when the grace period ends.

use super::versions::Versions;
use margay_machine::Shortage;

/// A store is nearly full if its free space is below its size limit divided by this number.
const NEARLY_FULL_DIVISOR: u64 = 10;
/// A nearly full store lowers the size limit of its history, but not below the store's own limit divided by this
/// number.
const KEPT_HISTORY_DIVISOR: u64 = 100;
/// A history of at most this size is too small to be a reason for compacting, even when the nodes are short of disk
/// space or memory.
const KEPT_HISTORY_BYTES_MAX: u64 = 512 << 10;
/// While memory is tight, a history with more versions than this makes the store refuse deletions. A history within
/// `KEPT_HISTORY_BYTES_MAX` is exempt.
///
/// The constant has a second use: if more than this many keys are attached to leases, a shortage of disk space or
/// memory slows the expiry of leases.
pub(super) const TIGHT_VERSIONS_MAX: usize = 4_096;
/// The changes of the floor's own revision are normally kept for watchers. If they are larger than this, they are freed
/// too.
///
/// Otherwise they would stay until a later revision is compacted. That may never happen: while the nodes are short of
/// space, a deletion of all keys may be the last write that succeeds.
pub(super) const FLOOR_BYTES_MAX: u64 = 4 << 20;
/// When the history grows too fast, the store compacts further and shortens the grace period. It does so only if at
/// least this many of the newest revisions stay uncompacted. One of them may be a huge deletion whose caller is still
/// reading the old values.
pub(super) const SPARED_REVISIONS: u64 = 128;

/// The approximate memory that the history needs for each deleted key, in addition to the memory of the live key.
pub(super) const DELETION_BYTES: usize = 256;

/// Returns whether deletions must be refused until the history has been freed. Deleting a key increases the use of
/// memory at first, because the history records the deletion.
pub(super) fn must_compact_first(versions: &Versions, shortage: Shortage) -> bool {
    shortage.is_memory_tight
        && versions.past_count() > TIGHT_VERSIONS_MAX
        && versions.history_bytes() > KEPT_HISTORY_BYTES_MAX
}

/// Returns whether freeing this store's history would help nodes that are short of space.
///
/// That is the case if the history is large, or if changes below `floor` are still waiting to be freed. Even small
/// changes matter there, because their entries in the list of changes take memory.
pub(super) fn is_worth_freeing(versions: &Versions, floor: u64) -> bool {
    versions.history_bytes() > KEPT_HISTORY_BYTES_MAX || versions.has_changes_before(floor)
}

/// Returns the history size above which the store compacts half of its history. That is `configured_max`, unless the
/// store is nearly full.
///
/// A nearly full store limits the history to the free space, so that puts are not refused before the grace period is
/// over. The limit has a lower bound: freeing a very small history is not worth cutting off the watchers that lag
/// behind.
pub(super) fn history_bytes_max(configured_max: u64, used_bytes: u64, bytes_max: u64) -> u64 {
    let free_bytes = bytes_max.saturating_sub(used_bytes);
    match is_nearly_full(used_bytes, bytes_max) {
        true => configured_max.min(free_bytes.max(bytes_max / KEPT_HISTORY_DIVISOR)),
        false => configured_max,
    }
}

/// Returns whether the history might fill the store during a grace period of normal length. Two conditions must hold:
///
/// * The history exceeds its limit by more than an eighth of its own size. This indicates fast writers, because with
///   slow ones the history is halved as soon as it reaches the limit.
/// * The history is larger than the free space.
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
