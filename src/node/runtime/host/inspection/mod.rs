//! Reads the properties of a host, so that they can be compared with the values that a tuning profile expects. Also
//! suggests fixes, but changes nothing.
//!
//! All kernel files are read relative to a root folder, so that tests can supply a fake host. A value that cannot be
//! read is reported as unknown, with the reason. No default is substituted, because a container that hides `/sys` must
//! not look like a well-tuned host.

mod cores;
mod fix;
mod host;
#[cfg(test)]
mod inspection_tests;

pub use super::root::{HostRoot, Reading};
pub use fix::Fix;
pub use host::InspectedHost;
