//! Adapts the *allowance*, the rate of a node's background I/O, to what the disk can spare.
//!
//! A node usually does not know how fast its disk is. But it can see what background I/O costs: the durable writes for
//! which clients wait become slower. So the controller compares the mean latency of those writes in each period with a
//! *baseline*, their latency while little background I/O runs:
//!
//! ```text
//!   the writes are            the allowance
//!   rare                      rises eightfold, if it was used up
//!   hardly slower             rises by half, if it was used up
//!   slower by a sixth         rises by an eighth, if it was used up
//!   slower by a third         falls by a quarter
//!   stalled, even once        halves, and stays below the offending rate for a while (see `throttle`)
//! ```
//!
//! The allowance has a fixed floor. The disk budget and the operator's cap are ceilings, and override the floor.

use super::throttle::ThrottleEstimate;
use crate::limits::{
    BACKGROUND_BYTES_PER_SECOND_MAX, BACKGROUND_BYTES_PER_SECOND_MIN,
    CHECKPOINT_BYTES_PER_SECOND_MIN, DISK_OPERATION_BYTES,
};
use crate::storage::device::disk_budget::BudgetRates;

const SECOND_NS: u64 = 1_000_000_000;

/// The logs count as idle if a period has fewer writes with entries than this, and those took at most
/// `IDLE_LATENCY_NS_MAX` in total. Keep-alives alone cause a few writes.
const IDLE_WRITES_END: u64 = 4;
const IDLE_LATENCY_NS_MAX: u64 = 10_000_000;

/// A write counts as stalled if it takes ten times the baseline, and at least this long.
const STALL_NS_MIN: u64 = 10_000_000;

/// How long the controller keeps reporting a limit that it no longer observes.
const LIMIT_MEMORY_NS: u64 = SECOND_NS / 2;

/// What keeps background I/O from running faster, from the weakest limit to the strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AllowanceLimit {
    #[default]
    NoWork,
    /// The work does not use the allowance up, or the logs are idle and the allowance is rising as fast as it can.
    Device,
    /// The allowance follows the latency of the writes for which clients wait.
    Clients,
    Budget,
    Cap,
}

/// The writes that logs have made for clients, as opposed to background I/O that passes through the logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogActivity {
    /// The number of durable writes that contained entries and were timed.
    pub writes: u64,
    /// The sum of the latencies of those writes.
    pub latency_ns: u64,
    /// The latency of the slowest of those writes.
    pub slowest_ns: u64,
    /// The bytes that the logs wrote, without the bytes of background I/O.
    pub bytes: u64,
}

impl LogActivity {
    /// Records a write that took `latency_ns`.
    #[inline]
    pub(crate) fn add_write(&mut self, latency_ns: u64) {
        self.writes += 1;
        self.latency_ns += latency_ns;
        self.slowest_ns = self.slowest_ns.max(latency_ns);
    }

    pub(super) fn add(&mut self, other: Self) {
        self.writes += other.writes;
        self.latency_ns += other.latency_ns;
        self.slowest_ns = self.slowest_ns.max(other.slowest_ns);
        self.bytes += other.bytes;
    }

    const fn is_idle(&self) -> bool {
        self.writes < IDLE_WRITES_END && self.latency_ns <= IDLE_LATENCY_NS_MAX
    }
}

/// What all shards of a node have measured since the last adjustment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PeriodSample {
    pub(super) logs: LogActivity,
    /// The bytes of background I/O of all classes, including urgent work.
    pub(super) background_bytes: u64,
    /// Whether any work had to wait for the allowance.
    pub(super) has_waited: bool,
    /// Whether a checkpoint or a backup has asked for the allowance, which raises the floor.
    pub(super) has_checkpoints: bool,
}

/// Converts background I/O into the time that it takes from the allowance.
#[derive(Clone, Copy, Debug)]
pub(super) struct IoPrice {
    bytes_per_second: u64,
    /// The time that one disk operation takes. Zero unless the budget limits the IOPS.
    operation_ns: u64,
}

impl IoPrice {
    pub(super) fn cost_ns(self, bytes: u64) -> u64 {
        let transfer_ns = bytes.saturating_mul(SECOND_NS) / self.bytes_per_second;
        transfer_ns.max(bytes.div_ceil(DISK_OPERATION_BYTES) * self.operation_ns)
    }
}

/// How the latency of the log's writes in one period compares with the baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteLatency {
    /// There were too few writes for background I/O to disturb anyone.
    Idle,
    Normal,
    /// The writes are slower, but not enough to lower the allowance.
    Raised,
    Slowed,
    Stalled,
}

/// Holds the allowance of a node, and the history from which it is adjusted.
#[derive(Debug)]
pub(super) struct AllowanceController {
    budget: BudgetRates,
    /// The operator's limit for the allowance.
    cap: Option<u64>,
    price: IoPrice,
    limit: AllowanceLimit,
    /// The end of the last period in which `limit` was observed.
    limit_seen_ns: u64,
    /// The mean latency of the log's writes while little background I/O runs.
    baseline_ns: Option<u64>,
    /// A moving average of the bytes per second that the logs write for clients.
    client_bytes_per_second: u64,
    /// The bytes per second of client and background I/O together in the last period.
    previous_total: u64,
    throttle: ThrottleEstimate,
}

impl AllowanceController {
    pub(super) fn new(budget: BudgetRates, cap: Option<u64>) -> Self {
        let mut controller = Self {
            budget,
            cap,
            price: IoPrice {
                bytes_per_second: BACKGROUND_BYTES_PER_SECOND_MIN,
                operation_ns: 0,
            },
            limit: AllowanceLimit::NoWork,
            limit_seen_ns: 0,
            baseline_ns: None,
            client_bytes_per_second: 0,
            previous_total: 0,
            throttle: ThrottleEstimate::default(),
        };
        controller.adjust(&PeriodSample::default(), SECOND_NS, 0);
        controller
    }

    pub(super) const fn bytes_per_second(&self) -> u64 {
        self.price.bytes_per_second
    }

    pub(super) const fn price(&self) -> IoPrice {
        self.price
    }

    /// Returns what kept background I/O from running faster in the last periods.
    pub(super) const fn limit(&self) -> AllowanceLimit {
        self.limit
    }

    /// Changes the operator's cap. The next adjustment applies it.
    pub(super) fn set_cap(&mut self, cap: Option<u64>) {
        self.cap = cap;
    }

    /// Sets the allowance for the next period, from the `sample` of the last `period_ns`.
    pub(super) fn adjust(&mut self, sample: &PeriodSample, period_ns: u64, now_ns: u64) {
        let used = per_second(sample.background_bytes, period_ns);
        let floor = match sample.has_checkpoints {
            true => CHECKPOINT_BYTES_PER_SECOND_MIN,
            false => BACKGROUND_BYTES_PER_SECOND_MIN,
        };
        let latency = self.classify_latency(&sample.logs);
        self.update_baseline(&sample.logs, used, floor);
        let client_rate = per_second(sample.logs.bytes, period_ns);
        self.client_bytes_per_second = (3 * self.client_bytes_per_second + client_rate) / 4;
        self.watch_for_throttling(latency, used + client_rate, now_ns);
        let are_logs_idle = latency == WriteLatency::Idle;
        let safe_rate = self.throttle.safe_rate(now_ns).filter(|_| !are_logs_idle);
        let throttle_ceiling = safe_rate.map_or(BACKGROUND_BYTES_PER_SECOND_MAX, |it| {
            it.saturating_sub(self.client_bytes_per_second)
        });
        let wanted = next_allowance(self.bytes_per_second(), latency, used, sample.has_waited);
        let adapted = wanted.min(throttle_ceiling).max(floor);
        let (budget_ceiling, operation_ns) = self.budget_share(are_logs_idle);
        let cap = self.cap.unwrap_or(u64::MAX);
        self.price = IoPrice {
            bytes_per_second: adapted.min(budget_ceiling).min(cap).max(1),
            operation_ns,
        };
        let limit = if sample.background_bytes == 0 && !sample.has_waited {
            AllowanceLimit::NoWork
        } else if cap <= adapted.min(budget_ceiling) && sample.has_waited {
            AllowanceLimit::Cap
        } else if budget_ceiling <= adapted && (sample.has_waited || used >= budget_ceiling) {
            AllowanceLimit::Budget
        } else if sample.has_waited && !are_logs_idle {
            AllowanceLimit::Clients
        } else {
            AllowanceLimit::Device
        };
        // At a low allowance, some periods see no piece at all. So a limit gives way to a weaker one only after a
        // while.
        if limit >= self.limit || now_ns >= self.limit_seen_ns + LIMIT_MEMORY_NS {
            (self.limit, self.limit_seen_ns) = (limit, now_ns);
        }
    }

    /// Passes the `total` rate of client and background I/O in the last period on to `throttle`.
    fn watch_for_throttling(&mut self, latency: WriteLatency, total: u64, now_ns: u64) {
        let previous_total = std::mem::replace(&mut self.previous_total, total);
        // A volume lets a short burst pass, and a stall stops all I/O. So no single period shows the limit.
        let rate = total.midpoint(previous_total);
        if latency != WriteLatency::Stalled {
            self.throttle.on_sustained(total.min(previous_total));
        } else if rate > BACKGROUND_BYTES_PER_SECOND_MIN {
            self.throttle.on_stall(rate, now_ns);
        }
    }

    /// Compares the latency of `logs` with the baseline. Without a baseline, busy logs count as slowed, so that the
    /// allowance falls to its floor, where a baseline can be measured.
    fn classify_latency(&self, logs: &LogActivity) -> WriteLatency {
        if logs.is_idle() {
            return WriteLatency::Idle;
        }
        let mean_ns = logs.latency_ns / logs.writes;
        match self.baseline_ns {
            Some(it) if logs.slowest_ns >= STALL_NS_MIN.max(10 * it) => WriteLatency::Stalled,
            Some(it) if mean_ns <= it + it / 6 => WriteLatency::Normal,
            Some(it) if mean_ns <= it + it / 3 => WriteLatency::Raised,
            Some(_) | None => WriteLatency::Slowed,
        }
    }

    /// Moves the baseline towards the latency of `logs`, if background I/O ran at no more than about the floor.
    ///
    /// At the floor the baseline moves only slowly, because background I/O may be the cause of that latency. But it has
    /// to move: otherwise a load that began during a long job would keep the allowance at the floor until the job ends.
    fn update_baseline(&mut self, logs: &LogActivity, used: u64, floor: u64) {
        let Some(mean_ns) = logs.latency_ns.checked_div(logs.writes) else {
            return;
        };
        let weight = match used {
            _ if used <= floor / 4 => 8,
            _ if used <= floor + floor / 2 => 32,
            _ => return,
        };
        // One outlier must not raise the baseline much.
        let baseline_ns = self.baseline_ns.unwrap_or(mean_ns).max(weight);
        let sample_ns = mean_ns.min(2 * baseline_ns);
        self.baseline_ns = Some(((weight - 1) * baseline_ns + sample_ns) / weight);
    }

    /// Returns the ceiling that the disk budget sets for the allowance, and the time that one operation takes from the
    /// allowance.
    ///
    /// Of the bandwidth, background I/O gets three quarters of what the clients leave, and at least a tenth. The rest
    /// absorbs the clients' bursts. Busy logs use all IOPS that they can get, and make up for fewer with larger writes.
    /// So background I/O gets a fixed quarter of the IOPS, or three quarters beside idle logs.
    fn budget_share(&self, are_logs_idle: bool) -> (u64, u64) {
        let by_bandwidth = self.budget.bytes_per_second.map(|total| {
            let unused = total.saturating_sub(self.client_bytes_per_second);
            (unused / 4 * 3).max(total / 10)
        });
        let operation_ns = self.budget.operation_ns * 4 / if are_logs_idle { 3 } else { 1 };
        let by_iops = (DISK_OPERATION_BYTES * SECOND_NS).checked_div(operation_ns);
        let ceiling = by_bandwidth.into_iter().chain(by_iops).min();
        (ceiling.unwrap_or(u64::MAX), operation_ns)
    }
}

/// Applies the table of the module header to an `allowance` of which background I/O has `used` so much.
fn next_allowance(allowance: u64, latency: WriteLatency, used: u64, is_used_up: bool) -> u64 {
    match latency {
        WriteLatency::Idle if is_used_up => allowance * 8,
        WriteLatency::Idle => allowance,
        WriteLatency::Normal if is_used_up => allowance / 2 * 3,
        WriteLatency::Raised if is_used_up => allowance / 8 * 9,
        // The unused part of the allowance has not been tested under this load. New work must not begin at a rate that
        // was only right for an idle node.
        WriteLatency::Normal | WriteLatency::Raised => allowance.min(2 * used),
        WriteLatency::Slowed => allowance.min(used) / 4 * 3,
        WriteLatency::Stalled => allowance.min(used) / 2,
    }
}

/// Returns the rate at which `bytes` are transferred in `duration_ns`, which must not be zero.
pub(super) fn per_second(bytes: u64, duration_ns: u64) -> u64 {
    let rate = u128::from(bytes) * u128::from(SECOND_NS) / u128::from(duration_ns);
    u64::try_from(rate).map_or(BACKGROUND_BYTES_PER_SECOND_MAX, |it| {
        it.min(BACKGROUND_BYTES_PER_SECOND_MAX)
    })
}
