//! Which mark of its memory a node has reached, and how much may be under way there.

use crate::limits::{
    COMMAND_BYTES_MAX, MEMORY_EXHAUSTED_PERCENT, MemoryMark, MemoryUse, PROPOSAL_BYTES_MAX,
};

/// The commands under way in one group may take this share of the room. A state can be several times as large as the
/// commands that make it.
const IN_FLIGHT_SHARE: u64 = 8;
/// A mark is left only when this share of the limit is free below it, so that the log has no line for each byte.
const HYSTERESIS_SHARE: u64 = 200;

pub(crate) fn next_mark(before: MemoryMark, usage: MemoryUse, reserve_bytes: u64) -> MemoryMark {
    let mark_with =
        |more_bytes: u64| MemoryUse::new(usage.used_bytes + more_bytes, usage.limit_bytes).mark();
    // The reserve only stops growth. It is there to be used.
    let mark_at = |more_bytes: u64| {
        mark_with(more_bytes + reserve_bytes)
            .min(MemoryMark::Full)
            .max(mark_with(more_bytes))
    };
    before.clamp(mark_at(0), mark_at(usage.limit_bytes / HYSTERESIS_SHARE))
}

/// The most bytes that the commands under way in one group may have.
pub(crate) fn in_flight_bytes_max(usage: MemoryUse, reserve_bytes: u64) -> usize {
    let free_bytes = usage.bytes_below(MEMORY_EXHAUSTED_PERCENT);
    usize::try_from(free_bytes.saturating_sub(reserve_bytes) / IN_FLIGHT_SHARE)
        .unwrap_or(usize::MAX)
        .clamp(2 * COMMAND_BYTES_MAX, PROPOSAL_BYTES_MAX)
}
