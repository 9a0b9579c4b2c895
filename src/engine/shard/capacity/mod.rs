//! What still fits on the disk and into memory. Everything here takes numbers and returns decisions.
//! `replica::pressure` gathers the numbers, and acts.

pub(crate) mod cleanup_budget;
pub(crate) mod disk;
pub(crate) mod dropping;
pub(crate) mod fragmentation;
pub(crate) mod load_attempt;
pub(crate) mod marks;
pub(crate) mod memory_allowance;
