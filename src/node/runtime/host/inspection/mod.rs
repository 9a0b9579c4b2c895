//! Finds out the facts about a host that profiles expect, and how to change them. It only reads.
//!
//! All files are read below a root, so that tests can make up a machine. What cannot be read is unknown, with the
//! reason. No default takes its place: a container that hides `/sys` must not look like a host that is well tuned.

mod cores;
mod fix;
mod host;
#[cfg(test)]
mod inspection_tests;

pub use super::root::{HostRoot, Reading};
pub use fix::Fix;
pub use host::InspectedHost;
