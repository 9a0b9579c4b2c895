//! Limits of backups.

/// Most checkpoints that a shard keeps for backups. A further one waits, and a backup that needs more is not of one
/// moment.
/// Test: `pins_are_limited_and_end_by_themselves`.
pub const BACKUP_PINS_MAX: usize = 2_048;

/// A checkpoint is kept for this long after its backup last asked for it.
/// Test: `pins_are_limited_and_end_by_themselves`.
pub const BACKUP_PIN_TIMEOUT_NS: u64 = 30_000_000_000;

/// The longest time for which a leader appends nothing behind the checkpoint of a backup.
/// Test: `a_hold_ends_by_itself`.
pub const BACKUP_HOLD_NS: u64 = 500_000_000;

/// A leader begins no checkpoint of its own for this long after a backup has asked it to prepare.
/// Test: `a_leader_that_prepares_puts_its_own_checkpoints_off_for_a_while`.
pub const BACKUP_QUIET_NS: u64 = 5_000_000_000;

/// How long a piece of a backup waits for a member to send a kept entry that cannot be read here.
/// Test: `a_backup_ends_if_no_member_has_a_damaged_entry`.
pub const BACKUP_REPAIR_TIMEOUT_NS: u64 = 2 * super::KEPT_REPAIR_TIMEOUT_NS;

/// The lowest rate of a backup, in bytes per second. Its largest piece must not take as long as a pin lasts.
pub const BACKUP_RATE_MIN: u64 = 64 << 10;
const _: () = assert!(
    super::RECORD_BYTES_MAX as u64 / BACKUP_RATE_MIN < BACKUP_PIN_TIMEOUT_NS / 1_000_000_000
);
