//! Defines the constants of the scheduler for background I/O, such as checkpoints and the catch-up of followers.

/// The lowest *allowance* (rate of background I/O) to which the scheduler falls while the log's writes are slow. Only
/// the disk budget and the operator's cap can push the allowance lower.
/// Test: `slow_writes_lower_the_allowance_down_to_its_floor`.
pub const BACKGROUND_BYTES_PER_SECOND_MIN: u64 = 20_000_000;
/// Replaces [`BACKGROUND_BYTES_PER_SECOND_MIN`] while checkpoints or backups run. A checkpoint holds a second copy of
/// all data that changes meanwhile, so it must not take too long.
pub const CHECKPOINT_BYTES_PER_SECOND_MIN: u64 = 40_000_000;
/// The highest allowance. It is far above the speed of any disk, and only keeps the arithmetic in range.
pub const BACKGROUND_BYTES_PER_SECOND_MAX: u64 = 1 << 40;
/// The scheduler adjusts the allowance at this interval.
pub const BACKGROUND_PERIOD_NS: u64 = 100_000_000;
/// A shard takes the allowance in portions that last at least this long, so that it rarely touches shared memory.
/// Test: `a_shard_asks_once_for_many_small_pieces`.
pub const BACKGROUND_PORTION_NS: u64 = 2_000_000;
/// Each class of background I/O gets at least the allowance divided by this number, whatever the higher classes do.
/// Test: `a_higher_class_goes_first_and_no_class_starves`.
pub const BACKGROUND_GUARANTEE_DIVISOR: u64 = 8;
/// After the log's writes have stalled, the node stays below the rate at which that happened for this long.
pub const BACKGROUND_BACKOFF_NS_MIN: u64 = 4_000_000_000;
/// That time grows with each further stall at about the same rate, up to this limit.
/// Test: `a_throttled_disk_is_probed_ever_more_rarely`.
pub const BACKGROUND_BACKOFF_NS_MAX: u64 = 1_024_000_000_000;
