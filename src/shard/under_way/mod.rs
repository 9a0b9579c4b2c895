//! Operations that a shard has started and must remember until they are finished.

pub(crate) mod births;
pub(crate) mod claim;
pub(crate) mod hops;
pub(crate) mod mendings;
pub(crate) mod sibling_births;
pub(crate) mod surveys;
