//! The parts of a replica's state. Each keeps its own rules, and none knows the replica.
//!
//! ```text
//!   every replica     log           which terms its entries have
//!                     durability    which writes are durable ──> held   messages that wait for one
//!                     memory        what the others promised
//!   its role          role          what only a leader, a candidate or a follower has to know
//!     a leader        progress      what each member has, and how much it accepts
//!     or follower     waiting_reads
//! ```
//!
//! `quorum` finds majorities for all of them, and `queue` is the list type that most of them use.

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
