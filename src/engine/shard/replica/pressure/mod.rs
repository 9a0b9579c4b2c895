//! Decides what replicas do when disk space or memory is short. The calculations are in `shard::capacity`.
//!
//! ```text
//!   space      the log is full                        memory      memory is short
//!   headroom   the next checkpoints may not fit       repacking   memory is fragmented
//! ```

pub(crate) mod headroom;
pub(crate) mod memory;
pub(crate) mod repacking;
pub(crate) mod space;
