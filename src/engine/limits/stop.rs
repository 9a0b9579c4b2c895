//! Defines the timeouts of a shard's graceful shutdown, in ticks of 10 ms.
//!
//! If log segments (files) were damaged or deleted, a stopping shard first waits until their contents are rewritten.
//! Then it waits for other nodes to take over the leadership of its groups.

/// Time for which a stopping shard waits for new leaders. If the election timeout exceeds its default, the excess is
/// added.
pub const STOP_TICKS: u64 = 50;
/// Maximum time for which a stopping shard waits for new leaders, however long the election timeout is.
pub const STOP_TICKS_MAX: u64 = 500;
/// Maximum time for which a stopping shard waits for its segments to be rewritten. It must fit into the minute that the
/// service manager allows for the whole shutdown.
/// Test: `a_stop_waits_until_deleted_segments_are_written_again`.
pub const STOP_REWRITE_TICKS_MAX: u64 = 4_000;
/// A stopping shard gives up on rewriting its segments early if its log has written nothing for this long.
pub const STOP_REWRITE_IDLE_TICKS: u64 = 500;
