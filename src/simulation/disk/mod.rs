//! A virtual disk that crashes, tears writes, lies and decays.
//!
//! ```text
//!   shards ──> virtual_disk ──> state ──┬── names, contents    what is visible, and what is durable
//!                   │                   ├── flight             writes under way
//!                 tasks                 └── fault              what goes wrong, and what a power cut leaves
//! ```

pub(crate) mod contents;
pub mod fault;
pub mod in_flight_write;
pub(crate) mod namespace;
pub mod options;
pub(crate) mod state;
pub mod tasks;
pub mod virtual_disk;

pub use in_flight_write::Completion;
pub use options::DiskOptions;
pub use virtual_disk::VirtualDisk;
