//! What replicas do when disk or memory is short. `capacity` has the arithmetic.
//!
//! ```text
//!   space      the log is full                        memory      memory is short
//!   headroom   the next checkpoints may not fit       repacking   memory is full of holes
//! ```

pub(crate) mod headroom;
pub(crate) mod memory;
pub(crate) mod repacking;
pub(crate) mod space;
