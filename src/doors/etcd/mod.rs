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

mod acting;
mod attendance;
mod auth;
mod call;
mod compaction;
mod distance;
mod election;
mod failure;
mod lease;
mod limits;
mod maintenance;
mod members;
mod metrics;
mod needs;
mod passwords;
mod probes;
mod protocol;
mod puts;
mod range;
mod remainders;
mod routes;
mod server;
mod sessions;
mod settings;
mod snapshot;
mod store;
mod threads;
mod tokens;
mod txn;
mod upload;
mod validation;
mod watch;

pub use compaction::Retention;
pub use server::Door;
pub use settings::Settings;
pub use snapshot::{Applied, Imported, MemberLog, SnapshotError, SnapshotFile};
