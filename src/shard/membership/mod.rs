//! Creates the replicas of a shard: from a genesis, from the creations in group 0, or from an earlier life of the
//! process.

mod bootstrap;
mod census;
mod creation;
mod identity;
mod invitations;
mod manifest;
mod node_replacement;
mod pending;
mod replica_replacement;
mod restart;
mod sibling_creation;
mod stamps;

pub(crate) use bootstrap::Held;
pub(crate) use census::Origins;
pub(crate) use identity::{Birth, Description, Identity};
pub(crate) use pending::Births;
pub use restart::refusal_of;
pub(crate) use stamps::Kin;
