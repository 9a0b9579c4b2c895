//! Calculates what still fits on the disk and into memory, so that a node can act before either runs out.
//!
//! Invariant: the code here takes plain numbers and returns decisions. It does no I/O, reads no clock and knows no
//! replica. Its callers, mainly `replica::pressure`, gather the numbers and act on the decisions.

pub(crate) mod cleanup_budget;
pub(crate) mod disk;
pub(crate) mod dropping;
pub(crate) mod fragmentation;
pub(crate) mod load_attempt;
pub(crate) mod marks;
pub(crate) mod memory_allowance;
