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
//! opening of a session is such an entry: read in a session, and you never see the state before it. A keyspace
//! that gets the name of a deleted one begins in the same way.
//!
//! **Users and roles** are those of etcd. While they are enabled, an operation must name its caller with [`As`].

mod accounts;
mod auth;
mod auth_operations;
mod bounds;
mod caller_operations;
mod commands;
mod grace;
mod grace_operations;
mod history;
mod import;
mod keys;
mod lease_commands;
mod leases;
mod machine;
mod operations;
mod past_versions;
mod queries;
mod query_answers;
mod rights;
mod sequence;
mod space_policy;
mod state;
mod tokens;
mod transaction;
mod transaction_commands;
mod upload_operations;
mod uploads;
mod versions;
mod versions_encoding;

pub use auth::{
    Access, As, Authorize, Caller, Denial, KeepTokens, KeepTokensFor, Login, Manage, Names,
    PasswordOf, Permission, Permissions, Salt, TokenHash,
};
pub use bounds::{
    DIRECT_STEPS_MAX, FIRST_REVISION_MAX, KEY_BYTES_MAX, KEYS_AT_ONCE_MAX, LONG_KEY_BYTES_MAX,
    NAME_BYTES_MAX, PUTS_MAX, RENEWALS_MAX, STAGED_MAX, STEPS_MAX, TOKENS_AT_ONCE_MAX,
    TTL_SECONDS_MAX, TTL_SECONDS_MIN, UPLOAD_BYTES_MAX,
};
pub use caller_operations::{Follow, Overview, Pin, Pinned, PutAs, RenewAs, Situation};
pub use commands::{
    Committed, Compact, Compare, Field, FreeRoom, Grant, Lease, Listen, Moved, Put, Refused,
    Relation, Remaining, Renew, Renewed, Revoke, Stage, Staged, Step, Transaction, Txn,
};
pub use grace_operations::{Attend, Attendance, Attended, GrantWithGrace};
pub use import::Import;
pub use keys::{Keys, Position};
pub use machine::{Kv, Limits};
pub use queries::{
    At, Attached, Change, ChangePage, Changes, Check, Leases, Page, Pair, Range, Standing, Status,
    Value,
};
pub use state::State;
pub use uploads::{LaterSteps, Upload, Uploaded};

#[cfg(test)]
mod auth_tests;
#[cfg(test)]
mod grace_tests;
#[cfg(test)]
mod kv_tests;
#[cfg(test)]
mod large_tests;
#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod space_policy_tests;
#[cfg(test)]
mod versions_tests;
