//! The engine of Margay: the Raft replicas that run on one core, and the log on disk that they share.
//!
//! A node runs one *shard* (a thread with its own replicas and log) on each core that it uses. The modules are:
//!
//! * `shard`: runs the replicas of one shard.
//! * `storage`: the log of one shard.
//! * `admin`: the state machine of the Raft group that stores the cluster's metadata.
//! * `codes`: the codes and explanations of messages for operators.
//! * `limits`: fixed limits and intervals.
//!
//! Invariants:
//!
//! * The engine does no I/O of its own. It gets a disk, a clock and an outbox (for sending to the network) through
//!   [`shard::Environment`]. `margay-node` supplies the real implementations, and `margay-simulation` supplies
//!   simulated ones.
//! * Each replica and each log belongs to exactly one shard.
//! * A running shard does not wait for the disk. It starts an operation, and receives the result later as an input.
//!
//! This crate is a part of the server. Applications use the crate `margay`.

pub mod admin;
pub mod codes;
pub mod limits;
#[cfg(test)]
mod mutant_tests;
pub mod shard;
pub mod storage;
