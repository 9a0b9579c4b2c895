//! The interface between storage and a disk. `runtime` implements it on Linux, and the simulator with a virtual
//! disk that can crash.
//!
//! It has two kinds of operations:
//!
//! * **Hot**: `write_durable` starts the write of a batch and returns at once. The shard receives the completion as an
//!   event and passes it to `Log::on_written`. Until then, the [`Slice`] keeps the bytes in memory.
//! * **Cold**: plain `async fn`, for recovery, filling spares, checkpoints and reads for slow followers. The driver of
//!   the shard polls these futures when their operations complete.
//!
//! Disks may use direct I/O, so all offsets, lengths and buffers of reads and writes are multiples of the write unit.

use crate::limits::{MEMORY_EXHAUSTED_PERCENT, MemoryUse};
use crate::storage::device::background_io::BackgroundIo;
use crate::storage::device::block::{Block, Slice};
use crate::storage::device::disk_budget::DiskBudget;
use margay_types::GroupId;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Identifies a write in progress by the sequence of its batch.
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

/// The way between a process and its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// Past the page cache. A sync makes all that can be read durable.
    Direct,
    /// Through a cache that outlives the process. After a failed sync it may show bytes that the disk lacks, and that
    /// no later sync writes.
    Buffered,
}

/// A background task that storage gives to the driver of the shard.
pub type ColdTask = Pin<Box<dyn Future<Output = ()>>>;

/// A long computation. It may have to wait until its output is taken.
pub type BlockingJob = Box<dyn FnOnce() + Send>;

/// The operations that storage needs. Handles are cheap to clone, and belong to one shard's thread.
pub trait Disk: Clone + 'static {
    /// Handle of an open file.
    type File: Clone + 'static;

    /// How all files are opened.
    fn access(&self) -> FileAccess {
        FileAccess::Direct
    }

    /// Starts one durable write at `offset_bytes`. It is flushed before it completes. The driver
    /// then delivers `token` with the number of bytes written, or the error.
    fn write_durable(&self, file: &Self::File, offset_bytes: u64, bytes: Slice, token: WriteToken);

    /// Opens a file for reads and writes.
    fn open(&self, path: &Path, mode: OpenMode) -> impl Future<Output = io::Result<Self::File>>;

    /// Length of an open file.
    fn size_bytes(&self, file: &Self::File) -> impl Future<Output = io::Result<u64>>;

    /// Allocates room for a file, without changing what is already written. Some file systems answer
    /// `Unsupported`.
    fn allocate(&self, file: &Self::File, size_bytes: u64) -> impl Future<Output = io::Result<()>>;

    /// Gives back the room of a part of a file that is no longer needed.
    fn punch_hole(
        &self,
        file: &Self::File,
        offset_bytes: u64,
        size_bytes: u64,
    ) -> impl Future<Output = io::Result<()>>;

    /// Reads into `buffer` from `offset_bytes` on. Returns the buffer and the number of bytes read, which is smaller
    /// than the buffer only at the end of the file.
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

    /// Names of the files in a directory, sorted.
    fn list(&self, path: &Path) -> impl Future<Output = io::Result<Vec<String>>>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> impl Future<Output = io::Result<()>>;

    /// Free bytes in the file system of `path`.
    fn free_bytes(&self, path: &Path) -> impl Future<Output = io::Result<u64>>;

    /// The memory of the process right now. It must be cheap. With `None`, nothing is refused.
    fn memory(&self) -> Option<MemoryUse> {
        None
    }

    /// Lets other threads use the holes in the memory of this shard.
    fn share_free_pages(&self) {}

    /// Changes this shard's part of the memory that the process keeps free. Returns the sum of all shards.
    fn reserve_memory(&self, _before_bytes: u64, bytes: u64) -> u64 {
        bytes
    }

    /// Waits, so that cold work leaves the disk to the foreground.
    ///
    /// # Errors
    /// If the shard stops. The caller must then end, and not try again.
    fn pause(&self, duration: Duration) -> impl Future<Output = io::Result<()>>;

    /// The limits of the device, if the node was told any.
    fn budget(&self) -> Option<Arc<DiskBudget>> {
        None
    }

    /// The pause after a piece of a chore: what those limits leave, or else the usual one.
    fn background_io_pause(&self, bytes: usize, usual: Duration) -> Duration {
        self.budget()
            .map_or(usual, |it| it.background_io_pause(bytes as u64, usual))
    }

    /// Books a pause of a chore in the budget of the node. Returns how much longer it must last, because earlier ones
    /// have not ended. That is zero if no other shard uses this disk.
    fn book(&self, _io_kind: BackgroundIo, _pause: Duration) -> Duration {
        Duration::ZERO
    }

    /// Pauses after a piece of a chore, so that all shards together keep to its pace.
    ///
    /// # Errors
    /// As [`Self::pause`].
    fn pace(&self, io_kind: BackgroundIo, pause: Duration) -> impl Future<Output = io::Result<()>> {
        self.pause(pause + self.book(io_kind, pause))
    }

    /// Books a pause, and waits until it begins. With many shards that takes long, so the wait ends within one `pause`
    /// when the caller's work `is_urgent`.
    fn wait_for_turn(
        &self,
        io_kind: BackgroundIo,
        pause: Duration,
        is_urgent: impl Fn() -> bool,
    ) -> impl Future<Output = ()> {
        async move {
            let mut left = if is_urgent() || pause.is_zero() {
                Duration::ZERO
            } else {
                self.book(io_kind, pause)
            };
            while !left.is_zero() && !is_urgent() && self.pause(left.min(pause)).await.is_ok() {
                left = left.saturating_sub(pause);
            }
        }
    }

    /// Starts a background task. It runs until it ends or the shard stops.
    fn spawn(&self, task: ColdTask);

    /// Does [`Self::spawn_blocking`] use threads? Without them, a computation must not wait for its reader, because
    /// that would never end.
    const HAS_THREADS: bool = false;

    /// Runs a long computation on a separate thread, so that the shard can continue. Runs it directly if there are no
    /// threads.
    fn spawn_blocking(&self, work: BlockingJob) -> impl Future<Output = io::Result<()>> {
        work();
        std::future::ready(Ok(()))
    }
}

/// How much more of a state may be read into memory right now.
pub(crate) fn memory_left_for_states(disk: &impl Disk, group: GroupId) -> u64 {
    let usage = disk.memory().filter(|_| group != GroupId::SYSTEM);
    usage.map_or(u64::MAX, |it| it.bytes_below(MEMORY_EXHAUSTED_PERCENT))
}
