//! Holds the state of background I/O that all shards of a node share.
//!
//! The state is behind a lock. A shard takes that lock once for each portion of the allowance, which lasts some
//! milliseconds, and at most once in a tick to report its measurements. Commands and log writes never take it.
//!
//! The scheduler has no thread. The first shard that calls it after the end of a period adjusts the allowance.

use super::class::{IoClass, PerClass};
use super::controller::{
    AllowanceController, AllowanceLimit, IoPrice, LogActivity, PeriodSample, per_second,
};
use super::portion_queue::{PortionQueue, Ticket};
use crate::limits::BACKGROUND_PERIOD_NS;
use crate::storage::device::disk_budget::DiskBudget;
use crate::storage::device::timeline::Timeline;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The rates that operators see are averages over this time.
const RATE_WINDOW_NS: u64 = 1_000_000_000;

/// What a shard has done since it last called the scheduler.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ShardUsage {
    pub(super) logs: LogActivity,
    pub(super) background_bytes: PerClass<u64>,
    /// The part of `background_bytes` that did not wait for the allowance.
    pub(super) unpaced_bytes: u64,
}

/// The allowance of a node and its use, for operators. The arrays are indexed by [`IoClass`].
#[derive(Debug, Default)]
pub(crate) struct AllowanceStatus {
    pub(crate) bytes_per_second: u64,
    pub(crate) limit: AllowanceLimit,
    /// The rates during the last full second.
    pub(crate) used_bytes_per_second: PerClass<u64>,
    /// The totals since the node started.
    pub(crate) used_bytes: PerClass<u64>,
}

/// Counts the bytes of each class, for operators.
#[derive(Debug, Default)]
struct UsageMeter {
    total_bytes: PerClass<u64>,
    window_start_ns: u64,
    total_bytes_at_window_start: PerClass<u64>,
    /// The rates of the last complete window.
    bytes_per_second: PerClass<u64>,
}

impl UsageMeter {
    fn advance(&mut self, now_ns: u64) {
        let window_ns = now_ns.saturating_sub(self.window_start_ns);
        if window_ns < RATE_WINDOW_NS {
            return;
        }
        // Shards call the scheduler often while they do I/O. So if the window is long overdue, the I/O ended long ago.
        let is_current = window_ns < 2 * RATE_WINDOW_NS;
        self.bytes_per_second = std::array::from_fn(|class| {
            let bytes = self.total_bytes[class] - self.total_bytes_at_window_start[class];
            per_second(bytes, window_ns) * u64::from(is_current)
        });
        (self.window_start_ns, self.total_bytes_at_window_start) = (now_ns, self.total_bytes);
    }
}

/// The part of the scheduler that is behind its lock.
#[derive(Debug)]
pub(super) struct SchedulerState {
    controller: AllowanceController,
    queue: PortionQueue,
    period_start_ns: u64,
    sample: PeriodSample,
    meter: UsageMeter,
}

impl SchedulerState {
    pub(super) const fn price(&self) -> IoPrice {
        self.controller.price()
    }

    pub(super) const fn limit(&self) -> AllowanceLimit {
        self.controller.limit()
    }

    /// Queues a request for a portion of `portion_ns`.
    pub(super) fn request(&mut self, class: IoClass, portion_ns: u64) -> Ticket {
        self.queue.request(class, portion_ns)
    }

    /// Grants the requests that are due. Returns `None` if that of `ticket` has been granted, and otherwise the
    /// earliest time at which it can be.
    pub(super) fn poll(&mut self, class: IoClass, ticket: Ticket, now_ns: u64) -> Option<u64> {
        self.sample.has_waited |= self.queue.grant_due(now_ns);
        self.sample.has_checkpoints |= matches!(class, IoClass::Operator | IoClass::Checkpoint);
        self.queue.expected_ns(class, ticket)
    }

    /// Records a shard's usage, and adjusts the allowance if the period has ended.
    fn record(&mut self, usage: &ShardUsage, now_ns: u64) {
        self.sample.logs.add(usage.logs);
        self.sample.background_bytes += usage.background_bytes.iter().sum::<u64>();
        self.queue
            .book_unpaced(self.price().cost_ns(usage.unpaced_bytes), now_ns);
        // The clocks of two shards are read at different moments, so `now_ns` may be before the start of the period.
        let period_ns = now_ns.saturating_sub(self.period_start_ns);
        if period_ns >= BACKGROUND_PERIOD_NS {
            let mut sample = std::mem::take(&mut self.sample);
            if period_ns >= RATE_WINDOW_NS {
                // The node has been idle for most of this time.
                sample = PeriodSample::default();
            }
            self.controller.adjust(&sample, period_ns, now_ns);
            self.period_start_ns = now_ns;
        }
        self.meter.advance(now_ns);
        for (total, bytes) in self
            .meter
            .total_bytes
            .iter_mut()
            .zip(usage.background_bytes)
        {
            *total += bytes;
        }
    }
}

/// The scheduler for the background I/O of one node. Each shard uses it through its own
/// [`ShardAllowance`](super::ShardAllowance).
#[derive(Debug)]
pub struct BackgroundScheduler {
    state: Mutex<SchedulerState>,
    /// Spaces out the removal of files. Removal costs the file system's journal and not bandwidth, so it has a fixed
    /// pace that does not depend on the allowance.
    pub(super) removals: Timeline,
}

impl Default for BackgroundScheduler {
    fn default() -> Self {
        Self::new(None, None)
    }
}

impl BackgroundScheduler {
    /// Creates a scheduler whose allowance stays within `budget`, and at most at `cap_bytes_per_second`.
    #[must_use]
    pub fn new(budget: Option<&DiskBudget>, cap_bytes_per_second: Option<u64>) -> Self {
        let rates = budget.map(DiskBudget::rates).unwrap_or_default();
        let state = SchedulerState {
            controller: AllowanceController::new(rates, cap_bytes_per_second),
            queue: PortionQueue::default(),
            period_start_ns: 0,
            sample: PeriodSample::default(),
            meter: UsageMeter::default(),
        };
        Self {
            state: Mutex::new(state),
            removals: Timeline::default(),
        }
    }

    /// Changes the cap on the allowance, from the next period on.
    pub fn set_cap(&self, bytes_per_second: Option<u64>) {
        self.lock().controller.set_cap(bytes_per_second);
    }

    /// Records a shard's usage, and returns the locked state for further calls.
    pub(super) fn record(&self, usage: &ShardUsage, now_ns: u64) -> MutexGuard<'_, SchedulerState> {
        let mut state = self.lock();
        state.record(usage, now_ns);
        state
    }

    /// Describes the allowance and its users for operators.
    pub(super) fn status(&self, now_ns: u64) -> AllowanceStatus {
        let state = self.record(&ShardUsage::default(), now_ns);
        AllowanceStatus {
            bytes_per_second: state.controller.bytes_per_second(),
            limit: state.limit(),
            used_bytes_per_second: state.meter.bytes_per_second,
            used_bytes: state.meter.total_bytes,
        }
    }

    /// Takes the lock. If a shard has panicked while it held the lock, the process is ending anyway.
    fn lock(&self) -> MutexGuard<'_, SchedulerState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
