//! Holds the state behind the handles of a virtual disk: its files and names, the writes in flight, its clock, and the
//! planned faults.
//!
//! The disk outlives the simulated processes that use it. `process_epoch` counts those processes, and operations with
//! the epoch of an earlier process fail. A planned power failure sets `is_power_off`, which makes all operations fail
//! until the next process starts.
//!
//! An ordinary write reaches only the cache, and needs a sync. A *durable* write is on the medium when it completes.

use crate::disk::contents::FileContents;
use crate::disk::fault::{CrashLoss, Fault, FaultPlan};
use crate::disk::in_flight_write::{Completion, InFlightWrite, WriteOutcome};
use crate::disk::namespace::{FileId, Namespace};
use crate::disk::options::DiskOptions;
use crate::disk::tasks::Task;
use margay_engine::limits::MemoryUse;
use margay_engine::storage::FileAccess;
use margay_engine::storage::{BackgroundScheduler, DiskBudget};
use margay_types::Random;
use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The state of one disk, which persists across the restarts of its node.
pub(crate) struct DiskState {
    pub(crate) options: DiskOptions,
    pub(crate) process_epoch: u64,
    pub(crate) is_power_off: bool,
    /// The faults that are planned for the current process.
    pub(crate) plan: FaultPlan,
    /// The number of operations that the current process has started.
    pub(crate) operation_count: u64,
    pub(crate) now: Duration,
    pub(crate) names: Namespace,
    /// The contents of all files that were ever created, indexed by `FileId`.
    pub(crate) files: Vec<FileContents>,
    pub(crate) in_flight: Vec<InFlightWrite>,
    /// Newly spawned tasks that have not been passed to the executor (`Tasks`) yet.
    pub(crate) spawned: Vec<Task>,
    /// The wakers of the `DiskTimer`s, each with the time at which it is due.
    waiting: Vec<(Duration, Waker)>,
    /// The number of writes so far. It also numbers the pending writes of the files.
    write_count: u64,
    pub(crate) written_bytes: u64,
    /// The cap on background I/O that the node is configured with.
    pub(crate) background_cap: Option<u64>,
    /// The scheduler for the background I/O of the current process.
    pub(crate) scheduler: Arc<BackgroundScheduler>,
    /// Whether the current process has started a durable write. Until then it is recovering, and ignores the budget.
    pub(crate) has_log_written: bool,
    /// The node's clock minus the disk's clock, with wrapping arithmetic.
    pub(crate) node_clock_offset_ns: u64,
    /// The time until which the device is busy with earlier transfers. Only used if its bandwidth is limited.
    busy_until: Duration,
    /// The time until which `Fault::Slow` delays an operation that has already begun.
    pub(crate) slow_until: Duration,
    /// The limits on IOPS and bandwidth that the node is configured with.
    pub(crate) budget: Option<Arc<DiskBudget>>,
    /// The memory usage that is reported to the node, regardless of what it really uses.
    pub(crate) memory: Option<MemoryUse>,
    random: Random,
}

impl DiskState {
    pub(crate) fn new(options: DiskOptions) -> Self {
        assert!(
            options.latency_min <= options.latency_max,
            "latencies {options:?} are reversed"
        );
        assert!(options.sector_bytes > 0, "a sector holds something");
        Self {
            options,
            process_epoch: 1,
            is_power_off: false,
            plan: FaultPlan::none(),
            operation_count: 0,
            now: Duration::ZERO,
            names: Namespace::default(),
            files: Vec::new(),
            in_flight: Vec::new(),
            spawned: Vec::new(),
            waiting: Vec::new(),
            write_count: 0,
            written_bytes: 0,
            background_cap: None,
            scheduler: Arc::default(),
            has_log_written: false,
            node_clock_offset_ns: 0,
            busy_until: Duration::ZERO,
            slow_until: Duration::ZERO,
            budget: None,
            memory: None,
            random: Random::new(options.seed),
        }
    }

    /// Returns an independent copy of the state, without its tasks and timers.
    pub(crate) fn fork(&self) -> Self {
        Self {
            plan: self.plan.clone(),
            names: self.names.clone(),
            files: self.files.clone(),
            in_flight: self.in_flight.clone(),
            spawned: Vec::new(),
            waiting: Vec::new(),
            random: self.random.clone(),
            budget: self.budget.clone(),
            scheduler: self.new_scheduler(),
            ..*self
        }
    }

    /// Returns a scheduler for background I/O with the configured limits, as a new process creates it.
    pub(crate) fn new_scheduler(&self) -> Arc<BackgroundScheduler> {
        Arc::new(BackgroundScheduler::new(
            self.budget.as_deref(),
            self.background_cap,
        ))
    }

    /// Queues a transfer of `bytes` in the device, and returns how much longer that makes its operation. A device with
    /// burst credit transfers `burst` worth of its bandwidth without any delay, like a throttled volume.
    pub(crate) fn transfer_time(&mut self, bytes: usize) -> Duration {
        let Some(bytes_per_second) = self.options.bytes_per_second else {
            return Duration::ZERO;
        };
        let transfer = Duration::from_nanos(bytes as u64 * 1_000_000_000 / bytes_per_second);
        self.busy_until = self.busy_until.max(self.now) + transfer;
        self.busy_until
            .saturating_sub(self.now + self.options.burst)
    }

    /// Counts the start of an operation, and returns its planned fault. Fails if the process with `process_epoch` has
    /// ended, if the power is off, or if the power fails during this operation.
    pub(crate) fn begin_operation(&mut self, process_epoch: u64) -> io::Result<Option<Fault>> {
        let fault = self.count_operation(process_epoch)?;
        if self.is_power_off {
            Err(power_off_error())
        } else {
            Ok(fault)
        }
    }

    /// Counts the start of a write operation, and returns its planned fault. The caller then passes that fault to
    /// `start_write`.
    ///
    /// Unlike `begin_operation`, this succeeds if the power fails during the operation, because parts of the write may
    /// still reach the disk.
    pub(crate) fn begin_write_operation(
        &mut self,
        process_epoch: u64,
    ) -> io::Result<Option<Fault>> {
        self.count_operation(process_epoch)
    }

    fn count_operation(&mut self, process_epoch: u64) -> io::Result<Option<Fault>> {
        if self.is_power_off || self.process_epoch != process_epoch {
            return Err(power_off_error());
        }
        let fault = self.plan.fault(self.operation_count);
        self.operation_count += 1;
        if fault == Some(Fault::Crash) {
            self.is_power_off = true;
            let waiting = std::mem::take(&mut self.waiting);
            waiting.into_iter().for_each(|(_, waker)| waker.wake());
        }
        Ok(fault)
    }

    /// Draws the time at which an operation that starts now will end.
    pub(crate) fn due(&mut self, fault: Option<Fault>) -> Duration {
        let DiskOptions {
            latency_min,
            latency_max,
            ..
        } = self.options;
        let span = u64::try_from((latency_max - latency_min).as_nanos()).unwrap_or(u64::MAX - 1);
        let extra_latency = match fault {
            Some(Fault::Slow(extra)) => extra,
            _ => Duration::ZERO,
        };
        if !extra_latency.is_zero() {
            self.slow_until = self.slow_until.max(self.now + extra_latency);
        }
        let drawn = if span == 0 {
            0
        } else {
            self.random.below(span + 1)
        };
        self.now + latency_min + extra_latency + Duration::from_nanos(drawn)
    }

    /// Adds a write to the file's pending writes, unless the disk is full or `fault` prevents it. Returns how the write
    /// will end.
    pub(crate) fn start_write(
        &mut self,
        file: FileId,
        offset_bytes: u64,
        bytes: &[u8],
        fault: Option<Fault>,
    ) -> WriteOutcome {
        let (offset, reported) = (to_usize(offset_bytes), bytes.len());
        let growth = (offset + reported).saturating_sub(self.files[file.0].size_bytes());
        if growth as u64 > self.free_bytes() {
            return WriteOutcome::Failed(io::ErrorKind::StorageFull);
        }
        let (offset, bytes) = match fault {
            Some(Fault::Full) => return WriteOutcome::Failed(io::ErrorKind::StorageFull),
            Some(Fault::NoMemory) => return WriteOutcome::Failed(io::ErrorKind::OutOfMemory),
            Some(Fault::Lost) => return WriteOutcome::Lost { reported },
            Some(Fault::Short(count)) => (offset, &bytes[..count.min(reported)]),
            Some(Fault::Misdirected(shift_bytes)) => (offset + to_usize(shift_bytes), bytes),
            Some(Fault::Crash | Fault::Error | Fault::Slow(_)) | None => (offset, bytes),
        };
        self.write_count += 1;
        self.written_bytes += bytes.len() as u64;
        let number = self.write_count;
        self.files[file.0].begin_write(number, offset, bytes.to_vec());
        if fault == Some(Fault::Error) && self.options.access == FileAccess::Buffered {
            self.files[file.0].finish_write(number);
            self.files[file.0].fail_sync();
        }
        match fault {
            Some(Fault::Error) => WriteOutcome::Failed(io::ErrorKind::Other),
            Some(Fault::Short(_)) => WriteOutcome::Written {
                file,
                number,
                reported: bytes.len(),
            },
            _ => WriteOutcome::Written {
                file,
                number,
                reported,
            },
        }
    }

    /// Completes an ordinary write: its bytes become readable, but not durable. Returns the result to report.
    pub(crate) fn finish_write(&mut self, outcome: WriteOutcome) -> io::Result<usize> {
        match outcome {
            WriteOutcome::Written {
                file,
                number,
                reported,
            } => {
                self.files[file.0].finish_write(number);
                Ok(reported)
            }
            WriteOutcome::Lost { reported } => Ok(reported),
            WriteOutcome::Failed(kind) => Err(kind.into()),
        }
    }

    /// Completes the durable writes that are due, and returns their results in the order in which they ended. Completes
    /// nothing while the power is off.
    pub(crate) fn take_completions(&mut self) -> Vec<Completion> {
        if self.is_power_off {
            return Vec::new();
        }
        let (mut ended, rest): (Vec<_>, Vec<_>) = std::mem::take(&mut self.in_flight)
            .into_iter()
            .partition(|it| it.due <= self.now);
        self.in_flight = rest;
        ended.sort_by_key(|write| write.due);
        ended
            .into_iter()
            .map(|write| self.complete(write))
            .collect()
    }

    fn complete(&mut self, write: InFlightWrite) -> Completion {
        let result = match write.outcome {
            WriteOutcome::Written {
                file,
                number,
                reported,
            } => {
                self.files[file.0].finish_durable(number);
                Ok(reported)
            }
            WriteOutcome::Lost { reported } => Ok(reported),
            WriteOutcome::Failed(kind) => Err(kind.into()),
        };
        Completion {
            shard: write.shard,
            token: write.token,
            result,
        }
    }

    pub(crate) fn create_file(&mut self, path: &Path) -> io::Result<FileId> {
        let id = FileId(self.files.len());
        self.names.create_file(path, id)?;
        self.files
            .push(FileContents::new(self.options.sector_bytes));
        Ok(id)
    }

    pub(crate) fn allocate(&mut self, file: FileId, size_bytes: u64) -> io::Result<()> {
        if !self.options.can_allocate {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let growth = size_bytes.saturating_sub(self.files[file.0].size_bytes() as u64);
        if growth > self.free_bytes() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.files[file.0].extend(to_usize(size_bytes));
        Ok(())
    }

    /// Punches a hole, so that the range reads as zeros. Until the next sync, a power cut may bring some of the old
    /// bytes back.
    pub(crate) fn punch_hole(&mut self, file: FileId, offset: usize, size: usize) {
        self.write_count += 1;
        let contents = &mut self.files[file.0];
        contents.begin_write(self.write_count, offset, vec![0; size]);
        contents.finish_write(self.write_count);
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.options
            .capacity_bytes
            .saturating_sub(self.used_bytes())
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        let files = self.names.files();
        let sizes = files.map(|FileId(at)| self.files[at].size_bytes() as u64);
        sizes.sum()
    }

    /// Sets the clock to `now`, and returns the wakers of the timers that are due.
    pub(crate) fn advance(&mut self, now: Duration) -> Vec<Waker> {
        assert!(
            now >= self.now,
            "time goes back from {:?} to {now:?}",
            self.now
        );
        self.now = now;
        let (ready, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(due, _)| *due <= now);
        self.waiting = waiting;
        ready.into_iter().map(|(_, waker)| waker).collect()
    }

    /// Returns the earliest time at which a durable write or a timer is due.
    pub(crate) fn next_event(&self) -> Option<Duration> {
        let in_flight = self.in_flight.iter().map(|write| write.due);
        in_flight.chain(self.next_timer()).min()
    }

    /// Returns the earliest time for which a `DiskTimer` is waiting.
    pub(crate) fn next_timer(&self) -> Option<Duration> {
        self.waiting.iter().map(|(due, _)| *due).min()
    }

    /// Ends the process with a power cut. `loss` decides what remains of the data that was not durable.
    pub(crate) fn crash(&mut self, loss: &CrashLoss) {
        let mut outcomes = loss.outcomes();
        self.names.crash(&mut outcomes);
        for contents in &mut self.files {
            contents.crash(&mut outcomes);
        }
        self.end_process();
    }

    /// Ends the process without a power cut, so the writes in flight still reach the cache.
    pub(crate) fn kill(&mut self) {
        for write in std::mem::take(&mut self.in_flight) {
            let _unreported = self.finish_write(write.outcome);
        }
        self.end_process();
    }

    fn end_process(&mut self) {
        self.process_epoch += 1;
        self.is_power_off = false;
        self.plan = FaultPlan::none();
        self.operation_count = 0;
        self.in_flight.clear();
        self.spawned.clear();
        self.waiting.clear();
    }
}

/// A future that completes when the disk's clock reaches `due`, or when the power fails.
pub(crate) struct DiskTimer {
    pub(crate) state: Rc<RefCell<DiskState>>,
    pub(crate) due: Duration,
}

impl Future for DiskTimer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.borrow_mut();
        if state.is_power_off || state.now >= self.due {
            return Poll::Ready(());
        }
        state.waiting.push((self.due, context.waker().clone()));
        Poll::Pending
    }
}

/// Returns the error with which operations fail after a power failure, or after their process has ended.
pub(crate) fn power_off_error() -> io::Error {
    io::Error::other("the power is off")
}

/// Converts a file offset to `usize`. Offsets fit, because the files are kept in memory.
pub(crate) fn to_usize(offset_bytes: u64) -> usize {
    usize::try_from(offset_bytes).expect("files of a virtual disk fit in memory")
}
