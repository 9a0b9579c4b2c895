//! Defines the components of a replica's state.
//!
//! Every replica has:
//! * `log`: the terms of the entries, and the sizes of the newest entries.
//! * `durability`: which writes are durable.
//! * `held_messages`: outgoing messages that wait for a write.
//! * `memory`: what the other members have acknowledged, which is used to detect disk rollbacks.
//! * `role`: the data that only a leader, a candidate or a follower needs.
//!
//! The data of a role includes:
//! * `progress` (leader): how much of the log each member has.
//! * `recent_bytes` (leader): how fast a member acknowledges entries, which sets the size of its window.
//! * `send_limit` (leader): how much may be sent to a member that has recently accepted no entries.
//! * `waiting_reads` (leader and follower): linearizable reads that wait for their read index.
//!
//! `quorum` computes majorities, and `queue` is a queue type that several components use.
//!
//! Invariants:
//! * No component refers to `Replica`. Each maintains its own invariants. The headers of `log`, `durability` and
//!   `progress` list theirs.
//! * The number of held messages and the number of waiting reads are bounded.

pub(crate) mod durability;
pub(crate) mod held_messages;
pub(crate) mod log;
pub(crate) mod memory;
pub(crate) mod progress;
pub(crate) mod queue;
pub(crate) mod quorum;
pub(crate) mod recent_bytes;
pub(crate) mod role;
pub(crate) mod send_limit;
pub(crate) mod waiting_reads;
