//! Work that a shard does for all its groups together.

pub(crate) mod checking;
pub(crate) mod damage;
pub(crate) mod divergence;
pub(crate) mod feeds;
pub(crate) mod homing;
pub(crate) mod mending;
pub(crate) mod recovering;
pub(crate) mod rest;
pub(crate) mod room;
pub(crate) mod silent_disk;
pub(crate) mod stamps;
pub(crate) mod versions;
