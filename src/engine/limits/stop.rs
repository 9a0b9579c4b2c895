//! How long a shard may take to stop.

/// Ticks that a stopping shard waits until other nodes lead its groups.
pub const STOP_TICKS: u64 = 50;
/// A longer election timeout adds to that, up to this many ticks.
pub const STOP_TICKS_MAX: u64 = 500;
/// Before that, it waits so long for lost segments to be written again. A service has a minute to stop.
/// Test: `a_stop_waits_until_deleted_segments_are_written_again`.
pub const STOP_REWRITE_TICKS_MAX: u64 = 4_000;
/// It gives up earlier if its log writes nothing for so long.
pub const STOP_REWRITE_IDLE_TICKS: u64 = 500;
