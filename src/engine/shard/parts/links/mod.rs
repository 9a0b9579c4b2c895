//! The connections of a shard to clients, to other nodes and to the other shards of its node; and the clock.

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
