//! Repairs damaged replicas.

mod forced_recovery;
mod missing_entries;
mod pending;
mod replacement_requests;
mod scrub;
mod skip;

pub(crate) use pending::Mendings;
pub(crate) use scrub::Checks;
pub(crate) use skip::Skips;
