//! Defines the interface through which storage accesses a disk.
//!
//! The same storage code must run on Linux and in the simulator. The node's `runtime` implements the interface with
//! real files. The simulator implements it with a virtual disk that can crash. Each shard (one core of a node, with its
//! own log) has its own handle.
//!
//! I/O operations take one of two forms:
//!
//! * The **hot** path is `write_durable`. It starts the write of a batch of log records, and returns at once. The shard
//!   receives the completion as an event, and passes it to `Log::on_written`. Until then, the [`Slice`] keeps the bytes
//!   in memory.
//! * All other operations are **cold**, and return futures that the shard's event loop polls. They serve, for example,
//!   recovery, the preparation of new log files, and reads of checkpoints and old entries.
//!
//! Disks may use direct I/O, so all offsets, lengths and buffers of reads and writes are aligned to `WRITE_UNIT_BYTES`.

use crate::limits::MemoryUse;
use crate::storage::background::{BackgroundIo, IoClass};
use crate::storage::device::block::{Block, Slice};
use crate::storage::device::disk_budget::DiskBudget;
use margay_types::GroupId;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Identifies a durable write that is in flight, by the sequence number of the batch that it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WriteToken(pub u64);

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens a file that must exist.
    Existing,
    /// Creates a file that must not exist.
    New,
}

/// Whether reads and writes go through the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// Direct I/O, which bypasses the page cache. After a sync, reads return only data that is durable.
    Direct,
    /// Buffered I/O through the page cache. After a failed sync, reads may return cached bytes that are not on the
    /// disk, even after the process restarts. A later sync does not write those bytes.
    Buffered,
}

/// A background task, off the hot path. The shard's event loop polls it.
pub type ColdTask = Pin<Box<dyn Future<Output = ()>>>;

/// A long computation for `Disk::spawn_blocking`. It may wait for the shard to consume its output only if
/// `Disk::HAS_THREADS` is true.
pub type BlockingJob = Box<dyn FnOnce() + Send>;

/// The file operations that storage needs. The trait also provides timers, background tasks and memory accounting. A
/// value of this trait is a handle that is cheap to clone, and belongs to one shard's thread.
pub trait Disk: Clone + 'static {
    /// Handle of an open file.
    type File: Clone + 'static;

    /// Returns whether this disk opens its files for direct or for buffered I/O.
    fn access(&self) -> FileAccess {
        FileAccess::Direct
    }

    /// Starts a write of `bytes` at `offset_bytes` that completes only when the data is durable. The event loop then
    /// delivers `token` to the shard, with the number of bytes written or the error.
    fn write_durable(&self, file: &Self::File, offset_bytes: u64, bytes: Slice, token: WriteToken);

    /// Opens a file for reads and writes.
    fn open(&self, path: &Path, mode: OpenMode) -> impl Future<Output = io::Result<Self::File>>;

    /// Returns the length of an open file, in bytes.
    fn size_bytes(&self, file: &Self::File) -> impl Future<Output = io::Result<u64>>;

    /// Allocates disk space for the first `size_bytes` of a file, without changing the data that is already written.
    /// Fails with `Unsupported` on some file systems.
    fn allocate(&self, file: &Self::File, size_bytes: u64) -> impl Future<Output = io::Result<()>>;

    /// Frees the disk space of a range of a file whose data is no longer needed.
    fn punch_hole(
        &self,
        file: &Self::File,
        offset_bytes: u64,
        size_bytes: u64,
    ) -> impl Future<Output = io::Result<()>>;

    /// Fills `buffer` from the file, starting at `offset_bytes`. Returns the number of bytes read, and the buffer. A
    /// read is short only at the end of the file.
    fn read(
        &self,
        file: &Self::File,
        offset_bytes: u64,
        buffer: Block,
    ) -> impl Future<Output = (io::Result<usize>, Block)>;

    /// Writes without making the data durable. Returns the number of bytes written.
    fn write(
        &self,
        file: &Self::File,
        offset_bytes: u64,
        bytes: Slice,
    ) -> impl Future<Output = io::Result<usize>>;

    /// Makes everything written to the file durable, including its length.
    fn sync(&self, file: &Self::File) -> impl Future<Output = io::Result<()>>;

    /// Makes the names in a directory durable. Until then, a new file may disappear in a crash.
    fn sync_directory(&self, path: &Path) -> impl Future<Output = io::Result<()>>;

    /// Creates a directory. It is not an error if the directory exists.
    fn create_directory(&self, path: &Path) -> impl Future<Output = io::Result<()>>;

    /// Returns the names of the files in a directory, sorted.
    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<String>>>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>>;

    /// Returns the number of free bytes in the file system that contains `path`.
    fn free_bytes(&self, path: &Path) -> impl Future<Output = io::Result<u64>>;

    /// Returns the current memory use of the process, and its limit. The call must be cheap. If the result is `None`,
    /// the shard assumes that there is enough memory.
    fn memory(&self) -> Option<MemoryUse> {
        None
    }

    /// Like [`Self::memory`], but for the jobs of [`Self::spawn_blocking`]. It measures anew, which takes a system
    /// call.
    fn measure_memory() -> Option<MemoryUse> {
        None
    }

    /// Tells the memory allocator that other threads may reuse the free space in this thread's heap pages.
    fn share_free_pages(&self) {}

    /// Changes this shard's share of the *memory reserve*, the memory that the process tries to keep free. The share
    /// was `before_bytes` and becomes `bytes`. Returns the sum of the shares of all shards.
    fn reserve_memory(&self, _before_bytes: u64, bytes: u64) -> u64 {
        bytes
    }

    /// Sleeps for `duration`.
    ///
    /// # Errors
    /// Fails if the shard is stopping. The calling task must then end, and must not retry.
    fn pause(&self, duration: Duration) -> impl Future<Output = io::Result<()>>;

    /// Returns the node's shared budget of IOPS and bandwidth, or `None` if no limit is configured.
    fn budget(&self) -> Option<Arc<DiskBudget>> {
        None
    }

    /// Returns this shard's access to the node's allowance for background I/O, at the current time. The default has no
    /// limit.
    fn background(&self) -> BackgroundIo {
        BackgroundIo::default()
    }

    /// Waits until the allowance for background I/O permits a piece of `bytes`, and charges that piece. The wait ends
    /// early once `is_urgent` returns `true`.
    ///
    /// # Errors
    /// Fails if the shard is stopping, like [`Self::pause`].
    fn pace(
        &self,
        class: IoClass,
        bytes: usize,
        is_urgent: impl Fn() -> bool,
    ) -> impl Future<Output = io::Result<()>> {
        async move {
            loop {
                let background = self.background();
                match background.try_begin(class, is_urgent()) {
                    Ok(charged) => {
                        background.charge(charged, bytes);
                        return Ok(());
                    }
                    Err(delay) => self.pause(delay).await?,
                }
            }
        }
    }

    /// Starts a background task. It runs until it ends or the shard stops.
    fn spawn(&self, task: ColdTask);

    /// Whether [`Self::spawn_blocking`] runs its job on another thread. If this is false, a job that waits for the
    /// shard to consume its output deadlocks.
    const HAS_THREADS: bool = false;

    /// Starts a long computation on a separate thread, so that the shard can continue. The future does not wait for
    /// that thread to finish. The default implementation has no threads, and runs the computation before it returns.
    fn spawn_blocking(&self, work: BlockingJob) -> impl Future<Output = io::Result<()>> {
        work();
        std::future::ready(Ok(()))
    }
}

/// Returns how many bytes may still be allocated to load the state of `group`, before the process counts as out of
/// memory.
///
/// Returns `u64::MAX` if the memory use is unknown. The system group, which holds the cluster's metadata, also gets
/// `u64::MAX`.
pub(crate) fn memory_left_for_group(disk: &impl Disk, group: GroupId) -> u64 {
    let usage = disk.memory().filter(|_| group != GroupId::SYSTEM);
    usage.map_or(u64::MAX, MemoryUse::loadable_bytes)
}
