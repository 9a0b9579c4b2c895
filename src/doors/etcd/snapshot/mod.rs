//! Imports and exports etcd's snapshots, so that data can move between etcd and a Margay keyspace. A snapshot is a file
//! in the format of bbolt, etcd's database, followed by its SHA-256.
//!
//! * Import: `reader` parses the file, and `import` builds from it a state that `margay restore` installs. If the file
//!   comes from an etcd member's directory, `member_log` checks whether it lacks writes.
//! * Export: `export` reads the keyspace, `writer` encodes the file, and the bytes are streamed to
//!   `etcdctl snapshot save`. `stale` covers an export without a leader.
//!
//! `pages` describes bbolt's file format, and `schema` describes how etcd stores its data in it.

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
