//! Computes serial numbers, which state machines use for versions and fencing tokens.
//!
//! Such numbers must keep growing, but a group's log index can go back in three cases:
//!
//! * An operator forces the group to continue without its quorum.
//! * The group is restored from a backup.
//! * Its keyspace is deleted and created again.
//!
//! In each case, the group begins a new *era* (since cluster version `Rules::READERS`). A serial number is the index of
//! an entry plus a base that grows with each era.

/// The number of serial numbers in one era, which is enough for three years at 100,000 entries per second. A group that
/// uses more may repeat some of them in its next era. The first 900 eras stay below 2^53, so that JSON parsers
/// represent their numbers exactly.
pub(crate) const ERA_SERIALS: u64 = 10_000_000_000_000;

/// The last era whose serial numbers fit into 64 bits. Later eras reuse its numbers.
/// Test: `serial_numbers_grow_with_each_era`.
const ERA_MAX: u64 = u64::MAX / ERA_SERIALS - 1;

/// Returns the base that is added to an index to get its serial number in `era`.
pub(crate) fn serial_base(era: u64) -> u64 {
    era.min(ERA_MAX) * ERA_SERIALS
}

/// Returns the serial number of the entry at `index`. `near` is any serial number of the same era (range of serial
/// numbers), and supplies the era's base.
#[must_use]
pub const fn serial_at(near: u64, index: u64) -> u64 {
    (near - near % ERA_SERIALS).saturating_add(index % ERA_SERIALS)
}

/// Returns the era of a serial number, such as a version or a fencing token. A group begins a new era, with a higher
/// range of serial numbers, whenever its indexes may have gone back.
#[must_use]
pub fn era_of(serial: u64) -> u32 {
    u32::try_from(serial / ERA_SERIALS).unwrap_or(u32::MAX)
}
