//! Reads a log for inspection tools. `outline` lists the log's batches (durable writes), `flaws` locates damage, and
//! `streams` reads and verifies checkpoints.
//!
//! Nothing here writes, and recovery at the start of a node does not use this module.

pub mod flaws;
pub mod outline;
pub mod streams;
