//! The log of a shard. It is the only store: entries, votes, copies and checkpoints are records in it. The only other
//! files are the manifests.
//!
//! ```text
//!  <data>/manifest.{a,b}              the node
//!  <data>/log-<id>/manifest.{a,b}     the live segments
//!  <data>/log-<id>/<number>.segment   header · batch · batch · ...
//!                                              └─ header · records · directory · witness · padding
//! ```
//!
//! Reading order: `format` defines the bytes, and `device` writes them. A shard appends to `log`, which fills
//! `batches`, remembers in `memory` what they hold, and writes them to `segments`. `recovery` reads the log that an
//! earlier process life left. `contents` is what recovery passes to `log`.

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
