//! The data that the cluster has about itself: the machine of group 0.
//!
//! Not done: changes of members and placement, and the HTTP endpoint for health and metrics.

mod checkpoint;
mod deletions;
mod founding;
mod nodes;
mod places;
pub mod system;

pub use checkpoint::FrozenSystem;
