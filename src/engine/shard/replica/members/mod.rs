//! The members of a running group.
//!
//! A leader changes them when group 0 wants others (`reconfiguration`), or when one must be replaced
//! (`replica_replacement`). `next_step` decides how, and `proofs` tells those that are gone. `stamps` makes sure that
//! peers mean the same group.

mod next_step;
pub(crate) mod proofs;
pub(crate) mod reconfiguration;
pub(crate) mod replica_replacement;
pub(crate) mod stamps;
