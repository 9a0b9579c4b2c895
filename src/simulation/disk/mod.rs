//! A virtual disk in memory, with the faults of a real one: power cuts, torn writes, writes that falsely report
//! success, and corrupted data.
//!
//! * `virtual_disk`: the handle through which shards and tests use the disk.
//! * `state`: the state that all handles of one disk share.
//! * `namespace`: the names of files and directories.
//! * `contents`: the bytes of one file.
//! * `in_flight_write`: the writes that have not completed.
//! * `fault`: failing operations, and the losses at a power cut.
//! * `options`: the size and the speed of the disk.
//! * `tasks`: runs the futures that use the disk.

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
