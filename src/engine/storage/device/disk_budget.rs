//! Keeps a node's disk I/O within the configured limits for IOPS and bandwidth.
//!
//! A volume that is driven beyond its limits serves a burst and then stalls. To avoid such stalls, the *budget* is a
//! little below those limits, and each I/O is converted into the time that it costs under the budget. For example, with
//! a budget of 1,000 IOPS one operation costs 1 ms. That time is *booked*: appended to a `Timeline`, a lock-free queue
//! of time spans that all threads of the node share. Booked time that has not passed yet is called *debt*, and makes
//! later I/O wait.
//!
//! The budget is divided as follows:
//!
//! * **Log writes** may use the whole budget. A node has several logs, which are served in the order of their bookings.
//!   A log that has to wait collects a larger batch of records meanwhile.
//! * **Other reads and writes** may use two thirds of the budget, or all of it while the logs are idle. They are booked
//!   in small pieces, so that a log write does not wait for the whole of a large read.
//! * **Background I/O** is the part of those other reads and writes that is not urgent. It is limited further, to half
//!   of the bandwidth and a quarter of the IOPS. It gets less while the bandwidth has debt.
//!
//! If both limits are set, the kinds of background I/O draw on one common share, except for the removal of files. If
//! only one limit is set, each kind gets such a share of its own.

use super::background_io::Timeline;
use crate::limits::{DISK_BUDGET_PERCENT, DISK_BURST_NS, DISK_DEBT_NS_MAX, DISK_OPERATION_BYTES};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The greatest factor by which a busy disk lengthens the pauses of background I/O.
const BACKGROUND_SLOWDOWN_MAX: u64 = 5;

/// The logs count as idle once none of them has booked a write for this long. Other I/O may then use the whole budget.
const IDLE_NS: u64 = 20_000_000;

/// The IOPS and bandwidth limits of a node's disk, and the time that is booked against them.
#[derive(Debug, Default)]
pub struct DiskBudget {
    /// The time that one operation costs; zero if there is no IOPS limit.
    operation_ns: u64,
    /// The time that one MiB costs; zero if there is no bandwidth limit.
    mebibyte_ns: u64,
    /// The time that is booked against the IOPS limit.
    operations: Timeline,
    /// The time that is booked against the bandwidth limit.
    bytes: Timeline,
    /// Spaces out the reads and writes that are not log writes, to keep them within their share of the budget.
    non_log_io: Timeline,
    /// The booked pauses of background I/O.
    background_io: Timeline,
    /// The debt on the bandwidth limit, as of the start of the most recent I/O.
    bandwidth_debt_ns: AtomicU64,
    /// The time from which the logs count as idle, unless a log books another write before then.
    idle_from_ns: AtomicU64,
}

impl DiskBudget {
    /// Creates a budget that uses `DISK_BUDGET_PERCENT` of the given limits. Returns `None` if neither limit is given.
    #[must_use]
    pub fn new(iops: Option<u64>, bytes_per_second: Option<u64>) -> Option<Self> {
        let scaled_second_ns = 100_000_000_000 / DISK_BUDGET_PERCENT;
        iops.or(bytes_per_second).map(|_| Self {
            operation_ns: iops.map_or(0, |it| scaled_second_ns.div_ceil(it)),
            mebibyte_ns: bytes_per_second.map_or(0, |it| (scaled_second_ns << 20).div_ceil(it)),
            ..Self::default()
        })
    }

    /// Returns the time that an I/O of `bytes` costs under the IOPS limit. A large I/O counts as several operations.
    const fn iops_time_ns(&self, bytes: u64) -> u64 {
        bytes.div_ceil(DISK_OPERATION_BYTES) * self.operation_ns
    }

    /// Returns the time that an I/O of `bytes` costs under the bandwidth limit.
    const fn bandwidth_time_ns(&self, bytes: u64) -> u64 {
        (bytes * self.mebibyte_ns) >> 20
    }

    /// Returns the time that an I/O of `bytes` costs under the stricter of the two limits.
    pub(crate) fn cost_ns(&self, bytes: u64) -> u64 {
        self.iops_time_ns(bytes).max(self.bandwidth_time_ns(bytes))
    }

    /// Books the next write of a log in advance. Its size is not known yet, so it counts as one operation; `charge`
    /// books the rest later. Returns the nanoseconds until the write may begin. A bandwidth debt of up to
    /// `DISK_BURST_NS` causes no wait.
    pub(crate) fn book_write(&self, now_ns: u64) -> u64 {
        self.idle_from_ns.store(now_ns + IDLE_NS, Relaxed);
        let bytes_ns = self.bytes.remaining_ns(now_ns + DISK_BURST_NS);
        self.operations
            .book(self.operation_ns, now_ns)
            .max(bytes_ns)
    }

    /// Books the cost of an I/O of `bytes` that begins now. Set `is_booked` if `book_write` was called for this I/O, so
    /// that its first operation is not booked twice. Debt beyond `DISK_DEBT_NS_MAX` is forgiven.
    pub(crate) fn charge(&self, bytes: u64, is_booked: bool, now_ns: u64) {
        let booked_ns = u64::from(is_booked) * self.operation_ns;
        self.operations
            .book(self.iops_time_ns(bytes).saturating_sub(booked_ns), now_ns);
        self.bandwidth_debt_ns.store(
            self.bytes.book(self.bandwidth_time_ns(bytes), now_ns),
            Relaxed,
        );
        self.operations.truncate_at(now_ns + DISK_DEBT_NS_MAX);
        self.bytes.truncate_at(now_ns + DISK_DEBT_NS_MAX);
    }

    /// Returns the debt on the IOPS limit or on the bandwidth limit, whichever is greater.
    pub(crate) fn debt_ns(&self, now_ns: u64) -> u64 {
        self.operations
            .remaining_ns(now_ns)
            .max(self.bytes.remaining_ns(now_ns))
    }

    /// Returns how long the disk needs to work off its debt and then do a log write of `bytes`. If this time is too
    /// long, a Raft leader that already has commands in flight refuses new commands.
    ///
    /// The IOPS limit is ignored for a write of at most `DISK_OPERATION_BYTES`. Such a write is one operation however
    /// many commands it holds, so refusing commands would not save any IOPS.
    pub(crate) fn drain_time_ns(&self, bytes: u64, now_ns: u64) -> u64 {
        match bytes > DISK_OPERATION_BYTES {
            true => self.debt_ns(now_ns) + self.cost_ns(bytes),
            false => self.bytes.remaining_ns(now_ns) + self.bandwidth_time_ns(bytes),
        }
    }

    /// Waits until the budget allows a read or write of `bytes`, and books its cost. This is for I/O other than log
    /// writes. `now_ns` reads the clock, and `pause` sleeps.
    ///
    /// The I/O is booked piece by piece. Debt lengthens the interval between two pieces, to at most three times the
    /// normal interval.
    pub async fn admit(&self, bytes: u64, now_ns: impl Fn() -> u64, pause: impl AsyncFn(Duration)) {
        let mut remaining_bytes = bytes;
        while remaining_bytes > 0 {
            let piece = remaining_bytes.min(DISK_OPERATION_BYTES);
            let is_idle = now_ns() >= self.idle_from_ns.load(Relaxed);
            let interval_ns = if is_idle {
                self.cost_ns(piece)
            } else {
                self.urgent_pause_ns(piece)
            };
            let debt_ns = self.debt_ns(now_ns() + DISK_BURST_NS);
            let wait_ns = self
                .non_log_io
                .book(interval_ns + debt_ns.min(2 * interval_ns), now_ns());
            if wait_ns > 0 {
                pause(Duration::from_nanos(wait_ns)).await;
            }
            self.charge(piece, false, now_ns());
            remaining_bytes -= piece;
        }
    }

    /// Returns the interval between I/Os of `bytes` at which they use two thirds of the budget. This is the share for
    /// urgent I/O other than log writes.
    pub(crate) fn urgent_pause_ns(&self, bytes: u64) -> u64 {
        self.cost_ns(bytes) * 3 / 2
    }

    /// Returns how long to pause after a background I/O of `bytes`. The pause grows with the debt on the bandwidth.
    ///
    /// `default_pause` is the pause that would apply without a budget. If only one limit is set, the result is at least
    /// `default_pause`.
    pub(crate) fn background_io_pause(&self, bytes: u64, default_pause: Duration) -> Duration {
        let interval_ns = (4 * self.iops_time_ns(bytes)).max(2 * self.bandwidth_time_ns(bytes));
        let backoff_ns = BACKGROUND_SLOWDOWN_MAX * self.bandwidth_debt_ns.load(Relaxed);
        let pause = Duration::from_nanos(
            backoff_ns.clamp(interval_ns, BACKGROUND_SLOWDOWN_MAX * interval_ns),
        );
        if self.has_both_limits() {
            pause
        } else {
            pause.max(default_pause)
        }
    }

    /// Returns whether both the IOPS limit and the bandwidth limit are set. Only then may background I/O run faster
    /// than it would without a budget.
    pub const fn has_both_limits(&self) -> bool {
        self.operation_ns > 0 && self.mebibyte_ns > 0
    }

    /// Books a pause of background I/O on a single timeline, which is shared by all shards and by the different kinds
    /// of background I/O. Returns the nanoseconds until the pause begins.
    pub fn book_background_io(&self, pause_ns: u64, now_ns: u64) -> u64 {
        self.background_io.book(pause_ns, now_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::task::{Context, Waker};

    const SECOND_NS: u64 = 1_000_000_000;

    fn budget() -> DiskBudget {
        DiskBudget::new(Some(1_000), Some(100 << 20)).unwrap()
    }

    /// The writes that each of these busy logs makes in a second.
    fn writes_per_second(budget: &DiskBudget, logs: usize, bytes: u64) -> Vec<u64> {
        let mut logs: Vec<_> = (0..logs).map(|_| (budget.book_write(0), 0)).collect();
        while let Some((now_ns, count)) = logs.iter_mut().min().filter(|it| it.0 < SECOND_NS) {
            budget.charge(bytes, true, *now_ns);
            *now_ns += budget.book_write(*now_ns);
            *count += 1;
        }
        logs.into_iter().map(|it| it.1).collect()
    }

    #[test]
    fn busy_logs_share_the_tighter_limit_and_a_large_write_counts_as_several() {
        assert_eq!(writes_per_second(&budget(), 1, 4096), [900]);
        assert_eq!(writes_per_second(&budget(), 4, 4096), [225; 4]);
        assert_eq!(writes_per_second(&budget(), 1, 1 << 20), [91]);
        let iops_only = DiskBudget::new(Some(1_000), None).unwrap();
        assert_eq!(writes_per_second(&iops_only, 1, 1 << 20), [225]);
    }

    #[test]
    fn the_drain_time_of_a_small_write_ignores_iops_debt() {
        let budget = budget();
        (0..500).for_each(|_| budget.charge(4096, false, 0));
        assert_eq!(
            [4096, 1 << 20].map(|it| budget.drain_time_ns(it, 0) / 100_000_000),
            [0, 5]
        );
    }

    #[test]
    fn debt_is_capped() {
        let budget = budget();
        budget.charge(1 << 30, false, 0);
        assert_eq!(budget.debt_ns(0), DISK_DEBT_NS_MAX);
        assert_eq!(budget.book_write(DISK_DEBT_NS_MAX), 0);
    }

    #[test]
    fn background_io_yields_to_the_logs_and_does_not_starve() {
        let (budget, default_pause) = (budget(), Duration::from_secs(1));
        assert_eq!(
            budget
                .background_io_pause(1 << 20, default_pause)
                .as_millis(),
            22
        );
        writes_per_second(&budget, 8, 2 << 20);
        assert_eq!(
            budget
                .background_io_pause(1 << 20, default_pause)
                .as_millis(),
            111
        );
        let one_limit = DiskBudget::new(Some(1_000), None).unwrap();
        assert_eq!(
            one_limit.background_io_pause(1 << 20, default_pause),
            default_pause
        );
    }

    #[test]
    fn a_log_waits_for_one_piece_of_a_large_read() {
        let (budget, now_ns) = (budget(), Cell::new(0));
        let pause =
            async |it: Duration| now_ns.update(|ns| ns + u64::try_from(it.as_nanos()).unwrap());
        let admitted = std::pin::pin!(budget.admit(60 << 20, || now_ns.get(), pause));
        assert!(
            admitted
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_ready()
        );
        assert_eq!(now_ns.get() / 10_000_000, 66);
        assert_eq!(budget.book_write(now_ns.get()), budget.operation_ns);
    }
}
