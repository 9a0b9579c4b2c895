//! The engine of Margay: all replicas of one core, and the log that they share.
//!
//! Nothing here talks to Linux. A disk, a clock and an outbox come in as [`shard::Environment`]: `margay-node` brings
//! the real ones, and `margay-simulation` virtual ones.
//!
//! This crate is a part of the server. Programs use the crate `margay`.

pub mod admin;
pub mod codes;
pub mod limits;
#[cfg(test)]
mod mutant_tests;
pub mod shard;
pub mod storage;
