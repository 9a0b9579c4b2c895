//! The byte formats of a log: pure functions that encode and decode.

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
