//! Draws the plan of a simulated run from its options and its seed, before the run begins. The plan covers the
//! keyspaces, the cluster version, clock drift, and the changes that an operator makes during the run.

pub(crate) mod keepers;
pub(crate) mod keyspaces;
pub(crate) mod moves;
pub(crate) mod nodes;
pub mod options;
pub(crate) mod replacements;
pub mod rules_plan;
pub(crate) mod temporary_keyspaces;
pub(crate) mod timing;
