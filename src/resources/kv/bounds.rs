//! These limits decide what an entry comes to, so changing one needs a new version of the machine.

use serde::{Deserialize, Deserializer, de};

/// The longest key that a plain [`Txn`](super::Txn) can put. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEY_BYTES_MAX: usize = 8 << 10;

/// Steps of a plain transaction, in all its branches. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const STEPS_MAX: usize = 1_024;

/// Keys that one plain transaction compares or deletes, and keys that it can give one lease.
/// Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEYS_AT_ONCE_MAX: usize = 16_384;

/// Leases of one [`Renew`](super::Renew). Test: `a_renewal_moves_the_end_of_a_lease`.
pub const RENEWALS_MAX: usize = 512;

/// Puts of one [`PutAs`](super::PutAs). Test: `joined_puts_end_as_each_would_alone`.
pub const PUTS_MAX: usize = 64;

/// A shorter time to live is raised to this. Test: `a_lease_ends_in_one_revision_in_the_order_of_its_keys`.
pub const TTL_SECONDS_MIN: u64 = 2;

/// A longer time to live is refused. Test: `a_renewal_moves_the_end_of_a_lease`.
pub const TTL_SECONDS_MAX: u64 = 9_000_000_000;

/// The highest revision at which a store can begin. Test: `a_store_can_begin_above_the_revisions_of_another`.
pub const FIRST_REVISION_MAX: u64 = 1_000_000_000_000_000;

/// Sessions that have a [`Stage`](super::Stage) waiting. Test: `a_large_transaction_comes_in_two_pieces`.
pub const STAGED_MAX: usize = 64;

/// The longest key of a [`Transaction`](super::Transaction). A page has room for two such keys and their values.
/// Test: `the_longest_keys_fit_into_pages`.
pub const LONG_KEY_BYTES_MAX: usize = 120 << 10;

/// Steps whose results fit into an output. A longer [`Transaction`](super::Transaction) is uploaded.
/// Test: `a_transaction_of_any_length_is_uploaded`.
pub const DIRECT_STEPS_MAX: usize = 400;

/// The size of all uploads together. Test: `uploads_share_a_limit_and_old_ones_make_way`.
pub const UPLOAD_BYTES_MAX: usize = 256 << 20;

/// The longest name of a user or a role. Test: `accounts_have_limits`.
pub const NAME_BYTES_MAX: usize = 1 << 10;

/// The size of a user's list of roles, or of a role's permissions. Test: `accounts_have_limits`.
pub(super) const ACCOUNT_BYTES_MAX: usize = 512 << 10;

/// The longest hash of a password. Those of bcrypt have 60 bytes. Test: `accounts_have_limits`.
pub(super) const HASH_BYTES_MAX: usize = 128;

/// Tokens that are valid at once. A further login ends the one that has been idle for longest.
/// Test: `tokens_end_when_idle_or_too_many`.
pub(super) const TOKENS_MAX: usize = 65_536;

/// Tokens of one [`KeepTokens`](super::KeepTokens). Further ones are passed over.
pub const TOKENS_AT_ONCE_MAX: usize = 2_048;

/// Reads the option of this name.
pub(super) fn first_revision<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    match u64::deserialize(deserializer)? {
        revision @ 1..=FIRST_REVISION_MAX => Ok(revision),
        _ => Err(de::Error::custom("first_revision is out of range")),
    }
}
