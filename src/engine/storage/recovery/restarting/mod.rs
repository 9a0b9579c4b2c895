//! Prepares a recovered log for new writes, and repairs damaged replicas.
//!
//! * `restart` writes the *restart batch*, which marks where the writes of earlier process runs end. It uses `roles` to
//!   decide how each file of the log is used, and `files` to access the files.
//! * `buffered` rewrites data that may exist only in the page cache.
//! * `group` converts each intact replica to the state that the running log needs.
//! * `repair` fills in a damaged replica's missing entries while the log is running.
//! * `options` defines the options and errors of recovery.
//!
//! Invariants: no other part of recovery writes to the log's data files. The restart batch is durable before the log
//! accepts any other record.

pub(crate) mod buffered;
pub(crate) mod files;
pub(crate) mod group;
pub(crate) mod options;
mod repair;
pub(crate) mod restart;
pub(crate) mod roles;
