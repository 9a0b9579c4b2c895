//! Examines and configures the computer and the process that a server runs in.
//!
//! This covers resource limits, CPU cores, memory, the durability of the disk, exclusive use of the data directory,
//! signals and systemd. Most checks run once at startup, before anything depends on their results. Memory, certificates
//! and the data directory are also watched by background threads while the node runs.

pub mod allocator;
pub mod certificates;
mod control_group;
pub mod copy_on_write;
mod devices;
pub mod diagnosis;
pub(crate) mod directory_lock;
pub(crate) mod directory_watch;
pub mod disk_limits;
pub mod disk_probe;
pub(crate) mod helper_cores;
pub mod huge_pages;
pub mod inspection;
pub(crate) mod lock_marker;
pub mod memory;
pub(crate) mod placement;
pub mod resource_limits;
mod root;
pub(crate) mod signal;
pub mod systemd;
pub(crate) mod usage;
