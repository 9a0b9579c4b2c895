//! Defines the constants with which a node stays within its *disk budget*: the settings `disk.iops` and
//! `disk.bandwidth`.

/// Percentage of the configured IOPS and bandwidth that a node uses. The margin allows for the file system's own
/// writes, and for a device whose clock differs from the node's.
pub const DISK_BUDGET_PERCENT: u64 = 90;
/// Largest I/O that counts as a single operation. Storage volumes count a larger I/O as several operations.
pub const DISK_OPERATION_BYTES: u64 = 256 << 10;
/// A node may spend this much time's worth of its bandwidth in one burst. The burst keeps the write of a chunk of a
/// checkpoint (snapshot) from delaying the next write of the log.
pub const DISK_BURST_NS: u64 = 10_000_000;
/// Maximum *debt*: the time for which a node must slow down to make up for I/O beyond its disk budget. Any further
/// excess is forgotten.
/// Test: `debt_is_capped`.
pub const DISK_DEBT_NS_MAX: u64 = 1_000_000_000;
/// Maximum time for which a write of the log is held back to stay within the budget. The maximum is also capped at a
/// third of the election timeout. If the budget requires a longer wait, a group that exceeds its share of the budget
/// refuses commands with `Overloaded`.
/// Test: `a_budget_that_is_far_too_low_refuses_load_and_causes_no_election`.
pub const WRITE_HOLD_NS_MAX: u64 = 100_000_000;
/// While the budget's backlog is longer than this, even a group within its share of the budget refuses commands. The
/// limit keeps the debt below [`DISK_DEBT_NS_MAX`], so that no excess is forgotten.
/// Test: `the_budget_holds_for_any_number_of_groups`.
pub const DISK_BACKLOG_NS_MAX: u64 = 400_000_000;
const _: () =
    assert!(WRITE_HOLD_NS_MAX < DISK_BACKLOG_NS_MAX && DISK_BACKLOG_NS_MAX < DISK_DEBT_NS_MAX);
/// While clients yield to a member that is behind, their commands get the budget divided by this number. That is less
/// than the two ninths which reads get at the least, so the member gains ground.
/// Test: `clients_yield_until_a_follower_has_caught_up`.
pub const YIELDING_BUDGET_DIVISOR: u64 = 5;
/// Largest command that may use the *upkeep reserve*. Through that reserve, a congested leader still admits commands
/// that keep something alive or release it. The size fits the largest batch of lease renewals, with user names of up to
/// 100 bytes.
/// Test: `a_release_passes_an_import`.
pub const UPKEEP_COMMAND_BYTES_MAX: usize = 64 << 10;
/// Maximum number of unapplied commands of one group that were admitted through one upkeep reserve. Further ones are
/// treated like any other command.
/// Test: `the_reserve_is_bounded`.
pub const UPKEEP_COMMANDS_MAX: usize = 64;
/// Each of the two kinds of upkeep reserve uses at most the budget divided by this number, in all groups together.
pub const UPKEEP_BUDGET_DIVISOR: u64 = 16;
/// A write counts as delayed if it waits this long for the budget, or takes this long on the device.
pub const WRITE_DELAYED_NS: u64 = 15_000_000;
/// Period over which a shard with a disk budget sums up its write delays. It logs a warning if one cause (the budget or
/// the device) accounts for a fifth of the period.
pub const WRITE_DELAYS_WINDOW_NS: u64 = 5_000_000_000;
/// Minimum time before a shard repeats a warning about write delays with the same cause.
pub const WRITE_DELAYS_REPEAT_NS: u64 = 300_000_000_000;
