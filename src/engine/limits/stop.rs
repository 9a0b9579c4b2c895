//! Defines the timeouts of a shard's graceful shutdown, in ticks of 10 ms.

/// Time for which a stopping shard waits for other nodes to take over the leadership of its groups. An election timeout
/// above the default extends the wait.
pub const STOP_TICKS: u64 = 50;
/// Upper bound on the extended wait for new leaders. See `STOP_TICKS`.
pub const STOP_TICKS_MAX: u64 = 500;
/// Maximum time for which a stopping shard waits for damaged or deleted log segments to be rewritten. This comes before
/// the wait for new leaders. The service manager allows a minute for the whole shutdown.
/// Test: `a_stop_waits_until_deleted_segments_are_written_again`.
pub const STOP_REWRITE_TICKS_MAX: u64 = 4_000;
/// A stopping shard gives up on rewriting its segments early if its log has written nothing for this long.
pub const STOP_REWRITE_IDLE_TICKS: u64 = 500;
