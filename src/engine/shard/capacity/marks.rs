//! Calculates which memory watermark (*mark*) a node has reached, and how many bytes of commands may be in flight.
//!
//! The marks are percentages of the memory limit: low, full and exhausted. They let a node refuse growth before the
//! kernel kills it. `reserve_bytes` is memory that the node keeps free, so that its caches and the timer handlers of
//! its state machines can allocate.

use crate::limits::{
    COMMAND_BYTES_MAX, MEMORY_EXHAUSTED_PERCENT, MemoryMark, MemoryUse, PROPOSAL_BYTES_MAX,
};

/// The commands in flight in one group may take `1 / IN_FLIGHT_DIVISOR` of the available memory, within fixed bounds.
/// Available here means free below the mark `Exhausted`, less `reserve_bytes`. The share is small because a state can
/// be several times as large as the commands that build it.
const IN_FLIGHT_DIVISOR: u64 = 8;
/// The node returns to a lower mark only when its usage is `1 / HYSTERESIS_DIVISOR` of the memory limit below the
/// current mark. Otherwise, a usage that hovers around a mark would flood the node's text log with messages.
const HYSTERESIS_DIVISOR: u64 = 200;

/// Returns the mark for the current usage, given the previous mark `before`.
pub(crate) fn next_mark(before: MemoryMark, usage: MemoryUse, reserve_bytes: u64) -> MemoryMark {
    let plain_mark =
        |extra_bytes: u64| MemoryUse::new(usage.used_bytes + extra_bytes, usage.limit_bytes).mark();
    // The reserve is added to the usage, but can raise the mark only as far as `Full`, which stops growth. It does not
    // count towards `Exhausted`, because the reserved memory is meant to be used.
    let mark_with_reserve = |extra_bytes: u64| {
        plain_mark(extra_bytes + reserve_bytes)
            .min(MemoryMark::Full)
            .max(plain_mark(extra_bytes))
    };
    before.clamp(
        mark_with_reserve(0),
        mark_with_reserve(usage.limit_bytes / HYSTERESIS_DIVISOR),
    )
}

/// Returns the maximum total size of the commands in flight in one group.
pub(crate) fn in_flight_bytes_max(usage: MemoryUse, reserve_bytes: u64) -> usize {
    let free_bytes = usage.bytes_below(MEMORY_EXHAUSTED_PERCENT);
    usize::try_from(free_bytes.saturating_sub(reserve_bytes) / IN_FLIGHT_DIVISOR)
        .unwrap_or(usize::MAX)
        .clamp(2 * COMMAND_BYTES_MAX, PROPOSAL_BYTES_MAX)
}
