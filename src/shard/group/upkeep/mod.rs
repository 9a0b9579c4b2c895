//! Periodic work of a replica that no message triggers.

pub(crate) mod checkpointing;
pub(crate) mod divergence;
pub(crate) mod homing;
pub(crate) mod replacing;
pub(crate) mod rest;
pub(crate) mod room;
pub(crate) mod skipping;
pub(crate) mod taking_over;
pub(crate) mod timers;
pub(crate) mod versions;
