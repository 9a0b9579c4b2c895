//! What the options and the seed decide about a whole run: its keyspaces, its rules, and when an operator raises them.

pub(crate) mod keepers;
pub(crate) mod keyspaces;
pub(crate) mod moves;
pub(crate) mod nodes;
pub mod options;
pub(crate) mod replacements;
pub mod rules_plan;
pub(crate) mod temporary_keyspaces;
pub(crate) mod timing;
