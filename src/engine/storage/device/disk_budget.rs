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
//! * **Urgent checkpoints** pass through the logs, and may use two thirds of the budget.
//!
//! Background I/O that is not urgent is limited further, by the scheduler in `background`.
//!
//! A member that is behind needs old entries to be read from disk. If clients use most of the budget, those reads are
//! slower than the log grows, and the member never catches up. The clients must then *yield*: their commands get only a
//! fraction of the budget.

use super::recent_count::RecentCount;
use super::timeline::Timeline;
use crate::limits::{
    DISK_BUDGET_PERCENT, DISK_BURST_NS, DISK_DEBT_NS_MAX, DISK_OPERATION_BYTES,
    UPKEEP_BUDGET_DIVISOR, YIELDING_BUDGET_DIVISOR,
};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The logs count as idle once none of them has booked a write for this long. Other I/O may then use the whole budget.
const IDLE_NS: u64 = 20_000_000;

/// The rates that a budget allows. The default has no limits.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::storage) struct BudgetRates {
    pub(in crate::storage) bytes_per_second: Option<u64>,
    /// The time that one operation costs; zero if there is no IOPS limit.
    pub(in crate::storage) operation_ns: u64,
}

/// Selects one of the two reserves for *upkeep*: small commands that keep something alive or release it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum UpkeepKind {
    /// The command's operation never grows the state.
    Always,
    /// This command does not grow the state, but others of its operation do.
    ThisTime,
}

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
    /// Spaces out the chunks of the urgent checkpoints of all shards.
    urgent_chunks: Timeline,
    /// The time until which clients must yield to a member that is behind.
    yield_until_ns: AtomicU64,
    /// The commands that were admitted while clients yield, each at a multiple of its cost.
    yielding_commands: Timeline,
    /// The Raft groups of all shards that have recently met a long backlog.
    congested_groups: RecentCount,
    /// The commands that all groups have admitted through each of the two upkeep reserves, at the reserve's rate.
    upkeep: [Timeline; 2],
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

    pub(in crate::storage) fn rates(&self) -> BudgetRates {
        BudgetRates {
            bytes_per_second: (1_000_000_000_u64 << 20).checked_div(self.mebibyte_ns),
            operation_ns: self.operation_ns,
        }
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
        self.bytes.book(self.bandwidth_time_ns(bytes), now_ns);
        self.operations.truncate_at(now_ns + DISK_DEBT_NS_MAX);
        self.bytes.truncate_at(now_ns + DISK_DEBT_NS_MAX);
    }

    /// Returns the debt on the IOPS limit or on the bandwidth limit, whichever is greater.
    pub(crate) fn debt_ns(&self, now_ns: u64) -> u64 {
        self.operations
            .remaining_ns(now_ns)
            .max(self.bytes.remaining_ns(now_ns))
    }

    /// Returns the *backlog*: how long the disk needs to work off its debt and then do a log write of `bytes`. While
    /// clients yield, it is at least the time that their earlier commands take at the reduced rate. If the backlog is
    /// too long, leaders refuse commands.
    ///
    /// The IOPS limit is ignored for a write of at most `DISK_OPERATION_BYTES`. Such a write is one operation however
    /// many commands it holds, so refusing commands would not save any IOPS.
    pub(crate) fn backlog_ns(&self, bytes: u64, now_ns: u64) -> u64 {
        let drain_ns = match bytes > DISK_OPERATION_BYTES {
            true => self.debt_ns(now_ns) + self.cost_ns(bytes),
            false => self.bytes.remaining_ns(now_ns) + self.bandwidth_time_ns(bytes),
        };
        drain_ns.max(self.yielding_commands.remaining_ns(now_ns))
    }

    /// Returns the time that a command of `bytes` takes from the clients' part of the budget. The command shares its
    /// write with others, so it costs only a fraction of an operation.
    pub(crate) fn command_cost_ns(&self, bytes: u64, now_ns: u64) -> u64 {
        let by_iops_ns = bytes * self.operation_ns / DISK_OPERATION_BYTES;
        let cost_ns = self.bandwidth_time_ns(bytes).max(by_iops_ns);
        match self.are_clients_yielding(now_ns) {
            true => YIELDING_BUDGET_DIVISOR * cost_ns,
            false => cost_ns,
        }
    }

    /// Records that a leader has admitted a command of `bytes`.
    pub(crate) fn on_command(&self, bytes: u64, now_ns: u64) {
        if self.are_clients_yielding(now_ns) {
            self.yielding_commands
                .book(self.command_cost_ns(bytes, now_ns), now_ns);
        }
    }

    /// Books a command of `bytes` against the upkeep reserve of `kind`, which all groups share.
    pub(crate) fn book_upkeep(&self, kind: UpkeepKind, bytes: u64, now_ns: u64) {
        let cost_ns = self.command_cost_ns(bytes, now_ns) * UPKEEP_BUDGET_DIVISOR;
        self.upkeep[kind as usize].book(cost_ns, now_ns);
    }

    /// Returns the debt on the upkeep reserve of `kind`.
    pub(crate) fn upkeep_debt_ns(&self, kind: UpkeepKind, now_ns: u64) -> u64 {
        self.upkeep[kind as usize].remaining_ns(now_ns)
    }

    pub(crate) const fn congested_groups(&self) -> &RecentCount {
        &self.congested_groups
    }

    /// Makes the clients of all groups that this node leads yield until `until_ns`.
    pub(crate) fn make_clients_yield(&self, until_ns: u64) {
        self.yield_until_ns.fetch_max(until_ns, Relaxed);
    }

    pub(crate) fn are_clients_yielding(&self, now_ns: u64) -> bool {
        now_ns < self.yield_until_ns.load(Relaxed)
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

    /// Books a chunk of `bytes` of an urgent checkpoint, behind those of the other shards. Returns the nanoseconds
    /// until the checkpoint may write its next chunk.
    pub(crate) fn book_urgent_chunk(&self, bytes: u64, now_ns: u64) -> u64 {
        let pause_ns = self.urgent_pause_ns(bytes);
        self.urgent_chunks.book(pause_ns, now_ns) + pause_ns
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
    fn the_backlog_of_a_small_write_ignores_iops_debt() {
        let budget = budget();
        (0..500).for_each(|_| budget.charge(4096, false, 0));
        assert_eq!(
            [4096, 1 << 20].map(|it| budget.backlog_ns(it, 0) / 100_000_000),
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
    fn urgent_checkpoints_of_all_shards_share_two_thirds_of_the_budget() {
        let budget = budget();
        let waits_ms = [0; 3].map(|_| budget.book_urgent_chunk(6 << 20, 0) / 1_000_000);
        assert_eq!(waits_ms, [100, 200, 300]);
    }

    #[test]
    fn commands_count_five_times_while_clients_yield() {
        let budget = budget();
        let backlog_ms_after_command = |now_ns| {
            budget.on_command(9 << 20, now_ns);
            budget.backlog_ns(0, now_ns) / 1_000_000
        };
        assert_eq!(backlog_ms_after_command(0), 0);
        budget.make_clients_yield(SECOND_NS);
        assert_eq!([0, SECOND_NS].map(backlog_ms_after_command), [500, 0]);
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
