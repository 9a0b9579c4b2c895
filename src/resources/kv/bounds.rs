//! The limits of the `kv` machine. They affect the result of applying a log entry, and all replicas must get the same
//! result. Changing a limit therefore needs a new version of the machine.
//!
//! There are two kinds of transactions:
//!
//! * A *plain* transaction is a `Txn` that is not wrapped in a `Transaction`.
//! * A `Transaction` wraps a `Txn`, and allows longer keys and more keys. If it is *uploaded* (sent in pieces with
//!   `Upload`), the number of its steps is limited only by the size of the upload.

use serde::{Deserialize, Deserializer, de};

/// The maximum length, in bytes, of a key that a plain [`Txn`](super::Txn) can put. Test:
/// `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEY_BYTES_MAX: usize = 8 << 10;

/// The maximum number of steps of a plain `Txn`, counting all branches. Test:
/// `each_limit_of_a_transaction_refuses_it_whole`.
pub const STEPS_MAX: usize = 1_024;

/// The maximum number of keys that a plain `Txn` compares and deletes, in total. A plain `Txn` also cannot attach a key
/// to a lease that has this many keys. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEYS_AT_ONCE_MAX: usize = 16_384;

/// The maximum number of leases in one [`Renew`](super::Renew) or `RenewAs`. Test:
/// `a_renewal_moves_the_end_of_a_lease`.
pub const RENEWALS_MAX: usize = 512;

/// The maximum number of puts in one [`PutAs`](super::PutAs). Test: `joined_puts_end_as_each_would_alone`.
pub const PUTS_MAX: usize = 64;

/// The minimum time to live of a lease. A shorter time is raised to this value. Test:
/// `a_lease_ends_in_one_revision_in_the_order_of_its_keys`.
pub const TTL_SECONDS_MIN: u64 = 2;

/// The maximum time to live of a lease. A grant with a longer time is refused. Test:
/// `a_renewal_moves_the_end_of_a_lease`.
pub const TTL_SECONDS_MAX: u64 = 9_000_000_000;

/// The highest value of the option `first_revision`, which sets the revision at which a store begins. Test:
/// `a_store_can_begin_above_the_revisions_of_another`.
pub const FIRST_REVISION_MAX: u64 = 1_000_000_000_000_000;

/// The maximum number of sessions that have sent the first piece of a transaction with [`Stage`](super::Stage), and not
/// yet the rest. Test: `a_large_transaction_comes_in_two_pieces`.
pub const STAGED_MAX: usize = 64;

/// The maximum length, in bytes, of a key that a [`Transaction`](super::Transaction) can put. It is small enough that
/// two such keys, each with the first 128 KiB of its value, fit into one page of a query's answer. Test:
/// `the_longest_keys_fit_into_pages`.
pub const LONG_KEY_BYTES_MAX: usize = 120 << 10;

/// The maximum number of steps of a [`Transaction`](super::Transaction) that is sent as one command. The limit ensures
/// that the results of all steps fit into the command's output. A longer transaction must be sent with `Upload`. Test:
/// `a_transaction_of_any_length_is_uploaded`.
pub const DIRECT_STEPS_MAX: usize = 400;

/// The limit, in bytes, on the total size of the uploads of all sessions. A piece that would exceed it is refused.
/// Test: `uploads_share_a_limit_and_old_ones_make_way`.
pub const UPLOAD_BYTES_MAX: usize = 256 << 20;

/// The maximum length, in bytes, of the name of a user or a role. Test: `accounts_have_limits`.
pub const NAME_BYTES_MAX: usize = 1 << 10;

/// The maximum size of a user's list of roles, and of a role's list of permissions. Test: `accounts_have_limits`.
pub(super) const ACCOUNT_BYTES_MAX: usize = 512 << 10;

/// The maximum length of a password hash. A bcrypt hash has 60 bytes. Test: `accounts_have_limits`.
pub(super) const HASH_BYTES_MAX: usize = 128;

/// The maximum number of valid tokens. A further login revokes the token that would expire first. Test:
/// `tokens_end_when_idle_or_too_many`.
pub(super) const TOKENS_MAX: usize = 65_536;

/// The maximum number of tokens in one [`KeepTokens`](super::KeepTokens) or `KeepTokensFor`. Further tokens are
/// ignored. It is also the maximum number of expired tokens that are removed in one batch.
pub const TOKENS_AT_ONCE_MAX: usize = 2_048;

/// Deserializes the option `first_revision`, and checks its range.
pub(super) fn first_revision<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    match u64::deserialize(deserializer)? {
        revision @ 1..=FIRST_REVISION_MAX => Ok(revision),
        _ => Err(de::Error::custom("first_revision is out of range")),
    }
}
