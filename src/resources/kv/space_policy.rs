//! How much history a store keeps when it, or its node, is short of room.

use super::versions::Versions;
use margay_machine::Shortage;

/// A store with less room than this share of its limit is nearly full.
const NEARLY_FULL_DIVISOR: u64 = 10;
/// History up to this share of the limit stays until a put is refused.
const KEPT_HISTORY_DIVISOR: u64 = 100;
/// A history up to this size stays when the nodes are full.
const KEPT_HISTORY_BYTES_MAX: u64 = 512 << 10;
/// While memory is tight, deletions wait for the cleanup of a larger history that has more versions than this.
pub(super) const TIGHT_VERSIONS_MAX: usize = 4_096;
/// A compaction keeps the changes of its own revision for watchers, unless they hold more than this. After the deletion
/// of everything, no later revision may come while the nodes are full.
pub(super) const FLOOR_BYTES_MAX: u64 = 4 << 20;
/// So many of the newest revisions keep their whole grace when writers outrun the compaction. One of them may be a
/// huge deletion, whose caller still reads the old values.
pub(super) const SPARED_REVISIONS: u64 = 128;

/// About what the history adds to the memory of a key that is deleted.
pub(super) const DELETION_BYTES: usize = 256;

/// A deleted key takes more memory than a living one, until it is compacted.
pub(super) fn must_compact_first(versions: &Versions, shortage: Shortage) -> bool {
    shortage.is_memory_tight
        && versions.past_count() > TIGHT_VERSIONS_MAX
        && versions.history_bytes() > KEPT_HISTORY_BYTES_MAX
}

/// Can full nodes gain anything here? The list of changes takes memory, too, and is reclaimed in its order.
pub(super) fn is_worth_cleaning(versions: &Versions, floor: u64) -> bool {
    versions.history_bytes() > KEPT_HISTORY_BYTES_MAX || versions.has_changes_before(floor)
}

/// With more history than this, half of it goes. It must not take more than the room that is left, or puts would
/// be refused before its grace is over. A sliver of it is not worth the watchers that a compaction ends.
pub(super) fn history_bytes_max(usual: u64, used_bytes: u64, bytes_max: u64) -> u64 {
    let free_bytes = bytes_max.saturating_sub(used_bytes);
    match is_nearly_full(used_bytes, bytes_max) {
        true => usual.min(free_bytes.max(bytes_max / KEPT_HISTORY_DIVISOR)),
        false => usual,
    }
}

/// Might history fill the store during another whole grace? With slow writers it is halved right at its limit. So a
/// history well above the limit has grown faster than the last compaction has freed it.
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
