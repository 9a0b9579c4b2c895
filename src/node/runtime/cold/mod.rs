//! Runs a shard's *cold* work: background tasks that wait for files, and must not block the shard's event loop.
//!
//! * `io` lets futures submit operations to the I/O driver of their shard.
//! * `disk` implements the engine's `Disk` trait with these operations.
//! * `blocking_threads` runs calls that have no asynchronous form, such as DNS lookups, on helper threads.

pub(crate) mod blocking_threads;
pub(crate) mod disk;
pub(crate) mod io;
// The client library resolves names with the same file. It is included by path, so that the runtime does not use the
// client crate.
#[path = "../../../client/look_up.rs"]
mod look_up;
