//! A shard's interfaces to the outside: its connections to clients, to other nodes and to the other shards of its node,
//! and its clock. The server and the simulator each implement the traits, so both run the same shard code.
//!
//! Invariants:
//!
//! * No call blocks. Sending only queues data.
//! * Messages between two shards of a node arrive in order, and are not lost while the process runs.
//! * Frames for clients and other nodes can be lost: they are dropped if their connection is closed.

pub(crate) mod address;
pub mod clock;
pub(crate) mod environment;
pub(crate) mod gather_query;
pub mod message;
pub mod outbox;
pub(crate) mod peers;
pub(crate) mod principal;
pub(crate) mod shard_outbox;
pub(crate) mod sibling_window;
pub(crate) mod taps;
