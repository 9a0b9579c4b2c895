//! Receives the inputs of a shard, and passes each input to the component that handles it.
//!
//! This folder handles frames from clients, operators and peers (shards of other nodes), messages from siblings (other
//! shards of this node), and clock ticks.

pub(crate) mod clients;
pub(crate) mod forwarding;
pub(crate) mod operators;
pub(crate) mod peers;
pub(crate) mod siblings;
pub(crate) mod ticks;
