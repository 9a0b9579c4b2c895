//! The machine under a server: what it allows, which cores it has, how its disk writes, and who else uses the data
//! directory. Most of it is checked once, before anything depends on it.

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
