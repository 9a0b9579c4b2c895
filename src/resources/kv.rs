//! Ordered keys with revisions, transactions, leases and a history of changes: the data model of etcd.
//!
//! A new store is at revision 1. Each transaction or ended lease that changes a key adds exactly 1. All keys are in one
//! group.
//!
//! ```
//! use margay_machine::testing::Host;
//! use margay_resources::kv::{Compare, Field, Keys, Kv, Range, Relation, Txn};
//!
//! let mut host = Host::<Kv>::new();
//! let session = host.open();
//! let is_new = Compare::new(Keys::One(b"leader"), Field::Version(0), Relation::Equal);
//! let create = Txn::when(vec![is_new], Txn::put(b"leader", b"n1"), Txn::default());
//! assert!(host.call(session, &create)?.has_succeeded());
//! assert!(!host.call(session, &create)?.has_succeeded());
//! host.query(session, &Range::new(Keys::Prefix(b"lead")), |page| {
//!     assert_eq!(page.map(|it| (it.revision, it.pairs[0].value)), Ok((2, &b"n1"[..])));
//! });
//! # Ok::<(), margay_resources::kv::Refused>(())
//! ```
//!
//! **Outputs hold no values**, so that many commands can be in flight. What a transaction has replaced is read
//! afterwards, at its [`Position`].
//!
//! **After a restore or a recovery** revisions that clients have seen may be lost. The first entry that reaches the
//! machine then moves the revision above all of them and compacts it, so that caches and watches begin again. The
//! opening of a session is such an entry: read in a session, and you never see the state before it.

mod commands;
mod history;
mod keys;
mod leases;
mod machine;
mod queries;
mod reading;
mod transaction;
mod versions;

pub use commands::{
    Committed, Compact, Compare, Field, Grant, Lease, Listen, Moved, Put, Refused, Relation,
    Remaining, Renew, Renewed, Revoke, Stage, Staged, Step, Txn,
};
pub use keys::{Keys, Position};
pub use machine::{Kv, Limits, State};
pub use queries::{
    At, Attached, Change, ChangePage, Changes, Check, Leases, Page, Pair, Range, Standing, Status,
    Value,
};

// These limits decide what an entry comes to, so changing one needs a new version of the machine.

/// The longest key that can be put. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEY_BYTES_MAX: usize = 8 << 10;

/// Steps of a transaction, in all its branches. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const STEPS_MAX: usize = 1_024;

/// Keys that one transaction compares or deletes, and keys of one lease. All groups of a shard wait while they are
/// deleted. Test: `each_limit_of_a_transaction_refuses_it_whole`.
pub const KEYS_AT_ONCE_MAX: usize = 16_384;

/// Leases of one [`Renew`]. Test: `a_renewal_moves_the_end_of_a_lease`.
pub const RENEWALS_MAX: usize = 512;

/// A shorter time to live is raised to this. Test: `a_lease_ends_in_one_revision_in_the_order_of_its_keys`.
pub const TTL_SECONDS_MIN: u64 = 2;

/// A longer time to live is refused. Test: `a_renewal_moves_the_end_of_a_lease`.
pub const TTL_SECONDS_MAX: u64 = 9_000_000_000;

/// Sessions that have a [`Stage`] waiting. Test: `a_large_transaction_comes_in_two_pieces`.
pub const STAGED_MAX: usize = 64;

#[cfg(test)]
mod kv_tests;
