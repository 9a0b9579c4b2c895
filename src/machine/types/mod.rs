//! Checks the types of a state machine before any data depends on them.
//!
//! The encoding stores neither names nor type tags. That causes two problems, which the compiler does not detect:
//!
//! * Some serde attributes cannot work. This module finds them, and reports them as *flaws*.
//! * A type that has changed misreads old bytes. This module records the structure of the types, called their *shape*,
//!   and compares it with the shape from an older binary.
//!
//! ```text
//!   type ── sampling: its Deserialize builds a value of each variant ──> shape ── comparison ──> additions, breaks
//!                 └── retracing: its Serialize walks these values, which must also decode again ──> flaws
//! ```
//!
//! `interface::inspector` runs these steps for all types of a machine. `host::type_state` holds the shape that a group
//! has stored, and decides which operations the group admits.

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
