//! Limits of backups.

/// Most checkpoints that a shard keeps for backups. A further backup waits.
/// Test: `pins_are_limited_and_end_by_themselves`.
pub const BACKUP_PINS_MAX: usize = 8;

/// A checkpoint is kept for this long after its backup last asked for it.
/// Test: `pins_are_limited_and_end_by_themselves`.
pub const BACKUP_PATIENCE_NS: u64 = 30_000_000_000;

/// The lowest rate of a backup, in bytes per second. Its largest piece must not take as long as a pin lasts.
pub const BACKUP_RATE_MIN: u64 = 64 << 10;
const _: () =
    assert!(super::RECORD_BYTES_MAX as u64 / BACKUP_RATE_MIN < BACKUP_PATIENCE_NS / 1_000_000_000);
