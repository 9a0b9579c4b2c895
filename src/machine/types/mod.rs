//! Checks the types of a machine before any data depends on them.
//!
//! The encoding has no names and no marks of types. So some attributes of serde cannot work, and a changed type reads
//! old bytes as something else. Neither fails to compile.
//!
//! ```text
//!   type ── sampling: its Deserialize makes values of each variant ──> shape ── comparison ──> additions, breaks
//!                 └── retracing: its Serialize writes them, and they must read back ──> flaws
//! ```
//!
//! `interface::inspector` does that for a machine. `host::type_state` is what a group remembers and admits.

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
