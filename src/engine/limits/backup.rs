//! Defines the limits and timeouts of backups.
//!
//! For a backup, the leader of each group *pins* a checkpoint (snapshot): it keeps the checkpoint until the backup has
//! fetched it. To save all groups at a single point in time, the leaders also *hold*: they briefly stop appending
//! entries. The timeouts ensure that a crashed backup does not block a group.

/// Maximum number of checkpoints that a shard pins for backups. A further pin has to wait until an earlier one ends. So
/// a backup that needs more pins on one shard cannot save all groups at a single point in time.
/// Test: `pins_are_limited_and_end_by_themselves`.
pub const BACKUP_PINS_MAX: usize = 2_048;

/// Maximum number of chunks of one group that a backup requests, or a restore sends, without waiting for a response. A
/// node reads at most this many chunks of one pin at once, and asks the backup to repeat further requests.
/// Test: `a_few_chunks_of_a_pin_are_read_at_once`.
pub const BACKUP_CHUNKS_IN_FLIGHT_MAX: usize = 4;

/// A checkpoint stays pinned for this long after the last request of its backup. If disk space is short, it is released
/// as soon as its group has a newer checkpoint.
/// Test: `pins_are_limited_and_end_by_themselves`.
pub const BACKUP_PIN_TIMEOUT_NS: u64 = 30_000_000_000;

/// Maximum duration of a hold, during which a leader appends no entries.
/// Test: `a_hold_ends_by_itself`.
pub const BACKUP_HOLD_NS: u64 = 500_000_000;

/// Maximum time for which a leader postpones its regular checkpoints after a backup has asked it to prepare for a hold.
/// Test: `a_leader_that_prepares_puts_its_own_checkpoints_off_for_a_while`.
pub const BACKUP_QUIET_NS: u64 = 5_000_000_000;

/// A state machine may keep log entries as part of its state. If such a *kept entry* is unreadable on this node, a
/// backup waits this long for another member to send a copy.
/// Test: `a_backup_ends_if_no_member_has_a_damaged_entry`.
pub const BACKUP_REPAIR_TIMEOUT_NS: u64 = 2 * super::KEPT_REPAIR_TIMEOUT_NS;

/// The lowest rate limit that a backup accepts, in bytes per second. At this rate, a log record of the maximum size
/// must still be transferred before the pin times out.
pub const BACKUP_RATE_MIN: u64 = 64 << 10;
const _: () = assert!(
    super::RECORD_BYTES_MAX as u64 / BACKUP_RATE_MIN < BACKUP_PIN_TIMEOUT_NS / 1_000_000_000
);
