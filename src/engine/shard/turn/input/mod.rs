//! The inputs of a shard: frames from clients, operators and peers, messages from other shards, and ticks.

pub(crate) mod clients;
pub(crate) mod forwarding;
pub(crate) mod operators;
pub(crate) mod peers;
pub(crate) mod siblings;
pub(crate) mod ticks;
