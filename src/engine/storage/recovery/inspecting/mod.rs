//! Reads a log for inspection tools.
//!
//! * `outline` lists the log's batches (durable writes).
//! * `flaws` locates damage.
//! * `streams` reads and verifies checkpoints (snapshots).
//!
//! Nothing here writes to the disk. A starting node does not use this module.

pub mod flaws;
pub mod outline;
pub mod streams;
