//! The data that the cluster has about itself: the machine of group 0.

mod access;
mod audit;
mod backup_times;
mod checkpoint;
mod deletions;
mod eras;
mod founding;
mod keyspace_creation;
mod node_replacements;
mod nodes;
mod placements;
mod policies;
#[doc(hidden)]
pub mod recovery;
mod restoring;
pub mod system;

pub use checkpoint::FrozenSystem;
