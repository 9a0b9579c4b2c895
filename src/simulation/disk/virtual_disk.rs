//! A virtual disk that crashes, tears writes, lies and decays, all drawn from a seed. It is the simulator's
//! [`storage::Disk`](Disk).
//!
//! Nothing happens by itself. Each operation is queued with the time at which it ends. The driver advances time
//! ([`VirtualDisk::advance`]), polls the tasks ([`VirtualDisk::turn`]) and takes completed durable writes
//! ([`VirtualDisk::take_completions`]). A disk survives power cuts. Each start of the process that uses it is one
//! *life*, with its own handle:
//!
//! ```text
//!   VirtualDisk::new ──> life 1 ──crash(loss)──> life 2 ──crash(loss)──> ...
//!                          │ operation n has Fault::Crash: it fails, and so does every later one of this life
//! ```
//!
//! Invariants:
//! * Equal seeds, plans and calls give equal bytes, completions and errors.
//! * A durable write whose completion was taken survives every power cut, unless its fault was *lost* or
//!   *misdirected*. A write whose completion was not taken is in flight: after the cut, any of its sectors may be
//!   there.
//! * For everything that was written but not synced, the power cut decides what remains. This includes names and
//!   lengths.

use crate::disk::contents::FileContents;
use crate::disk::fault::{CrashLoss, Fault, FaultPlan};
use crate::disk::in_flight_write::{Completion, InFlightWrite};
use crate::disk::namespace::FileId;
use crate::disk::options::DiskOptions;
use crate::disk::state::{DiskState, DiskTimer, power_is_off, to_usize};
use crate::disk::tasks::{Task, Tasks, WakeFlag};
use margay_engine::limits::MemoryUse;
use margay_engine::storage::BackgroundIo;
use margay_engine::storage::DiskBudget;
use margay_engine::storage::block::{Block, Slice};
use margay_engine::storage::disk::{ColdTask, Disk, FileAccess, OpenMode, WriteToken};
use margay_types::ShardId;
use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// An open file of a [`VirtualDisk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VirtualFile(FileId);

/// The handle that one life has of a virtual disk.
#[derive(Clone)]
pub struct VirtualDisk {
    state: Rc<RefCell<DiskState>>,
    tasks: Rc<RefCell<Tasks>>,
    process_epoch: u64,
    shard: ShardId,
}

impl VirtualDisk {
    /// A blank disk, in its first life.
    #[must_use]
    pub fn new(options: DiskOptions) -> Self {
        Self::of(DiskState::new(options))
    }

    fn of(state: DiskState) -> Self {
        let process_epoch = state.process_epoch;
        let tasks = Rc::new(RefCell::new(Tasks::new(state.options.seed ^ process_epoch)));
        Self {
            state: Rc::new(RefCell::new(state)),
            tasks,
            process_epoch,
            shard: ShardId::FIRST,
        }
    }

    /// The handle of one of the shards that share the disk. Its durable writes complete under this shard's number.
    #[must_use]
    pub fn of_shard(&self, shard: ShardId) -> Self {
        Self {
            shard,
            ..self.clone()
        }
    }

    /// Sets the faults of this life, counted from its operation 0.
    pub fn set_plan(&self, plan: FaultPlan) {
        self.state.borrow_mut().plan = plan;
    }

    /// From now on this many other shards book each chore all the time, so every booked pause waits for theirs.
    pub fn set_busy_shards(&self, count: u32) {
        self.state.borrow_mut().busy_shards = count;
    }

    /// How many operations this life has begun.
    #[must_use]
    pub fn operation_count(&self) -> u64 {
        self.state.borrow().operation_count
    }

    /// Bytes written in all lives.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.state.borrow().written_bytes
    }

    /// The lengths of all files together, in bytes.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.state.borrow().used_bytes()
    }

    /// Whether this life is over, by a planned crash or by [`Self::crash`].
    #[must_use]
    pub fn is_crashed(&self) -> bool {
        let state = self.state.borrow();
        state.is_dead || state.process_epoch != self.process_epoch
    }

    /// How many sectors and lengths a power cut would decide about now. Names are not counted.
    #[must_use]
    pub fn undecided_count(&self) -> usize {
        self.state
            .borrow()
            .files
            .iter()
            .map(FileContents::undecided_count)
            .sum()
    }

    /// Cuts the power if it is still on, decides by `loss` what remains, and starts the next life. Returns the handle
    /// of the new life; older handles fail from now on.
    #[must_use]
    pub fn crash(&self, loss: &CrashLoss) -> Self {
        self.next_process(|state| state.crash(loss))
    }

    /// Starts the next life without a power cut: what was written can be read, and is no more durable than before.
    #[must_use]
    pub fn kill(&self) -> Self {
        self.next_process(DiskState::kill)
    }

    fn next_process(&self, end: impl FnOnce(&mut DiskState)) -> Self {
        self.tasks.borrow_mut().clear();
        let mut state = self.state.borrow_mut();
        end(&mut state);
        let tasks = Rc::new(RefCell::new(Tasks::new(
            state.options.seed ^ state.process_epoch,
        )));
        Self {
            state: Rc::clone(&self.state),
            tasks,
            process_epoch: state.process_epoch,
            shard: self.shard,
        }
    }

    /// Drops all tasks. They hold handles of the disk, and the disk holds them: without this call, the memory is never
    /// freed.
    pub fn drop_tasks(&self) {
        let spawned = std::mem::take(&mut self.state.borrow_mut().spawned);
        drop(spawned);
        self.tasks.borrow_mut().clear();
    }

    /// A second disk with the same bytes, names and writes in flight, so that a test can continue from this point in
    /// several ways. Tasks and waiting futures are not copied.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self::of(self.state.borrow().fork())
    }

    /// The time of the last [`Self::advance`].
    #[must_use]
    pub fn now(&self) -> Duration {
        self.state.borrow().now
    }

    /// Advances the time, and wakes the futures that waited for it.
    pub fn advance(&self, now: Duration) {
        let woken = self.state.borrow_mut().advance(now);
        woken.into_iter().for_each(Waker::wake);
    }

    /// When the next operation or pause ends; `None` if nothing is under way.
    #[must_use]
    pub fn next_event(&self) -> Option<Duration> {
        self.state.borrow().next_event()
    }

    /// Polls tasks until none can go on. Returns whether any could.
    pub fn turn(&self) -> bool {
        let mut worked = false;
        loop {
            let spawned: Vec<Task> = std::mem::take(&mut self.state.borrow_mut().spawned);
            let mut tasks = self.tasks.borrow_mut();
            spawned.into_iter().for_each(|task| tasks.push(task));
            if !tasks.turn() {
                return worked;
            }
            worked = true;
        }
    }

    /// Takes the durable writes that have ended by now, in the order in which they ended.
    #[must_use]
    pub fn take_completions(&self) -> Vec<Completion> {
        self.state.borrow_mut().take_completions()
    }

    /// Drives the tasks and this future until the future ends, and advances the time from event to event. Completions
    /// of durable writes stay queued.
    ///
    /// # Panics
    /// If the future waits for something that no operation will bring.
    pub fn run<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        let flag = WakeFlag::raised();
        let waker = Waker::from(flag.clone());
        loop {
            if flag.take()
                && let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker))
            {
                return output;
            }
            if self.turn() {
                continue;
            }
            let next = self.state.borrow().next_timer();
            let next = next.expect("a future waits although nothing is under way");
            self.advance(next.max(self.now()));
        }
    }

    /// Changes one bit of a file on the medium. This does not count as an operation.
    pub fn flip_bit(&self, path: &Path, offset_bytes: u64, bit: u32) -> io::Result<()> {
        self.corrupt(path, |contents| {
            contents.flip_bit(to_usize(offset_bytes), bit)
        })
    }

    /// Replaces bytes of a file on the medium.
    pub fn overwrite(&self, path: &Path, offset_bytes: u64, bytes: &[u8]) -> io::Result<()> {
        self.corrupt(path, |contents| {
            contents.overwrite(to_usize(offset_bytes), bytes)
        })
    }

    /// Makes reads of this part of a file fail until it is written again.
    pub fn fail_reads(&self, path: &Path, range: Range<u64>) -> io::Result<()> {
        let range = to_usize(range.start)..to_usize(range.end);
        self.corrupt(path, |contents| contents.fail_reads(range))
    }

    /// Cuts the file to this length on the medium.
    pub fn truncate(&self, path: &Path, size_bytes: u64) -> io::Result<()> {
        self.corrupt(path, |contents| contents.truncate(to_usize(size_bytes)))
    }

    /// Removes a file, durably.
    pub fn lose_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.names.remove(path)?;
        if let Some(directory) = path.parent() {
            state.names.sync_directory(directory);
        }
        Ok(())
    }

    /// What a read of the whole file would return, without counting as an operation.
    pub fn bytes(&self, path: &Path) -> io::Result<Vec<u8>> {
        let state = self.state.borrow();
        let FileId(at) = state.names.file(path)?;
        Ok(state.files[at].visible().to_vec())
    }

    /// Sets the most that the lengths of all files may add up to.
    pub fn set_capacity_bytes(&self, capacity_bytes: u64) {
        self.state.borrow_mut().options.capacity_bytes = capacity_bytes;
    }

    /// From now on the node uses this much memory, in all its lives and whatever it holds. `None`: it has no limit.
    pub fn set_memory(&self, memory: Option<MemoryUse>) {
        self.state.borrow_mut().memory = memory;
    }

    /// The settings `disk.iops` and `disk.bandwidth`, from the next start on.
    pub fn set_limits(&self, iops: Option<u64>, bytes_per_second: Option<u64>) {
        self.state.borrow_mut().budget = DiskBudget::new(iops, bytes_per_second).map(Arc::new);
    }

    fn corrupt(&self, path: &Path, change: impl FnOnce(&mut FileContents)) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let FileId(at) = state.names.file(path)?;
        change(&mut state.files[at]);
        Ok(())
    }

    /// Counts one operation and waits until it ends. Returns the planned fault, if the caller has to apply it.
    async fn run_operation(&self) -> io::Result<Option<Fault>> {
        let (due, fault) = {
            let mut state = self.state.borrow_mut();
            let fault = state.begin(self.process_epoch)?;
            (state.due(fault), fault)
        };
        self.wait_until(due).await?;
        match fault {
            Some(Fault::Error) => Err(io::Error::other("input or output failed")),
            Some(Fault::Full) => Err(io::ErrorKind::StorageFull.into()),
            other => Ok(other),
        }
    }

    async fn wait_until(&self, due: Duration) -> io::Result<()> {
        DiskTimer {
            state: Rc::clone(&self.state),
            due,
        }
        .await;
        let state = self.state.borrow();
        if state.is_dead || state.process_epoch != self.process_epoch {
            Err(power_is_off())
        } else {
            Ok(())
        }
    }
}

impl Disk for VirtualDisk {
    type File = VirtualFile;

    fn access(&self) -> FileAccess {
        self.state.borrow().options.access
    }

    fn write_durable(
        &self,
        file: &VirtualFile,
        offset_bytes: u64,
        bytes: Slice,
        token: WriteToken,
    ) {
        let mut state = self.state.borrow_mut();
        // A life that is over receives no completions, because its process is gone.
        let Ok(fault) = state.begin_write(self.process_epoch) else {
            return;
        };
        let outcome = state.start_write(file.0, offset_bytes, &bytes, fault);
        let due = state.due(fault);
        if !state.is_dead {
            state.in_flight.push(InFlightWrite {
                shard: self.shard,
                token,
                due,
                outcome,
            });
        }
    }

    async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<VirtualFile> {
        self.run_operation().await?;
        let mut state = self.state.borrow_mut();
        match mode {
            OpenMode::Existing => state.names.file(path).map(VirtualFile),
            OpenMode::New => state.create_file(path).map(VirtualFile),
        }
    }

    async fn size_bytes(&self, file: &VirtualFile) -> io::Result<u64> {
        self.run_operation().await?;
        let state = self.state.borrow();
        Ok(state.files[file.0.0].size_bytes() as u64)
    }

    async fn allocate(&self, file: &VirtualFile, size_bytes: u64) -> io::Result<()> {
        self.run_operation().await?;
        self.state.borrow_mut().grow(file.0, size_bytes)
    }

    async fn punch_hole(
        &self,
        file: &VirtualFile,
        offset_bytes: u64,
        size_bytes: u64,
    ) -> io::Result<()> {
        self.run_operation().await?;
        let mut state = self.state.borrow_mut();
        state.punch(file.0, to_usize(offset_bytes), to_usize(size_bytes));
        Ok(())
    }

    async fn read(
        &self,
        file: &VirtualFile,
        offset_bytes: u64,
        mut buffer: Block,
    ) -> (io::Result<usize>, Block) {
        if let Err(error) = self.run_operation().await {
            return (Err(error), buffer);
        }
        let state = self.state.borrow();
        let result = state.files[file.0.0].read(to_usize(offset_bytes), buffer.bytes_mut());
        (result, buffer)
    }

    async fn write(
        &self,
        file: &VirtualFile,
        offset_bytes: u64,
        bytes: Slice,
    ) -> io::Result<usize> {
        let (due, ending) = {
            let mut state = self.state.borrow_mut();
            let fault = state.begin_write(self.process_epoch)?;
            (
                state.due(fault),
                state.start_write(file.0, offset_bytes, &bytes, fault),
            )
        };
        self.wait_until(due).await?;
        self.state.borrow_mut().finish_write(ending)
    }

    async fn sync(&self, file: &VirtualFile) -> io::Result<()> {
        let outcome = self.run_operation().await;
        let mut state = self.state.borrow_mut();
        let is_over = state.is_dead || state.process_epoch != self.process_epoch;
        let contents = &mut state.files[file.0.0];
        match outcome {
            Ok(Some(Fault::Lost)) => Ok(()),
            Ok(_) => {
                contents.sync();
                Ok(())
            }
            Err(error) => {
                // A power cut during a sync leaves the fates open. A reported error decides them.
                if !is_over {
                    contents.fail_sync();
                }
                Err(error)
            }
        }
    }

    async fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.run_operation().await?;
        self.state.borrow_mut().names.sync_directory(path);
        Ok(())
    }

    async fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.run_operation().await?;
        self.state.borrow_mut().names.create_directory(path)
    }

    async fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.run_operation().await?;
        self.state.borrow().names.list(path)
    }

    async fn remove(&self, path: &Path) -> io::Result<()> {
        self.run_operation().await?;
        self.state.borrow_mut().names.remove(path)
    }

    async fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        self.run_operation().await?;
        Ok(self.state.borrow().free_bytes())
    }

    fn memory(&self) -> Option<MemoryUse> {
        self.state.borrow().memory
    }

    async fn pause(&self, duration: Duration) -> io::Result<()> {
        let due = self.now() + duration;
        self.wait_until(due).await
    }

    fn budget(&self) -> Option<Arc<DiskBudget>> {
        self.state.borrow().budget.clone()
    }

    fn book(&self, _: BackgroundIo, pause: Duration) -> Duration {
        pause * self.state.borrow().busy_shards
    }

    fn spawn(&self, task: ColdTask) {
        self.state.borrow_mut().spawned.push(task);
    }
}
