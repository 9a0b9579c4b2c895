//! etcd's API of version 3, as gRPC and as JSON on one port, in front of a keyspace of the machine `kv`.
//!
//! ```text
//!   server ── routes ── call ──┬── txn, puts, range ──────┐
//!                        │     ├── lease, auth ───────────┼── acting ── store ── sessions
//!                    protocol  ├── watch, election ───────┤
//!                              └── maintenance, snapshot ─┘
//! ```
//!
//! Connections are spread over `threads`, and watches have one of their own. Several doors can serve one keyspace, and
//! any of them may be killed.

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
