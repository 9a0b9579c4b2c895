//! Implements `Disk` in memory, for unit tests.
//!
//! The `async` file operations complete at once. A write started with `write_durable` waits in a queue until the test
//! calls `perform_write`. This disk cannot crash; crashes are tested with the simulator's disk.

use crate::storage::background::{BackgroundIo, BackgroundScheduler, ShardAllowance};
use crate::storage::device::block::{Block, Slice};
use crate::storage::device::disk::{BlockingJob, ColdTask, Disk, OpenMode, WriteToken};
use crate::storage::device::disk_budget::DiskBudget;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, poll_fn};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The contents of one file, shared by all its open handles.
type Bytes = Rc<RefCell<Vec<u8>>>;

/// A durable write that was started but has not completed.
#[derive(Clone, Debug)]
pub(crate) struct QueuedWrite {
    pub(crate) token: WriteToken,
    pub(crate) file: TestFile,
    pub(crate) offset: u64,
    pub(crate) bytes: Slice,
}

#[derive(Clone, Debug)]
pub(crate) struct TestFile(Bytes);

#[derive(Clone, Default)]
pub(crate) struct TestDisk {
    files: Rc<RefCell<BTreeMap<PathBuf, Bytes>>>,
    /// The durable writes that wait for `perform_write`.
    queued_writes: Rc<RefCell<VecDeque<QueuedWrite>>>,
    tasks: Rc<RefCell<Vec<ColdTask>>>,
    /// The free space, in bytes.
    pub(crate) free_space: Rc<Cell<u64>>,
    /// If set, `allocate` fails with `QuotaExceeded`, even if the disk has free space.
    pub(crate) quota_is_used_up: Rc<Cell<bool>>,
    /// The total number of bytes that were passed to `punch_hole`.
    pub(crate) punched_bytes: Rc<Cell<u64>>,
    /// If set, `remove` fails.
    pub(crate) refuses_removals: Rc<Cell<bool>>,
    /// The total duration of all pauses.
    pub(crate) total_paused: Rc<Cell<Duration>>,
    /// Limits background I/O. Its clock is `total_paused`.
    allowance: Option<Rc<ShardAllowance>>,
    /// If set, `spawn_blocking` starts a real thread, and each `pause` returns `Pending` once.
    pub(crate) is_concurrent: bool,
    pub(crate) budget: Option<Arc<DiskBudget>>,
    /// The number of calls of `read` so far.
    pub(crate) read_count: Rc<Cell<usize>>,
    /// The total size of those reads.
    pub(crate) read_bytes: Rc<Cell<usize>>,
    /// If set, the next read succeeds but returns zeros.
    pub(crate) garbles_next_read: Rc<Cell<bool>>,
    /// If set, a read of any file fails with `EIO` if its range includes this offset.
    pub(crate) unreadable_offset: Rc<Cell<Option<u64>>>,
}

impl TestDisk {
    pub(crate) fn new() -> Self {
        let disk = Self::default();
        disk.free_space.set(u64::MAX);
        disk
    }

    /// Creates a disk whose background I/O is capped at this rate.
    pub(crate) fn with_background_cap(bytes_per_second: u64) -> Self {
        let scheduler = BackgroundScheduler::new(None, Some(bytes_per_second));
        Self {
            allowance: Some(ShardAllowance::new(Arc::new(scheduler))),
            ..Self::new()
        }
    }

    /// Performs the oldest queued durable write, and returns it.
    pub(crate) fn perform_write(&self) -> Option<QueuedWrite> {
        let write = self.queued_writes.borrow_mut().pop_front()?;
        write_at(&write.file.0, write.offset, &write.bytes);
        Some(write)
    }

    pub(crate) fn writes_in_flight(&self) -> usize {
        self.queued_writes.borrow().len()
    }

    /// Runs all spawned background tasks to completion.
    pub(crate) fn run_tasks(&self) {
        loop {
            let Some(task) = self.tasks.borrow_mut().pop() else {
                return;
            };
            run(task);
        }
    }

    /// Returns the paths of all segment files.
    pub(crate) fn segment_paths(&self) -> Vec<PathBuf> {
        let files = self.files.borrow();
        let is_segment = |path: &&PathBuf| path.extension().is_some_and(|it| it == "segment");
        files.keys().filter(is_segment).cloned().collect()
    }

    pub(crate) fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        self.files
            .borrow()
            .get(path)
            .map(|bytes| bytes.borrow().clone())
    }
}

/// Polls a future once and returns its output. One poll is enough for the file operations of this disk. Panics if the
/// future is pending.
pub(crate) fn run<F: Future>(future: F) -> F::Output {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("an operation of the test disk did not end at once"),
    }
}

fn write_at(file: &Bytes, offset: u64, bytes: &[u8]) {
    let start = usize::try_from(offset).unwrap();
    let mut file = file.borrow_mut();
    let end = file.len().max(start + bytes.len());
    file.resize(end, 0);
    file[start..start + bytes.len()].copy_from_slice(bytes);
}

impl Disk for TestDisk {
    type File = TestFile;

    fn write_durable(&self, file: &TestFile, offset_bytes: u64, bytes: Slice, token: WriteToken) {
        let aligned = offset_bytes.is_multiple_of(4096) && bytes.len().is_multiple_of(4096);
        assert!(
            aligned,
            "a direct write of {} bytes at {offset_bytes}",
            bytes.len()
        );
        let write = QueuedWrite {
            token,
            file: file.clone(),
            offset: offset_bytes,
            bytes,
        };
        self.queued_writes.borrow_mut().push_back(write);
    }

    async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<TestFile> {
        let mut files = self.files.borrow_mut();
        match (files.get(path), mode) {
            (Some(bytes), OpenMode::Existing) => Ok(TestFile(Rc::clone(bytes))),
            (Some(_), OpenMode::New) => Err(io::ErrorKind::AlreadyExists.into()),
            (None, OpenMode::Existing) => Err(io::ErrorKind::NotFound.into()),
            (None, OpenMode::New) => {
                let bytes = Bytes::default();
                files.insert(path.to_owned(), Rc::clone(&bytes));
                Ok(TestFile(bytes))
            }
        }
    }

    async fn size_bytes(&self, file: &TestFile) -> io::Result<u64> {
        Ok(file.0.borrow().len() as u64)
    }

    async fn allocate(&self, file: &TestFile, size_bytes: u64) -> io::Result<()> {
        if self.quota_is_used_up.get() {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        let free_space = self.free_space.get().checked_sub(size_bytes);
        self.free_space
            .set(free_space.ok_or(io::ErrorKind::StorageFull)?);
        write_at(&file.0, size_bytes, &[]);
        Ok(())
    }

    async fn punch_hole(
        &self,
        file: &TestFile,
        offset_bytes: u64,
        size_bytes: u64,
    ) -> io::Result<()> {
        let mut bytes = file.0.borrow_mut();
        let start = usize::try_from(offset_bytes).unwrap().min(bytes.len());
        let length = usize::try_from(size_bytes).unwrap();
        let end = (start + length).min(bytes.len());
        bytes[start..end].fill(0);
        self.punched_bytes
            .set(self.punched_bytes.get() + size_bytes);
        Ok(())
    }

    async fn read(
        &self,
        file: &TestFile,
        offset_bytes: u64,
        mut buffer: Block,
    ) -> (io::Result<usize>, Block) {
        let file = file.0.borrow();
        let start = usize::try_from(offset_bytes).unwrap().min(file.len());
        let length = buffer.written_bytes().min(file.len() - start);
        self.read_count.set(self.read_count.get() + 1);
        self.read_bytes.set(self.read_bytes.get() + length);
        let read = offset_bytes..offset_bytes + length as u64;
        if self
            .unreadable_offset
            .get()
            .is_some_and(|at| read.contains(&at))
        {
            return (Err(io::Error::from_raw_os_error(5)), buffer);
        }
        buffer.bytes_mut()[..length].copy_from_slice(&file[start..start + length]);
        if self.garbles_next_read.take() {
            buffer.bytes_mut()[..length].fill(0);
        }
        (Ok(length), buffer)
    }

    async fn write(&self, file: &TestFile, offset_bytes: u64, bytes: Slice) -> io::Result<usize> {
        write_at(&file.0, offset_bytes, &bytes);
        Ok(bytes.len())
    }

    async fn sync(&self, _file: &TestFile) -> io::Result<()> {
        Ok(())
    }

    async fn sync_directory(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    async fn create_directory(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    async fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let files = self.files.borrow();
        let children = files.keys().filter(|file| file.parent() == Some(path));
        Ok(children
            .map(|file| file.file_name().unwrap().to_string_lossy().into_owned())
            .collect())
    }

    async fn remove(&self, path: &Path) -> io::Result<()> {
        if self.refuses_removals.get() {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let removed = self.files.borrow_mut().remove(path);
        let removed = removed.ok_or(io::ErrorKind::NotFound)?;
        self.free_space.set(
            self.free_space
                .get()
                .saturating_add(removed.borrow().len() as u64),
        );
        Ok(())
    }

    async fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        Ok(self.free_space.get())
    }

    fn budget(&self) -> Option<Arc<DiskBudget>> {
        self.budget.clone()
    }

    fn background(&self) -> BackgroundIo {
        let now_ns = u64::try_from(self.total_paused.get().as_nanos()).unwrap();
        let allowance = self.allowance.as_ref();
        allowance.map_or_else(BackgroundIo::default, |it| it.at(now_ns))
    }

    async fn pause(&self, duration: Duration) -> io::Result<()> {
        self.total_paused.set(self.total_paused.get() + duration);
        let mut must_yield = self.is_concurrent;
        poll_fn(|_| match std::mem::take(&mut must_yield) {
            true => Poll::Pending,
            false => Poll::Ready(Ok(())),
        })
        .await
    }

    async fn spawn_blocking(&self, work: BlockingJob) -> io::Result<()> {
        match self.is_concurrent {
            true => drop(std::thread::spawn(work)),
            false => work(),
        }
        Ok(())
    }

    fn spawn(&self, task: ColdTask) {
        self.tasks.borrow_mut().push(task);
    }
}
