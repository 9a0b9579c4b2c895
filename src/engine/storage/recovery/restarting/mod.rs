//! Prepares a recovered log for new writes, and repairs damaged replicas.
//!
//! * `restart` writes the *restart batch*, the first new write that is appended to the log after a start. It marks
//!   where the writes of earlier runs of the process end.
//! * `roles` decides how each file of the log is used from then on.
//! * `files` opens, writes and syncs the log's files.
//! * `buffered` rewrites data that may exist only in the page cache.
//! * `group` converts each intact replica to the state that the running log needs.
//! * `repair` fills in a damaged replica's missing entries while the log is running.
//! * `options` defines the options and errors of recovery.
//!
//! Invariants:
//!
//! * No other part of recovery writes to the log's data files.
//! * The restart batch is durable before the log accepts any other record.

pub(crate) mod buffered;
pub(crate) mod files;
pub(crate) mod group;
pub(crate) mod options;
mod repair;
pub(crate) mod restart;
pub(crate) mod roles;
