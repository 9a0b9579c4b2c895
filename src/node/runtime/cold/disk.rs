//! Implements the engine's `Disk` trait on top of the *ring*, the asynchronous I/O driver of one shard (per-core
//! thread).
//!
//! Operations take one of three paths:
//!
//! * A durable log write is queued here, and the shard's event loop submits it to the ring directly.
//! * Listing a directory, reading the free space and starting a thread are jobs for a helper thread.
//! * The other operations are *cold*: they are futures that run in background tasks, and reach the ring through
//!   `ColdIo`.

use super::blocking_threads::{Job, JobAnswer};
use super::io::{ColdIo, OperationResult};
use crate::runtime::clock::BootClock;
use crate::runtime::host::{allocator, memory};
use crate::runtime::kernel::operation::{Descriptor, Operation};
use crate::runtime::kernel::ring::OperationOutput;
use margay_engine::limits::MemoryUse;
use margay_engine::shard::Clock;
use margay_engine::storage::{
    BackgroundIo, BackgroundScheduler, Block, BlockingJob, ColdTask, Disk, DiskBudget, FileAccess,
    OpenMode, ShardAllowance, Slice, WriteToken,
};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// An open file of a [`RingDisk`].
#[derive(Clone, Debug)]
pub struct RingFile(Descriptor);

/// A durable write that the event loop has not submitted yet.
pub(crate) type QueuedWrite = (WriteToken, Operation);

/// The disk as seen by one shard. Operations run asynchronously, through the shard's I/O driver or a helper thread.
#[derive(Clone)]
pub struct RingDisk {
    io: Rc<ColdIo>,
    writes: Rc<RefCell<VecDeque<QueuedWrite>>>,
    /// This shard's part of the node's allowance for background I/O.
    allowance: Rc<ShardAllowance>,
    /// The configured IOPS and bandwidth limits of the disk, if any.
    budget: Option<Arc<DiskBudget>>,
    /// Whether the log has queued its first durable write. Before that, reads and writes ignore `budget`, so that
    /// recovery runs at full speed. At that stage there are no client commands that recovery could delay.
    has_log_written: Rc<Cell<bool>>,
    access: FileAccess,
}

impl RingDisk {
    /// Creates a disk whose cold operations are submitted through `io`.
    pub(crate) fn new(
        io: Rc<ColdIo>,
        scheduler: Arc<BackgroundScheduler>,
        budget: Option<Arc<DiskBudget>>,
        access: FileAccess,
    ) -> Self {
        Self {
            io,
            writes: Rc::default(),
            allowance: ShardAllowance::new(scheduler),
            budget,
            has_log_written: Rc::default(),
            access,
        }
    }

    /// Takes the oldest queued durable write, for submission to the ring.
    pub(crate) fn take_queued_write(&self) -> Option<QueuedWrite> {
        self.writes.borrow_mut().pop_front()
    }

    /// Waits until `budget` allows a cold read or write of `bytes`.
    async fn wait_for_budget(&self, bytes: usize) {
        if let Some(budget) = self.budget.as_ref().filter(|_| self.has_log_written.get()) {
            // The pause fails with `ECANCELED` when the shard stops. That error can be ignored, because the read or
            // write that follows fails in the same way.
            let pause = async |it: Duration| drop(self.pause(it).await);
            budget
                .admit(bytes as u64, || BootClock.now_ns(), pause)
                .await;
        }
    }

    async fn run(&self, operation: Operation) -> io::Result<()> {
        self.io.run(operation).await.result.map(|_| ())
    }

    async fn open_with_flags(&self, path: &Path, flags: i32) -> io::Result<Descriptor> {
        let path = c_path(path)?;
        let finished = self.io.run(Operation::Open { path, flags }).await;
        finished.result?;
        match finished.output {
            OperationOutput::Descriptor(descriptor) => Ok(Rc::new(descriptor)),
            OperationOutput::Nothing
            | OperationOutput::Received(_)
            | OperationOutput::SizeBytes(_) => {
                unreachable!("an open that succeeds makes a descriptor")
            }
        }
    }
}

impl Disk for RingDisk {
    type File = RingFile;

    fn access(&self) -> FileAccess {
        self.access
    }

    fn write_durable(&self, file: &RingFile, offset_bytes: u64, bytes: Slice, token: WriteToken) {
        let operation = Operation::WriteDurable {
            file: Rc::clone(&file.0),
            offset_bytes,
            bytes,
        };
        self.has_log_written.set(true);
        self.writes.borrow_mut().push_back((token, operation));
    }

    async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<RingFile> {
        let creation = match mode {
            OpenMode::Existing => 0,
            OpenMode::New => libc::O_CREAT | libc::O_EXCL,
        };
        let direct = match self.access {
            FileAccess::Direct => libc::O_DIRECT,
            FileAccess::Buffered => 0,
        };
        self.open_with_flags(path, libc::O_RDWR | direct | creation)
            .await
            .map(RingFile)
    }

    async fn size_bytes(&self, file: &RingFile) -> io::Result<u64> {
        let file = Rc::clone(&file.0);
        let finished = self.io.run(Operation::Size { file }).await;
        finished.result?;
        match finished.output {
            OperationOutput::SizeBytes(size_bytes) => Ok(size_bytes),
            OperationOutput::Nothing
            | OperationOutput::Descriptor(_)
            | OperationOutput::Received(_) => {
                unreachable!("a size that was read is a size")
            }
        }
    }

    async fn allocate(&self, file: &RingFile, size_bytes: u64) -> io::Result<()> {
        let file = Rc::clone(&file.0);
        self.run(Operation::Allocate { file, size_bytes }).await
    }

    async fn punch_hole(
        &self,
        file: &RingFile,
        offset_bytes: u64,
        size_bytes: u64,
    ) -> io::Result<()> {
        self.run(Operation::PunchHole {
            file: Rc::clone(&file.0),
            offset_bytes,
            size_bytes,
        })
        .await
    }

    async fn read(
        &self,
        file: &RingFile,
        offset_bytes: u64,
        buffer: Block,
    ) -> (io::Result<usize>, Block) {
        self.wait_for_budget(buffer.written_bytes()).await;
        let finished = self
            .io
            .run(Operation::Read {
                file: Rc::clone(&file.0),
                offset_bytes,
                block: buffer,
            })
            .await;
        let count = transferred_bytes(&finished);
        let Operation::Read { block, .. } = finished.operation else {
            unreachable!("a read comes back as a read")
        };
        (count, block)
    }

    async fn write(&self, file: &RingFile, offset_bytes: u64, bytes: Slice) -> io::Result<usize> {
        self.wait_for_budget(bytes.len()).await;
        let finished = self
            .io
            .run(Operation::Write {
                file: Rc::clone(&file.0),
                offset_bytes,
                bytes,
            })
            .await;
        transferred_bytes(&finished)
    }

    async fn sync(&self, file: &RingFile) -> io::Result<()> {
        let file = Rc::clone(&file.0);
        self.run(Operation::Sync { file }).await
    }

    async fn sync_directory(&self, path: &Path) -> io::Result<()> {
        let file = self
            .open_with_flags(path, libc::O_RDONLY | libc::O_DIRECTORY)
            .await?;
        self.run(Operation::Sync { file }).await
    }

    async fn create_directory(&self, path: &Path) -> io::Result<()> {
        let path = c_path(path)?;
        match self.run(Operation::MakeDirectory { path }).await {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            result => result,
        }
    }

    const HAS_THREADS: bool = true;

    async fn spawn_blocking(&self, work: BlockingJob) -> io::Result<()> {
        let JobAnswer::Spawned(spawned) = self.io.run_job(Job::Blocking(work)).await? else {
            unreachable!("a thread was asked for")
        };
        spawned
    }

    async fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let JobAnswer::Listed(names) = self.io.run_job(Job::List(path.to_owned())).await? else {
            unreachable!("a list was asked for")
        };
        names
    }

    async fn remove(&self, path: &Path) -> io::Result<()> {
        let path = c_path(path)?;
        self.run(Operation::Remove { path }).await
    }

    fn memory(&self) -> Option<MemoryUse> {
        memory::usage()
    }

    fn measure_memory() -> Option<MemoryUse> {
        memory::measure()
    }

    /// Lets other threads reuse the free space in this thread's heap pages.
    fn share_free_pages(&self) {
        allocator::abandon_thread_pages();
    }

    /// Changes this shard's share of the memory that the process tries to keep free, from `before_bytes` to `bytes`.
    /// Returns the sum of the shares of all shards.
    fn reserve_memory(&self, before_bytes: u64, bytes: u64) -> u64 {
        memory::change_reserve(before_bytes, bytes)
    }

    async fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let JobAnswer::FreeBytes(bytes) = self.io.run_job(Job::FreeBytes(path.to_owned())).await?
        else {
            unreachable!("free bytes were asked for")
        };
        bytes
    }

    async fn pause(&self, duration: Duration) -> io::Result<()> {
        match self.run(Operation::Pause { duration }).await {
            Err(error) if error.raw_os_error() == Some(libc::ECANCELED) => Err(error),
            // A pause that has run for its full duration completes with `ETIME`.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn budget(&self) -> Option<Arc<DiskBudget>> {
        self.budget.clone()
    }

    fn background(&self) -> BackgroundIo {
        self.allowance.at(BootClock.now_ns())
    }

    fn spawn(&self, task: ColdTask) {
        self.io.spawn(task);
    }
}

fn transferred_bytes(finished: &OperationResult) -> io::Result<usize> {
    match &finished.result {
        Ok(count) => Ok(usize::try_from(*count).expect("a count of 32 bits")),
        Err(error) => Err(io::Error::from_raw_os_error(
            error
                .raw_os_error()
                .expect("the kernel answers with numbers"),
        )),
    }
}

fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(path.as_os_str().as_bytes())
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "a path with a zero byte"))
}
