//! What still fits on the disk and into memory. Everything here takes numbers and returns decisions.
//! `replica::pressure` gathers the numbers, and acts.

pub(crate) mod attempt;
pub(crate) mod copies;
pub(crate) mod disk;
pub(crate) mod dropping;
pub(crate) mod freeing;
pub(crate) mod holes;
pub(crate) mod marks;
