//! The engine of Margay: the Raft replicas that run on one core, and the log on disk that they share.
//!
//! A node runs one *shard* on each core that it uses. `shard` runs the replicas of such a shard, and `storage` is its
//! log. `admin` is the state machine of group 0, the Raft group that stores the cluster's metadata. `codes` has the
//! codes of messages for operators, and `limits` has limits and intervals.
//!
//! Invariants:
//!
//! * The engine does not call Linux. It gets a disk, a clock and an outbox (for sending to the network) through
//!   [`shard::Environment`]. `margay-node` supplies the real implementations, and `margay-simulation` virtual ones.
//! * Each replica and each log belongs to exactly one shard.
//! * A shard never blocks. The result of a disk operation reaches it later, as an input.
//!
//! This crate is a part of the server. Applications use the crate `margay`.

pub mod admin;
pub mod codes;
pub mod limits;
#[cfg(test)]
mod mutant_tests;
pub mod shard;
pub mod storage;
