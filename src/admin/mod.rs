//! The data that the cluster has about itself: the machine of group 0.
//!
//! Not done: the HTTP endpoint for health and metrics.

mod checkpoint;
mod creation;
mod deletions;
mod eras;
mod founding;
mod nodes;
mod placements;
mod places;
mod restoring;
pub mod system;

pub use checkpoint::FrozenSystem;
