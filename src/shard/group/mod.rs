//! One replica with its machine. `hosted` is the replica, `means` is what all replicas of a shard share.
//!
//! ```text
//!   command ── proposals ─ admission ──> driver ──> log, followers       leading/   state of a leader
//!   entry   ── driver (effects of raft) ──> applying ──> machine, answers
//!   query   ── queries ─ reads                                           upkeep/    periodic work
//!                                                                        streams/   checkpoints between members
//! ```

pub(crate) mod admission;
pub(crate) mod agenda;
pub(crate) mod answers;
pub(crate) mod applying;
pub(crate) mod aside;
pub(crate) mod chains;
pub(crate) mod checkpoints;
pub(crate) mod driver;
pub(crate) mod events;
pub(crate) mod feeds;
pub(crate) mod hosted;
pub(crate) mod invariants;
pub(crate) mod kin;
pub(crate) mod leading;
pub(crate) mod means;
pub(crate) mod members;
pub(crate) mod proposals;
pub(crate) mod queries;
pub(crate) mod reads;
pub(crate) mod sessions;
pub(crate) mod streams;
pub(crate) mod upkeep;
