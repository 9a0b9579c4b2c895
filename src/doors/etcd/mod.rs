//! The etcd proxy, called a *door*. It serves version 3 of etcd's API, as gRPC and as JSON on the same port, so that
//! etcd's clients can use Margay unchanged.
//!
//! A door stores nothing. It translates each call into commands and queries for the *store*, which is a keyspace that
//! runs the state machine `kv`. Several doors can serve the same keyspace, and any of them may be killed.
//!
//! ```text
//!   server ── routes ── call ──┬── txn, put_batch, range ─┐
//!                        │     ├── lease, auth ───────────┼── store_access ── store ── sessions
//!                    protocol  ├── watch, election ───────┤
//!                              └── maintenance, snapshot ─┘
//! ```
//!
//! Connections are spread over several threads. Watches run on one additional thread.

mod attendance;
mod auth;
mod call;
mod cluster_latency;
mod compaction;
mod credential;
mod door_state;
mod election;
mod failure;
mod lease;
mod limits;
mod maintenance;
mod members;
mod metrics;
mod passwords;
mod pending_puts;
mod probes;
mod protocol;
mod put_batch;
mod random;
mod range;
mod remaining_counts;
mod required_roles;
mod routes;
mod server;
mod sessions;
mod settings;
mod snapshot;
mod store;
mod store_access;
mod threads;
mod tokens;
mod txn;
mod upload;
mod used_tokens;
mod validation;
mod watch;

pub use server::Door;
pub use settings::{Retention, Settings};
pub use snapshot::{AppliedIndex, ImportedSnapshot, MemberLog, SnapshotError, SnapshotFile};
