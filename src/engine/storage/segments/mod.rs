//! The files of segments: how they are created, filled, reused and removed.

pub(crate) mod filling;
pub(crate) mod spare_state;
pub(crate) mod spare_trimmer;
pub(crate) mod spares;
pub(crate) mod surplus;
