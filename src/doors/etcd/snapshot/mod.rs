//! Imports and exports etcd's snapshots, so that data can move between etcd and a `kv` keyspace (the *store*). A
//! snapshot is a file in the format of bbolt, etcd's database, followed by its SHA-256.
//!
//! ```text
//!   file ── reader ── import ──> a state that `margay restore` installs
//!   store ── export ── writer ──> the stream of `etcdctl snapshot save`
//! ```

mod export;
mod import;
mod member_log;
mod pages;
mod reader;
mod schema;
mod stale;
#[cfg(test)]
mod tests;
mod writer;

pub(super) use export::send;
pub use import::{ImportedSnapshot, SnapshotFile};
pub use member_log::{AppliedIndex, MemberLog};
pub use reader::SnapshotError;
