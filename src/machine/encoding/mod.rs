//! Encodes, decodes and hashes values.
//!
//! * `codec` has the traits `Encode` and `Decode`.
//! * `pieces` streams large values, so that their encoding need not be in memory all at once.
//! * `digest` hashes the state of a state machine.
//! * `trial` has a flag that tells decoders to discard what they decode, for example when a checkpoint is only being
//!   verified.

pub(crate) mod codec;
pub(crate) mod digest;
pub(crate) mod pieces;
pub(crate) mod trial;
