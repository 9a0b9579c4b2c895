//! Defines the on-disk formats of logs and manifests, with pure functions that encode and decode them.
//!
//! * `segment` is one file of a log. It holds a series of batches.
//! * `batch` is one durable write. It contains records, a directory, and possibly a witness.
//! * `record`, `record_kind` and `payload` define the records.
//! * `directory` lists the records of a batch.
//! * `witness` confirms that earlier batches are durable.
//! * `log_manifest` lists the files of a log.
//! * `node_manifest` holds the identity of a node, and lists its logs.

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
