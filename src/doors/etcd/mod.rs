//! etcd's API of version 3, as gRPC and as JSON on one port, in front of a keyspace of the machine `kv`.
//!
//! ```text
//!   server ── routes ──┬── txn, range ──────┐
//!                │     ├── lease ───────────┼── store: three clients, for writes, renewals and reads
//!            protocol  ├── watch, election ─┤
//!                      └── maintenance ─────┘
//! ```
//!
//! Watches have one thread, and all else another. Several doors can serve one keyspace, and any of them may be killed.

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
mod store;
mod txn;
mod validation;
mod watch;

pub use server::Door;
pub use store::Settings;
