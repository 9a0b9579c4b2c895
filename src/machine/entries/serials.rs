//! Serial numbers: the index of an entry, plus a base that grows with each era of its keyspace.

/// The serial numbers of one era of a keyspace: three years of 100,000 entries a second. A group that outruns them may
/// see some again in its next era. The first 900 eras stay below 2^53, so that JSON readers keep them exact.
pub(crate) const ERA_SERIALS: u64 = 10_000_000_000_000;

/// The last era whose numbers fit into 64 bits. Later ones repeat it. Test: `serial_numbers_grow_with_each_era`.
const ERA_MAX: u64 = u64::MAX / ERA_SERIALS - 1;

/// The serial number before the first one of an era.
pub(crate) fn serial_base(era: u64) -> u64 {
    era.min(ERA_MAX) * ERA_SERIALS
}

/// The serial number of the entry at `index`, in the era of the serial number `near`.
#[must_use]
pub const fn serial_at(near: u64, index: u64) -> u64 {
    (near - near % ERA_SERIALS).saturating_add(index % ERA_SERIALS)
}

/// The era of a serial number, such as a version or a fence.
#[must_use]
pub fn era_of(serial: u64) -> u32 {
    u32::try_from(serial / ERA_SERIALS).unwrap_or(u32::MAX)
}
