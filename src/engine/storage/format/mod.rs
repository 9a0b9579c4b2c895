//! Defines the on-disk formats of logs and manifests, with pure functions that encode and decode them.
//!
//! A log is stored in files (`segment`), each of which holds a series of durable writes (`batch`). A batch contains
//! records (`record`, `record_kind`, `payload`), a list of those records (`directory`), and possibly a confirmation
//! that earlier batches are durable (`witness`). `log_manifest` lists the files of a log, and `node_manifest` holds the
//! identity of a node and lists its logs.

pub mod batch;
pub mod directory;
pub mod log_manifest;
pub(crate) mod manifest_header;
pub(crate) mod names;
pub mod node_manifest;
pub mod payload;
pub mod record;
mod record_kind;
pub mod segment;
pub mod witness;
