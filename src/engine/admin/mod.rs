//! The data that the cluster has about itself: the machine of group 0.

mod access;
mod audit;
mod checkpoint;
mod creation;
mod deletions;
mod eras;
mod founding;
mod nodes;
mod placements;
mod places;
#[doc(hidden)]
pub mod recovery;
mod restoring;
pub mod system;

pub use checkpoint::FrozenSystem;
