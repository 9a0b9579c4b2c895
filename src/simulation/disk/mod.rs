//! A virtual disk in memory, with the faults of a real one: power cuts, torn writes, writes that falsely report
//! success, and corrupted data.
//!
//! ```text
//!   shards ──> virtual_disk ──> state ──┬── namespace, contents   names and bytes, both visible and durable
//!                   │                   ├── in_flight_write       writes that have not completed
//!                   │                   ├── fault                 failing operations, and losses at a power cut
//!                   │                   └── options               size and speed
//!                   └── tasks                                     runs the futures that use the disk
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
