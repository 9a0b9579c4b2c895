//! Reads the properties of a host, so that they can be compared with a *tuning profile*, a list of expected values.
//! Also suggests fixes and the cores for a node, but changes nothing.
//!
//! Kernel files are read relative to a root folder, so that tests can supply a fake host. A property that cannot be
//! read is reported as unknown, with the reason. Assuming a default would be wrong: a container that hides `/sys` could
//! then look like a well-tuned host.

mod cards;
mod core_proposal;
mod cores;
mod disk_paths;
mod fix;
mod host;
mod hypervisor;
#[cfg(test)]
mod inspection_tests;
mod interrupts;
#[cfg(test)]
mod server_tests;

pub use super::root::{HostRoot, Reading};
pub use cards::interfaces_of;
pub use core_proposal::{CoreProposal, ShardCount};
pub use cores::core_list_text;
pub use fix::Fix;
pub use host::InspectedHost;
pub use interrupts::InterruptPlan;
