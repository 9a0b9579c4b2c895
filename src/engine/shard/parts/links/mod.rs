//! A shard's interfaces to the outside: its clock, and its connections to clients, to other nodes and to the other
//! shards of its node. The server and the simulator each implement these interfaces, so both run the same shard code.
//!
//! Invariants:
//!
//! * No call blocks. Sending only queues data.
//! * Messages between two shards of a node arrive in order, and are not lost while the process runs.
//! * Frames for clients and other nodes can be lost, for example when their connection closes.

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
