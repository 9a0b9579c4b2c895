//! The `kv` state machine, which has the data model of etcd: ordered keys with revisions, transactions, leases and a
//! history of changes.
//!
//! A *store* is the state of one such machine. All of its keys are in one Raft group. By default, a new store is at
//! revision 1. Each transaction that changes a key increases the revision by exactly 1, and so does the end of a lease
//! that has keys.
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
//! **The output of a transaction contains no values.** This keeps outputs small, so that many commands can be in
//! flight. To get the values that a transaction has replaced, read them from the history afterwards, at the
//! transaction's [`Position`].
//!
//! **The revision can jump.** A restore from a backup can lose revisions that clients have seen. So can a forced
//! recovery, which restarts a group that has lost its quorum. At the next log entry, the store therefore jumps above
//! all those revisions and compacts its history. This makes caches and watches start over.
//!
//! * Opening a session writes a log entry, so a client that reads in a new session never sees the state before the
//!   jump.
//! * A new store also starts with a jump if it reuses the name of a deleted store.
//! * An `Import` can choose to keep its revision.
//!
//! **Users and roles** work as in etcd. While authentication is enabled, operations such as `Txn` and `Range` are
//! refused, because they do not name their caller. Use the operations that do, most of which are wrapped in [`As`].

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
mod privileges;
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
pub use caller_operations::{Follow, Overview, Pin, Pinned, Situation};
pub use commands::{
    Committed, Compact, Compare, Field, FreeRoom, Grant, Lease, Listen, Moved, Put, PutAs, Refused,
    Relation, Remaining, Renew, RenewAs, Renewed, Revoke, Stage, Staged, Step, Transaction, Txn,
};
pub use grace_operations::{Attend, Attendance, Attended, GrantWithGrace};
pub use import::Import;
pub use keys::{Keys, Position};
pub use machine::{Kv, Limits};
#[doc(hidden)]
pub use privileges::bypasses_users;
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
