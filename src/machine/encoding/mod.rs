//! Encodes, decodes and hashes values.
//!
//! `codec` has the traits `Encode` and `Decode`. `pieces` streams large values, so that their encoding is never in
//! memory all at once. `digest` hashes a state, and `trial` checks that a checkpoint decodes without keeping its
//! content.
//!
//! ```text
//!   value ── codec ──> bytes ── pieces ──> log, checkpoint ── pieces ──> codec ──> value
//! ```

pub(crate) mod codec;
pub(crate) mod digest;
pub(crate) mod pieces;
pub(crate) mod trial;
