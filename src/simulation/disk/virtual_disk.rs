//! Implements [`storage::Disk`](Disk) in memory for the simulator, with power cuts, torn writes, writes that falsely
//! report success, and corrupted data.
//!
//! The disk is deterministic, so that a failure can be repeated from its seed. It does nothing by itself: each
//! operation is queued with the virtual time at which it ends. The caller advances the time ([`VirtualDisk::advance`]),
//! polls the tasks ([`VirtualDisk::turn`]), and collects the results of durable writes
//! ([`VirtualDisk::take_completions`]). A *durable* write is one that needs no separate sync.
//!
//! The disk outlives the simulated processes that use it. `crash` and `kill` end the current process, and return a new
//! handle for the next one. The operations of older handles fail. If an operation has the planned fault `Fault::Crash`,
//! that operation and all later operations of the process fail too.
//!
//! Invariants:
//! * Equal seeds, fault plans and calls give equal bytes, completions and errors.
//! * Once the completion of a durable write has been taken, the bytes that it reports survive every power cut. This
//!   requires that the file's name is durable, and that the write did not have the fault `Lost` or `Misdirected`.
//! * Until its completion is taken, a durable write is in flight, and a power cut may keep or lose each of its sectors.
//! * A power cut decides what remains of everything that was written but not synced. This includes file names and file
//!   lengths.

use crate::disk::contents::FileContents;
use crate::disk::fault::{CrashLoss, Fault, FaultPlan};
use crate::disk::in_flight_write::{Completion, InFlightWrite};
use crate::disk::namespace::FileId;
use crate::disk::options::DiskOptions;
use crate::disk::state::{DiskState, DiskTimer, power_off_error, to_usize};
use crate::disk::tasks::{Task, Tasks, WakeFlag};
use margay_engine::limits::MemoryUse;
use margay_engine::storage::block::{Block, Slice};
use margay_engine::storage::disk::{ColdTask, Disk, FileAccess, OpenMode, WriteToken};
use margay_engine::storage::{BackgroundIo, DiskBudget, ShardAllowance};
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

/// A handle through which one simulated process uses a virtual disk. Clones refer to the same disk.
#[derive(Clone)]
pub struct VirtualDisk {
    state: Rc<RefCell<DiskState>>,
    tasks: Rc<RefCell<Tasks>>,
    /// The number of the process that this handle belongs to.
    process_epoch: u64,
    shard: ShardId,
    allowance: Rc<ShardAllowance>,
}

impl VirtualDisk {
    /// Creates an empty disk, and returns the handle for its first process.
    #[must_use]
    pub fn new(options: DiskOptions) -> Self {
        Self::from_state(DiskState::new(options))
    }

    fn from_state(state: DiskState) -> Self {
        let process_epoch = state.process_epoch;
        let tasks = Rc::new(RefCell::new(Tasks::new(state.options.seed ^ process_epoch)));
        Self {
            allowance: ShardAllowance::new(Arc::clone(&state.scheduler)),
            state: Rc::new(RefCell::new(state)),
            tasks,
            process_epoch,
            shard: ShardId::FIRST,
        }
    }

    /// Returns a handle for one of the shards that share the disk. The completions of its durable writes carry `shard`.
    #[must_use]
    pub fn for_shard(&self, shard: ShardId) -> Self {
        Self {
            shard,
            allowance: ShardAllowance::new(Arc::clone(&self.state.borrow().scheduler)),
            ..self.clone()
        }
    }

    /// Replaces the planned faults of the current process. The plan counts operations from the start of that process.
    pub fn set_plan(&self, plan: FaultPlan) {
        self.state.borrow_mut().plan = plan;
    }

    /// Caps the node's background I/O, as the setting `disk.background_bandwidth` would. To the real shards, a low cap
    /// looks like many other shards that use the allowance all the time.
    pub fn set_background_cap(&self, bytes_per_second: u64) {
        let mut state = self.state.borrow_mut();
        state.background_cap = Some(bytes_per_second);
        state.scheduler.set_cap(Some(bytes_per_second));
    }

    /// Tells the disk what the node's clock shows now. The disk budget runs on that clock, which differs from the
    /// disk's.
    pub fn set_node_clock(&self, node_ns: u64) {
        let offset_ns = node_ns.wrapping_sub(self.now_ns());
        self.state.borrow_mut().node_clock_offset_ns = offset_ns;
    }

    /// Sets the bandwidth of the device, and its burst credit (see `DiskOptions`). The node is not told.
    pub fn set_speed(&self, bytes_per_second: Option<u64>, burst: Duration) {
        let options = &mut self.state.borrow_mut().options;
        (options.bytes_per_second, options.burst) = (bytes_per_second, burst);
    }

    /// Returns the number of operations that the current process has started.
    #[must_use]
    pub fn operation_count(&self) -> u64 {
        self.state.borrow().operation_count
    }

    /// Returns the number of bytes that all processes have written to the disk.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.state.borrow().written_bytes
    }

    /// Returns the sum of the lengths of all files, in bytes.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.state.borrow().used_bytes()
    }

    /// Returns whether this handle's process has ended, for example by a planned power failure or by [`Self::crash`].
    #[must_use]
    pub fn is_crashed(&self) -> bool {
        let state = self.state.borrow();
        state.is_power_off || state.process_epoch != self.process_epoch
    }

    /// Returns the number of sectors and file lengths whose outcome a power cut would have to decide now. File names
    /// are not counted.
    #[must_use]
    pub fn undecided_count(&self) -> usize {
        self.state
            .borrow()
            .files
            .iter()
            .map(FileContents::undecided_count)
            .sum()
    }

    /// Cuts the power if it is still on, and restarts the disk. `loss` decides what remains of the data that was not
    /// durable. Returns the handle for the next process. The operations of older handles fail from then on.
    #[must_use]
    pub fn crash(&self, loss: &CrashLoss) -> Self {
        self.next_process(|state| state.crash(loss))
    }

    /// Ends the process without a power cut, and returns the handle for the next process. All written data stays
    /// readable, but data that was not durable does not become durable.
    #[must_use]
    pub fn kill(&self) -> Self {
        self.next_process(DiskState::kill)
    }

    fn next_process(&self, end: impl FnOnce(&mut DiskState)) -> Self {
        self.tasks.borrow_mut().clear();
        let mut state = self.state.borrow_mut();
        end(&mut state);
        (state.scheduler, state.has_log_written) = (state.new_scheduler(), false);
        let tasks = Rc::new(RefCell::new(Tasks::new(
            state.options.seed ^ state.process_epoch,
        )));
        Self {
            state: Rc::clone(&self.state),
            tasks,
            process_epoch: state.process_epoch,
            shard: self.shard,
            allowance: ShardAllowance::new(Arc::clone(&state.scheduler)),
        }
    }

    /// Drops all tasks. The tasks hold handles of the disk, and the disk holds the tasks. Without this call, that
    /// reference cycle leaks the disk's memory.
    pub fn drop_tasks(&self) {
        let spawned = std::mem::take(&mut self.state.borrow_mut().spawned);
        drop(spawned);
        self.tasks.borrow_mut().clear();
    }

    /// Returns an independent copy of the disk with the same bytes, names and writes in flight, so that a test can
    /// continue from this point in several ways. Tasks and waiting futures are not copied.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self::from_state(self.state.borrow().fork())
    }

    /// Returns the disk's virtual time, which the last [`Self::advance`] has set.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.state.borrow().now
    }

    /// Advances the disk's virtual time to `now`, and wakes the futures that were waiting for that time.
    pub fn advance(&self, now: Duration) {
        let woken = self.state.borrow_mut().advance(now);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Returns whether [`Fault::Slow`] still delays an operation at the virtual time `now`. A new fault plan does not
    /// end such a delay.
    #[must_use]
    pub fn is_slowed_at(&self, now: Duration) -> bool {
        now < self.state.borrow().slow_until
    }

    /// Returns the virtual time at which the next operation or pause ends, or `None` if none is in progress.
    #[must_use]
    pub fn next_event(&self) -> Option<Duration> {
        self.state.borrow().next_event()
    }

    /// Polls the tasks until none can make progress. Returns whether any task was polled.
    pub fn turn(&self) -> bool {
        let mut has_polled = false;
        loop {
            let spawned: Vec<Task> = std::mem::take(&mut self.state.borrow_mut().spawned);
            let mut tasks = self.tasks.borrow_mut();
            spawned.into_iter().for_each(|task| tasks.push(task));
            if !tasks.turn() {
                return has_polled;
            }
            has_polled = true;
        }
    }

    /// Completes the durable writes that are due by now, and returns their results in the order in which they ended.
    #[must_use]
    pub fn take_completions(&self) -> Vec<Completion> {
        self.state.borrow_mut().take_completions()
    }

    /// Runs `future` to completion, together with the disk's tasks, and advances the time whenever all of them wait.
    /// The completions of durable writes stay queued.
    ///
    /// # Panics
    /// Panics if the future waits although no operation or pause that could wake it is in progress.
    pub fn run<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        let flag = WakeFlag::new_set();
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

    /// Flips one bit of a file on the medium. This does not count as an operation.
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

    /// Makes reads of the sectors in `range` fail until those sectors are written again.
    pub fn fail_reads(&self, path: &Path, range: Range<u64>) -> io::Result<()> {
        let range = to_usize(range.start)..to_usize(range.end);
        self.corrupt(path, |contents| contents.mark_unreadable(range))
    }

    /// Truncates a file on the medium to `size_bytes`.
    pub fn truncate(&self, path: &Path, size_bytes: u64) -> io::Result<()> {
        self.corrupt(path, |contents| contents.truncate(to_usize(size_bytes)))
    }

    /// Removes a file and syncs its directory, so that no power cut brings the file back.
    pub fn lose_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.names.remove(path)?;
        if let Some(directory) = path.parent() {
            state.names.sync_directory(directory);
        }
        Ok(())
    }

    /// Returns the visible bytes of a whole file. This does not count as an operation.
    pub fn bytes(&self, path: &Path) -> io::Result<Vec<u8>> {
        let state = self.state.borrow();
        let FileId(at) = state.names.file(path)?;
        Ok(state.files[at].visible().to_vec())
    }

    /// Sets the limit on the sum of the lengths of all files.
    pub fn set_capacity_bytes(&self, capacity_bytes: u64) {
        self.state.borrow_mut().options.capacity_bytes = capacity_bytes;
    }

    /// Sets the memory usage that is reported to the node, regardless of the data that it really holds. The value
    /// persists across restarts. `None` means that the node has no memory limit.
    pub fn set_memory(&self, memory: Option<MemoryUse>) {
        self.state.borrow_mut().memory = memory;
    }

    /// Sets the limits on the disk's IOPS and bandwidth, as the settings `disk.iops` and `disk.bandwidth` would. Call
    /// this before the node starts, because a shard configures the rate limit of its log writes only once.
    pub fn set_limits(&mut self, iops: Option<u64>, bytes_per_second: Option<u64>) {
        let mut state = self.state.borrow_mut();
        state.budget = DiskBudget::new(iops, bytes_per_second).map(Arc::new);
        state.scheduler = state.new_scheduler();
        self.allowance = ShardAllowance::new(Arc::clone(&state.scheduler));
    }

    fn corrupt(&self, path: &Path, change: impl FnOnce(&mut FileContents)) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let FileId(at) = state.names.file(path)?;
        change(&mut state.files[at]);
        Ok(())
    }

    /// Counts an operation, and waits for its latency. Fails if the power is off, or if the planned fault is `Error` or
    /// `Full`. Returns any other planned fault, which the caller has to apply.
    async fn run_operation(&self) -> io::Result<Option<Fault>> {
        let (due, fault) = {
            let mut state = self.state.borrow_mut();
            let fault = state.begin_operation(self.process_epoch)?;
            (state.due(fault), fault)
        };
        self.wait_until(due).await?;
        match fault {
            Some(Fault::Error) => Err(io::Error::other("input or output failed")),
            Some(Fault::Full) => Err(io::ErrorKind::StorageFull.into()),
            Some(Fault::NoMemory) => Err(io::ErrorKind::OutOfMemory.into()),
            other => Ok(other),
        }
    }

    /// Waits until the node's disk budget allows a read or write of `bytes` that is not a log write, as a real disk
    /// does.
    async fn wait_for_budget(&self, bytes: usize) {
        let budget = self.budget();
        if let Some(budget) = budget.filter(|_| self.state.borrow().has_log_written) {
            let pause = async |it: Duration| drop(self.pause(it).await);
            let node_ns = || {
                self.now_ns()
                    .wrapping_add(self.state.borrow().node_clock_offset_ns)
            };
            budget.admit(bytes as u64, node_ns, pause).await;
        }
    }

    /// Works like `run_operation` for a read of `bytes`, which also waits for the budget and for a limited device.
    async fn run_read(&self, bytes: usize) -> io::Result<Option<Fault>> {
        self.wait_for_budget(bytes).await;
        let transfer_time = self.state.borrow_mut().transfer_time(bytes);
        if !transfer_time.is_zero() {
            self.pause(transfer_time).await?;
        }
        self.run_operation().await
    }

    fn now_ns(&self) -> u64 {
        u64::try_from(self.now().as_nanos()).expect("a run is far shorter than centuries")
    }

    /// Waits until the virtual time `due`. Fails if the power is off by then, or if this handle's process has ended.
    async fn wait_until(&self, due: Duration) -> io::Result<()> {
        DiskTimer {
            state: Rc::clone(&self.state),
            due,
        }
        .await;
        let state = self.state.borrow();
        if state.is_power_off || state.process_epoch != self.process_epoch {
            Err(power_off_error())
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
        // Ignore the write if the process has ended or the power is off. No completion is reported for it.
        let Ok(fault) = state.begin_write_operation(self.process_epoch) else {
            return;
        };
        state.has_log_written = true;
        let outcome = state.start_write(file.0, offset_bytes, &bytes, fault);
        let due = state.due(fault) + state.transfer_time(bytes.len());
        if !state.is_power_off {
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
        self.state.borrow_mut().allocate(file.0, size_bytes)
    }

    async fn punch_hole(
        &self,
        file: &VirtualFile,
        offset_bytes: u64,
        size_bytes: u64,
    ) -> io::Result<()> {
        self.run_operation().await?;
        let mut state = self.state.borrow_mut();
        state.punch_hole(file.0, to_usize(offset_bytes), to_usize(size_bytes));
        Ok(())
    }

    async fn read(
        &self,
        file: &VirtualFile,
        offset_bytes: u64,
        mut buffer: Block,
    ) -> (io::Result<usize>, Block) {
        if let Err(error) = self.run_read(buffer.written_bytes()).await {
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
        self.wait_for_budget(bytes.len()).await;
        let (due, outcome) = {
            let mut state = self.state.borrow_mut();
            let fault = state.begin_write_operation(self.process_epoch)?;
            (
                state.due(fault) + state.transfer_time(bytes.len()),
                state.start_write(file.0, offset_bytes, &bytes, fault),
            )
        };
        self.wait_until(due).await?;
        self.state.borrow_mut().finish_write(outcome)
    }

    async fn sync(&self, file: &VirtualFile) -> io::Result<()> {
        let outcome = self.run_operation().await;
        let mut state = self.state.borrow_mut();
        let has_crashed = state.is_power_off || state.process_epoch != self.process_epoch;
        let contents = &mut state.files[file.0.0];
        match outcome {
            Ok(Some(Fault::Lost)) => Ok(()),
            Ok(_) => {
                contents.sync();
                Ok(())
            }
            Err(error) => {
                // If the power failed during the sync, `crash` decides later which sectors stay. If the sync reported
                // an error instead, the written bytes never become durable.
                if !has_crashed {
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

    fn background(&self) -> BackgroundIo {
        self.allowance.at(self.now_ns())
    }

    fn spawn(&self, task: ColdTask) {
        self.state.borrow_mut().spawned.push(task);
    }
}
