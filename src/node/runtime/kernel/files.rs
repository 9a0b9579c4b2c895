//! Runs the file operations of a shard (an event loop thread) as blocking system calls on worker threads.
//!
//! This is needed if the shard does not use io_uring, or if its files go through the page cache. Durable log writes
//! have their own threads. All other file operations are called *cold*, and share a second pool.
//!
//! ```text
//!     durable writes ──> "log-writer" threads ──┐
//!     cold operations ─> "files" threads ───────┴──> queue of outcomes, and an eventfd that wakes the shard
//! ```
//!
//! Invariants:
//! * The shard keeps ownership of an operation. A worker borrows the operation's descriptor and buffer until the
//!   outcome is queued.
//! * A durable write never waits in a queue behind cold operations.
//! * The data directory stays locked while any worker runs. So a delayed write cannot reach a log that another process
//!   has opened in the meantime.

use super::operation::{DIRECTORY_MODE, FILE_MODE, Operation, OperationOutput, Outcome};
use crate::runtime::limits::{COLD_FILE_THREADS, FILE_THREAD_STACK_BYTES};
use crate::runtime::slots::Key;
use crossbeam::queue::SegQueue;
use margay_engine::storage::FileAccess;
use margay_types::mutant::{self, Mutant};
use rustix::event::{EventfdFlags, eventfd};
use rustix::fs::{self, Advice, FallocateFlags, Mode, OFlags};
use rustix::io::{Errno, ReadWriteFlags, pread, pwrite, pwritev2, retry_on_intr};
use rustix::thread::{CpuSet, sched_setaffinity};
use std::collections::VecDeque;
use std::ffi::CStr;
use std::io::{self, IoSlice};
use std::num::NonZeroU64;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, JoinHandle};

/// The options for the file I/O of a shard.
#[derive(Clone, Debug)]
pub(crate) struct FileOptions {
    /// Whether files use direct I/O or the page cache.
    pub(crate) access: FileAccess,
    /// The number of threads for durable writes with direct I/O. Buffered I/O always uses a single such thread.
    pub(crate) writes_max: usize,
    /// The descriptor that holds the lock on the data directory.
    pub(crate) directory_lock: Option<Arc<OwnedFd>>,
    /// The cores for the worker threads of this module.
    pub(crate) thread_cores: CpuSet,
    /// The cores for the kernel's workers of io_uring. With `None`, those workers stay on the shard's core.
    pub(crate) uring_worker_cores: Option<Vec<usize>>,
}

/// The worker threads of one shard.
pub(super) struct FileThreads {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    access: FileAccess,
}

/// The state that the shard shares with its workers.
struct Shared {
    durable: Queue,
    cold: Queue,
    outcomes: SegQueue<Outcome>,
    wake_fd: OwnedFd,
    _directory_lock: Option<Arc<OwnedFd>>,
}

/// A closure that makes the system calls of one operation.
type Call<'a> = Box<dyn FnOnce() -> Outcome + Send + 'a>;

impl FileThreads {
    pub(super) fn start(options: &FileOptions) -> io::Result<Self> {
        let mut this = Self {
            shared: Arc::new(Shared {
                durable: Queue::default(),
                cold: Queue::default(),
                outcomes: SegQueue::new(),
                wake_fd: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
                _directory_lock: options.directory_lock.clone(),
            }),
            threads: Vec::new(),
            access: options.access,
        };
        let writer_count = match options.access {
            FileAccess::Direct => options.writes_max,
            // Use a single writer. If two threads synced the same descriptor, either could receive the error that
            // belongs to the other's write.
            FileAccess::Buffered => 1,
        };
        for _ in 0..writer_count {
            this.spawn("log-writer", options.thread_cores, |it| &it.durable)?;
        }
        for _ in 0..COLD_FILE_THREADS {
            this.spawn("files", options.thread_cores, |it| &it.cold)?;
        }
        Ok(this)
    }

    /// Starts one worker on `cores`. `queue` selects the queue from which the worker takes its calls.
    fn spawn(&mut self, name: &str, cores: CpuSet, queue: fn(&Shared) -> &Queue) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let builder = thread::Builder::new().name(name.to_owned());
        let thread = builder.stack_size(FILE_THREAD_STACK_BYTES).spawn(move || {
            // A new thread inherits the shard's affinity. If the kernel refuses another, that costs only latency.
            let _ = sched_setaffinity(None, &cores);
            while let Some(call) = queue(&shared).take() {
                shared.outcomes.push(call());
                // Wake the shard. Nothing reads or resets the eventfd, but its 64-bit counter does not overflow in
                // practice.
                let _ = rustix::io::write(&shared.wake_fd, &1_u64.to_ne_bytes());
            }
        })?;
        self.threads.push(thread);
        Ok(())
    }

    /// Returns the eventfd that a worker signals after it has queued an outcome.
    pub(super) fn wake_fd(&self) -> &OwnedFd {
        &self.shared.wake_fd
    }

    /// Queues a file operation for a worker thread.
    ///
    /// # Safety
    /// Until the outcome has been taken, the caller must not drop the operation or access its buffer. The caller may
    /// move or leak the operation.
    pub(super) unsafe fn submit(&self, key: Key, operation: &mut Operation) {
        let queue = match matches!(operation, Operation::WriteDurable { .. }) {
            true => &self.shared.durable,
            false => &self.shared.cold,
        };
        let call = build_call(key, operation, self.access);
        // SAFETY: the closure borrows only a descriptor and heap memory. The caller keeps both alive until it has taken
        // the outcome.
        queue.push(Some(unsafe {
            std::mem::transmute::<Call<'_>, Call<'static>>(call)
        }));
    }

    pub(super) fn has_outcomes(&self) -> bool {
        !self.shared.outcomes.is_empty()
    }

    pub(super) fn next_outcome(&self) -> Option<Outcome> {
        self.shared.outcomes.pop()
    }
}

/// Waits for the workers to finish their calls, so that they no longer hold the directory lock when the shard has
/// ended.
impl Drop for FileThreads {
    fn drop(&mut self) {
        for _ in &self.threads {
            self.shared.durable.push(None);
            self.shared.cold.push(None);
        }
        for thread in self.threads.drain(..) {
            // If the worker panicked, its message has already been printed.
            let _ = thread.join();
        }
    }
}

/// A queue of calls for the worker threads. `None` makes one worker exit. A channel is not used, because its receivers
/// spin before they sleep, which would take CPU time from the shards.
#[derive(Default)]
struct Queue {
    calls: Mutex<VecDeque<Option<Call<'static>>>>,
    /// Signalled when a call is queued.
    not_empty: Condvar,
}

impl Queue {
    const UNPOISONED: &str = "nobody panics while it moves a call";

    fn push(&self, call: Option<Call<'static>>) {
        self.calls.lock().expect(Self::UNPOISONED).push_back(call);
        self.not_empty.notify_one();
    }

    fn take(&self) -> Option<Call<'static>> {
        let calls = self.calls.lock().expect(Self::UNPOISONED);
        let calls = self.not_empty.wait_while(calls, |it| it.is_empty());
        calls.expect(Self::UNPOISONED).pop_front()?
    }
}

/// Returns the closure that performs a file operation.
///
/// The closure borrows only the operation's descriptor and heap buffer. It must not borrow the `Operation` value
/// itself, because the caller keeps operations in a growable table, where they can move.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others are not about files"
)]
fn build_call<'a>(key: Key, operation: &'a mut Operation, access: FileAccess) -> Call<'a> {
    let borrow_file = |file: &'a OwnedFd| File(file.as_fd(), access);
    // Three ways to build the outcome: `from_count` takes a byte count, `from_unit` takes `()`, and `from_output` takes
    // an `OperationOutput`.
    let from_count = move |result| Outcome::last(key, result);
    let from_unit = move |result: Result<(), Errno>| from_count(result.map(|()| 0));
    let from_output = move |result| match result {
        Ok(output) => from_count(Ok(0)).with_output(output),
        Err(error) => from_count(Err(error)),
    };
    match *operation {
        Operation::WriteDurable {
            ref file,
            offset_bytes,
            ref bytes,
        } => {
            let (file, bytes): (_, &[u8]) = (borrow_file(file), bytes);
            Box::new(move || from_count(file.write_durable(offset_bytes, bytes)))
        }
        Operation::Write {
            ref file,
            offset_bytes,
            ref bytes,
        } => {
            let (file, bytes): (_, &[u8]) = (borrow_file(file), bytes);
            Box::new(move || from_count(file.write(offset_bytes, bytes)))
        }
        Operation::Read {
            ref file,
            offset_bytes,
            ref mut block,
        } => {
            let (file, bytes) = (borrow_file(file), block.bytes_mut());
            Box::new(move || from_count(file.read(offset_bytes, bytes)))
        }
        Operation::Sync { ref file } => {
            let file = borrow_file(file);
            Box::new(move || from_unit(file.sync()))
        }
        Operation::Size { ref file } => {
            let file = borrow_file(file);
            Box::new(move || from_output(file.size_bytes().map(OperationOutput::SizeBytes)))
        }
        Operation::Allocate {
            ref file,
            size_bytes,
        } => {
            let file = borrow_file(file);
            Box::new(move || from_unit(file.allocate(FallocateFlags::empty(), 0, size_bytes)))
        }
        Operation::PunchHole {
            ref file,
            offset_bytes,
            size_bytes,
        } => {
            let file = borrow_file(file);
            let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            Box::new(move || from_unit(file.allocate(mode, offset_bytes, size_bytes)))
        }
        Operation::Open { ref path, flags } => {
            let path = path.clone();
            Box::new(move || from_output(open(&path, flags).map(OperationOutput::Descriptor)))
        }
        Operation::MakeDirectory { ref path } => {
            let path = path.clone();
            Box::new(move || from_unit(fs::mkdir(path, Mode::from_raw_mode(DIRECTORY_MODE))))
        }
        Operation::Remove { ref path } => {
            let path = path.clone();
            Box::new(move || from_unit(fs::unlink(path)))
        }
        _ => unreachable!("{operation:?} is not about a file"),
    }
}

fn open(path: &CStr, flags: i32) -> Result<OwnedFd, Errno> {
    let flags = OFlags::from_bits_retain(flags.cast_unsigned()) | OFlags::CLOEXEC;
    let file = retry_on_intr(|| fs::open(path, flags, Mode::from_raw_mode(FILE_MODE)))?;
    if !flags.intersects(OFlags::DIRECT | OFlags::DIRECTORY) {
        // Disable readahead. `File::evict` drops only the range that was read or written, so pages that were read ahead
        // would stay in the page cache.
        let _ = fs::fadvise(&file, 0, None, Advice::Random);
        // Drop the whole file from the page cache now. Another program may have cached it in large folios (groups of
        // pages). Later evictions of small ranges would not drop those.
        File(file.as_fd(), FileAccess::Buffered).evict(0, 0);
    }
    Ok(file)
}

/// A borrowed file descriptor, and whether it uses direct or buffered I/O. All methods block.
///
/// A failed sync is never retried. The kernel marks the affected pages as clean, so a retry could succeed although the
/// data was lost.
#[derive(Clone, Copy)]
struct File<'a>(BorrowedFd<'a>, FileAccess);

impl File<'_> {
    /// Writes `bytes`, and makes them durable before returning. Returns the number of bytes written.
    fn write_durable(self, offset_bytes: u64, bytes: &[u8]) -> Result<usize, Errno> {
        // Tests can switch on this deliberate bug (a *mutant*), to check that they detect a missing sync.
        if mutant::is(Mutant::SyncLeftOut) {
            return self.write_all(offset_bytes, bytes);
        }
        if self.1 == FileAccess::Direct {
            let parts = [IoSlice::new(bytes)];
            return retry_on_intr(|| pwritev2(self.0, &parts, offset_bytes, ReadWriteFlags::DSYNC));
        }
        let count = self.write_all(offset_bytes, bytes)?;
        fs::fdatasync(self.0)?;
        self.evict(offset_bytes, count);
        Ok(count)
    }

    /// Writes without syncing. With buffered I/O, also evicts the written pages, which starts their writeback early and
    /// leaves less work for the final sync.
    fn write(self, offset_bytes: u64, bytes: &[u8]) -> Result<usize, Errno> {
        let count = self.write_all(offset_bytes, bytes)?;
        self.evict(offset_bytes, count);
        Ok(count)
    }

    /// Writes `bytes`, and returns the number written. That can be less than all of them: see `transfer_all`.
    fn write_all(self, offset_bytes: u64, bytes: &[u8]) -> Result<usize, Errno> {
        self.transfer_all(bytes.len(), |at| {
            pwrite(self.0, &bytes[at..], offset_bytes + at as u64)
        })
    }

    /// Reads from the file. With buffered I/O, cached pages are evicted first, because recovery and the checks for disk
    /// damage must see the bytes that are on the disk. The pages are evicted again afterwards, to save memory.
    fn read(self, offset_bytes: u64, bytes: &mut [u8]) -> Result<usize, Errno> {
        self.evict(offset_bytes, bytes.len());
        let read = self.transfer_all(bytes.len(), |at| {
            pread(self.0, &mut bytes[at..], offset_bytes + at as u64)
        });
        self.evict(offset_bytes, bytes.len());
        read
    }

    /// Repeats a read or a write until `size_bytes` bytes are transferred, or until a call transfers nothing. Returns
    /// the total. `transfer` receives the number of bytes transferred so far.
    ///
    /// With direct I/O, a short transfer is not continued, because the remainder may be unaligned.
    fn transfer_all(
        self,
        size_bytes: usize,
        mut transfer: impl FnMut(usize) -> Result<usize, Errno>,
    ) -> Result<usize, Errno> {
        let mut done_bytes = 0;
        loop {
            let count = retry_on_intr(|| transfer(done_bytes))?;
            done_bytes += count;
            if count == 0 || done_bytes == size_bytes || self.1 == FileAccess::Direct {
                return Ok(done_bytes);
            }
        }
    }

    /// Syncs the file, and then evicts all of it from the page cache.
    fn sync(self) -> Result<(), Errno> {
        fs::fsync(self.0).inspect(|()| self.evict(0, 0))
    }

    fn size_bytes(self) -> Result<u64, Errno> {
        fs::fstat(self.0).map(|it| it.st_size.cast_unsigned())
    }

    fn allocate(
        self,
        mode: FallocateFlags,
        offset_bytes: u64,
        size_bytes: u64,
    ) -> Result<(), Errno> {
        retry_on_intr(|| fs::fallocate(self.0, mode, offset_bytes, size_bytes))
    }

    /// Advises the kernel to drop a range of a buffered file from the page cache, because cached pages count towards
    /// the memory of the cgroup. A size of 0 means up to the end of the file. Does nothing with direct I/O.
    fn evict(self, offset_bytes: u64, size_bytes: usize) {
        if self.1 == FileAccess::Buffered {
            let size_bytes = NonZeroU64::new(size_bytes as u64);
            let _ = fs::fadvise(self.0, offset_bytes, size_bytes, Advice::DontNeed);
        }
    }
}
