//! etcd's API of version 3, as gRPC and as JSON on one port, in front of a keyspace of the machine `kv`.
//!
//! ```text
//!   server ── routes ──┬── txn, range ──────┐
//!                │     ├── lease ───────────┼── store ── sessions: for renewals, and for each thread
//!            protocol  ├── watch, election ─┤
//!                      └── maintenance ─────┘
//! ```
//!
//! Connections are spread over `threads`, and watches have one of their own. Several doors can serve one keyspace, and
//! any of them may be killed.

mod election;
mod failure;
mod lease;
mod limits;
mod maintenance;
mod metrics;
mod probes;
mod protocol;
mod range;
mod routes;
mod server;
mod sessions;
mod store;
mod threads;
mod txn;
mod validation;
mod watch;

pub use server::Door;
pub use store::Settings;
