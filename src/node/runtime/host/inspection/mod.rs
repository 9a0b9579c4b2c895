//! Reads the properties of a host, so that they can be compared with a *tuning profile*, a list of expected values.
//! Also suggests fixes, but changes nothing.
//!
//! Kernel files are read relative to a root folder, so that tests can supply a fake host. A property that cannot be
//! read is reported as unknown, with the reason. Assuming a default would be wrong: a container that hides `/sys` could
//! then look like a well-tuned host.

mod cores;
mod fix;
mod host;
#[cfg(test)]
mod inspection_tests;

pub use super::root::{HostRoot, Reading};
pub use fix::Fix;
pub use host::InspectedHost;
