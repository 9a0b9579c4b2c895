//! Stores Raft replicas on disk.
//!
//! A node runs one *shard* (thread) on each core that it uses. A durable write costs nearly the same for one record as
//! for many, so all Raft groups of a shard share one log. Entries, votes and checkpoints (snapshots) are all records in
//! that log.
//!
//! The log is written in *batches*, each of which is one durable write. Batches are stored in files of a fixed size,
//! the *segments*. Small metadata files, the *manifests*, are each stored twice:
//!
//! ```text
//!  <data>/manifest.{a,b}              the identity of the node, and the list of its logs
//!  <data>/nodes.{a,b}                 the table of the cluster's nodes
//!  <data>/log-<id>/manifest.{a,b}     the list of the log's segments
//!  <data>/log-<id>/<number>.segment   a header, followed by batches
//! ```
//!
//! A batch consists of a header, records, a directory, an optional witness, and padding. The *directory* lists the
//! records. The *witness* confirms that earlier batches became durable, so that recovery can distinguish a torn write
//! from later damage.
//!
//! The modules, in a good order for reading:
//!
//! * `format` defines the layout of the bytes on disk.
//! * `device` is the interface to the disk.
//! * `manifest` reads and updates the manifests.
//! * `log` is the interface that a shard appends to, and `options` holds its settings.
//! * `batches` collects records into batches.
//! * `memory` has the in-memory indexes and the cache.
//! * `segments` creates, recycles and deletes segment files.
//! * `background` limits the rate of the I/O for which no client waits.
//! * `recovery` reads the log at startup, and `contents` defines the result that it passes to `log`.
//!
//! The storage layer keeps these invariants:
//!
//! * A batch is reported as durable only after all earlier batches are durable.
//! * After a failed write of a batch, that log submits no further batch until the process restarts.

mod background;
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

pub(crate) use background::AllowanceLimit;
pub use background::{BackgroundIo, BackgroundScheduler, IoClass, LogActivity, ShardAllowance};
pub use batches::open_batch;
pub use contents::LogContents;
pub use device::block::{Block, Pool, Slice};
pub use device::disk::{BlockingJob, ColdTask, Disk, FileAccess, OpenMode, WriteToken};
pub use device::disk_budget::DiskBudget;
pub(crate) use device::disk_budget::UpkeepKind;
pub(crate) use device::recent_count::LastCounted;
#[cfg(test)]
pub(crate) use device::test_disk::{TestDisk, run};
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

pub(crate) use device::disk::memory_left_for_group;
pub use device::retried_read::{is_process_error, is_shortage};
