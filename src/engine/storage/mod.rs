//! Stores the replicas of a shard (one core of a node) on disk.
//!
//! A durable write costs nearly the same for one record as for many, so all Raft groups of a shard share one log. The
//! log is the only store for replicas: entries, votes and checkpoints (snapshots) are all records in it. It is written
//! in *batches*, each of which is one durable write, into files of a fixed size, the *segments*. The only other files
//! of this module are the *manifests*, small metadata files that are each stored twice:
//!
//! ```text
//!  <data>/manifest.{a,b}              the identity of the node, and the list of its logs
//!  <data>/nodes.{a,b}                 the table of the cluster's nodes
//!  <data>/log-<id>/manifest.{a,b}     the list of the log's segments
//!  <data>/log-<id>/<number>.segment   header · batch · batch · ...
//!                                              └─ header · records · directory · witness · padding
//! ```
//!
//! A batch's *directory* lists its records. Its *witness* confirms that earlier batches became durable, so that
//! recovery can distinguish a torn write from later damage.
//!
//! The modules, in a good order for reading:
//!
//! * `format` defines the bytes, `device` is the interface to the disk, and `manifest` updates the manifests.
//! * `log` is the interface that a shard appends to, configured by `options`. It collects records in `batches`, indexes
//!   and caches them in `memory`, and gets new files from `segments`.
//! * `recovery` reads the log at startup, and passes the result to `log` as the types in `contents`.
//!
//! The storage layer keeps these invariants:
//!
//! * A batch is reported as durable only after all earlier batches are durable.
//! * After a failed write of a batch, nothing more is written to that log until the process restarts.

mod batches;
pub mod contents;
mod device;
pub mod error;
mod format;
pub mod log;
pub mod manifest;
mod memory;
pub mod options;
pub mod recovery;
mod segments;

pub use batches::open_batch;
pub use contents::LogContents;
pub use device::background_io::BackgroundIo;
pub use device::background_io::BackgroundIoBudgets;
pub use device::block::{Block, Pool, Slice};
pub use device::disk::{BlockingJob, ColdTask, Disk, FileAccess, OpenMode, WriteToken};
pub use device::disk_budget::DiskBudget;
#[cfg(test)]
pub(crate) use device::test_disk::TestDisk;
pub use device::{block, disk};
pub use error::StorageError;
pub use format::names::SegmentName;
pub use format::{
    batch, directory, log_manifest, node_manifest, payload, record, segment, witness,
};
pub use log::Log;
pub(crate) use log::ReadyBatches;
pub use log::append::NewEntry;
pub use log::capacity::SpaceLevel;
pub use log::entry_lookup::EntryLookup;
pub use log::kept::LoadedKeptEntries;
pub use log::load::{ChunkReader, LoadedEntries};
pub use log::pinned::PinnedCheckpoint;
pub use log::relocation::{RelocationReason, RelocationSource};
pub use memory::batch_cache::CachedEntries;
pub(crate) use memory::group_table::GroupTable;
pub use memory::index;
pub use memory::kept_addresses::EntryId;
pub use options::{LogOptions, Sequence};
pub use segments::filling::format_log;

pub(crate) use device::disk::memory_left_for_states;
