//! The members of a running group.
//!
//! A leader changes them when group 0 wants others (`reconfiguration`), or when one must be replaced
//! (`replica_replacement`). `next_step` decides how, and `removal_proofs` tells those that are gone. `stamps` makes
//! sure that peers mean the same group.

mod next_step;
pub(crate) mod reconfiguration;
pub(crate) mod removal_proofs;
pub(crate) mod replica_replacement;
pub(crate) mod stamps;
