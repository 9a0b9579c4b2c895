//! The etcd proxy, called a *door*. It serves version 3 of etcd's API, as gRPC and as JSON on the same port, so that
//! etcd's clients can use Margay unchanged.
//!
//! A door has no persistent state. It translates calls into commands and queries for the *store*, which is a Margay
//! keyspace whose replicated state machine is `kv`. Several doors can serve the same store, and any of them may be
//! killed.
//!
//! A request passes through these modules:
//!
//! 1. `server` accepts the connection.
//! 2. `routes` selects the handler by the request's path.
//! 3. `call` runs the handler, and uses `protocol` to decode the request and encode the response.
//! 4. The handlers are in `txn`, `put_batch`, `range`, `lease`, `auth`, `watch`, `election`, `maintenance` and
//!    `snapshot`.
//! 5. `store_access`, `store` and `sessions` carry the commands and queries to the cluster.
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
