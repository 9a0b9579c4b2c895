//! How a node keeps to `disk.iops` and `disk.bandwidth`.

/// A node uses this much of each limit. The file system writes, too, and the device has its own clock.
pub const DISK_BUDGET_PERCENT: u64 = 90;
/// Volumes count a larger operation as several.
pub const DISK_OPERATION_BYTES: u64 = 256 << 10;
/// The bytes of this time may be written at once, so that a chunk of a checkpoint does not delay the next batch.
pub const DISK_BURST_NS: u64 = 10_000_000;
/// What a node has used beyond its budget is made up for during at most this time.
/// Test: `what_was_overdrawn_is_forgotten_soon`.
pub const DISK_DEBT_NS_MAX: u64 = 1_000_000_000;
/// No batch is held back for longer, nor for more than a third of the election timeout. Beyond that, commands are
/// refused: `Overloaded`. Test: `a_budget_that_is_far_too_low_refuses_load_and_causes_no_election`.
pub const WRITE_HOLD_NS_MAX: u64 = 100_000_000;
/// A write that waits or takes this long counts as delayed.
pub const WRITE_DELAYED_NS: u64 = 15_000_000;
/// A shard with a budget tells of such delays if they took a fifth of this time.
pub const WRITE_DELAYS_WINDOW_NS: u64 = 5_000_000_000;
/// It repeats the same cause only after this time.
pub const WRITE_DELAYS_REPEAT_NS: u64 = 300_000_000_000;
