//! These limits decide what an entry comes to, so changing one needs a new version of the machine.

use serde::{Deserialize, Deserializer, de};

/// The longest key that can be put. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEY_BYTES_MAX: usize = 8 << 10;

/// Steps of a transaction, in all its branches. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const STEPS_MAX: usize = 1_024;

/// Keys that one transaction compares or deletes, and keys of one lease. All groups of a shard wait while they are
/// deleted. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEYS_AT_ONCE_MAX: usize = 16_384;

/// Leases of one [`Renew`](super::Renew). Test: `a_renewal_moves_the_end_of_a_lease`.
pub const RENEWALS_MAX: usize = 512;

/// A shorter time to live is raised to this. Test: `a_lease_ends_in_one_revision_in_the_order_of_its_keys`.
pub const TTL_SECONDS_MIN: u64 = 2;

/// A longer time to live is refused. Test: `a_renewal_moves_the_end_of_a_lease`.
pub const TTL_SECONDS_MAX: u64 = 9_000_000_000;

/// The highest revision at which a store can begin. Test: `a_store_can_begin_above_the_revisions_of_another`.
pub const FIRST_REVISION_MAX: u64 = 1_000_000_000_000_000;

/// Sessions that have a [`Stage`](super::Stage) waiting. Test: `a_large_transaction_comes_in_two_pieces`.
pub const STAGED_MAX: usize = 64;

/// Reads the option of this name.
pub(super) fn first_revision<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    match u64::deserialize(deserializer)? {
        revision @ 1..=FIRST_REVISION_MAX => Ok(revision),
        _ => Err(de::Error::custom("first_revision is out of range")),
    }
}
