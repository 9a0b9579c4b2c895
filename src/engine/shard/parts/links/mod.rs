//! The connections of a shard to clients, to other nodes and to the other shards of its node; and the clock.

pub(crate) mod address;
pub mod clock;
pub(crate) mod crossing;
pub(crate) mod exit;
pub mod message;
pub mod outbox;
pub(crate) mod peers;
pub(crate) mod principal;
pub(crate) mod question;
pub(crate) mod seams;
pub(crate) mod taps;
