//! Runs the *cold* work of a shard (one of the node's per-core threads). Cold work consists of background tasks that
//! wait, for example for files, timers or DNS, and must not block the shard's event loop.
//!
//! * `io` lets futures submit operations to the I/O driver of their shard.
//! * `disk` implements the engine's `Disk` trait, mostly with these operations.
//! * `blocking_threads` uses helper threads for calls that have no asynchronous form, such as DNS lookups.

pub(crate) mod blocking_threads;
pub(crate) mod disk;
pub(crate) mod io;
// This source file is shared with the client library. It is included by path, so that the runtime does not use the
// client crate.
#[path = "../../../client/look_up.rs"]
mod look_up;
