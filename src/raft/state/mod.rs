//! Defines the components of a replica's state.
//!
//! ```text
//!   every replica   log             the terms of the entries, and the sizes of the newest ones
//!                   durability      which writes are durable
//!                   held_messages   outgoing messages that wait for a write
//!                   memory          what the other members have acknowledged, to detect disk rollbacks
//!                   role            the data that only a leader, a candidate or a follower needs
//!   a leader        progress        how much of the log each member has
//!                   send_limit      how much the leader may send to a member that rejects entries
//!   a leader or     waiting_reads   linearizable reads that wait for their read index
//!     a follower
//! ```
//!
//! `quorum` computes majorities, and `queue` is a queue type that several components use.
//!
//! Invariants:
//! * No component refers to `Replica`. Each maintains its own invariants, which `log`, `durability` and `progress` list
//!   in their headers.
//! * The numbers of held messages and of waiting reads are bounded.

pub(crate) mod durability;
pub(crate) mod held_messages;
pub(crate) mod log;
pub(crate) mod memory;
pub(crate) mod progress;
pub(crate) mod queue;
pub(crate) mod quorum;
pub(crate) mod role;
pub(crate) mod send_limit;
pub(crate) mod waiting_reads;
