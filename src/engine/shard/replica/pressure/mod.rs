//! Decides what replicas do when disk space or memory is short. The calculations are in `shard::capacity`.
//!
//! Each module handles one situation:
//!
//! * `space`: the log is full, or a peer has reported that it is full.
//! * `headroom`: the next checkpoints may not fit on the disk.
//! * `memory`: memory is short.
//! * `repacking`: memory is fragmented.

pub(crate) mod headroom;
pub(crate) mod memory;
pub(crate) mod repacking;
pub(crate) mod space;
