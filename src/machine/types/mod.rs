//! Checks the types of a state machine before any data depends on them.
//!
//! The encoding stores neither names nor type tags. That causes two problems, which the compiler does not detect:
//!
//! * Some serde attributes cannot work. This module finds them, and reports them as *flaws*.
//! * A type that has changed misreads old bytes. This module records the structure of the types, called their *shape*,
//!   and compares it with the shape from an older binary.
//!
//! The work has three steps:
//!
//! 1. `sampling` uses a type's `Deserialize` to build a sample value of each variant. This reveals the shape.
//! 2. `retracing` walks through each sample with the type's `Serialize`, to find flaws.
//! 3. `comparison` lists the compatible and the incompatible differences between two shapes.
//!
//! `interface::inspector` runs the first two steps for the types of a machine, and checks that the encoded samples
//! decode again. `host::type_state` holds the shape that a Raft group has stored, and decides which operations the
//! group admits.

#![cfg_attr(
    not(feature = "postcard"),
    allow(dead_code, reason = "only types of serde can be inspected")
)]

pub(crate) mod comparison;
pub(crate) mod flaw;

pub(crate) mod retracing;
pub(crate) mod sampling;
#[cfg(feature = "postcard")]
mod sampling_serde;
pub(crate) mod shape;
