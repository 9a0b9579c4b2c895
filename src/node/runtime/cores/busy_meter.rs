//! Measures the time in which the thread of a shard has work.
//!
//! Neither of the two obvious measures is enough by itself:
//!
//! * The thread's CPU time misses the time for which the thread had work, but another thread had its core.
//! * The time outside of the loop's blocking system call misses work, because that same call also submits the sends and
//!   the disk writes.
//!
//! Both can only be too low, so the meter takes the greater one. Busy-polling is subtracted from both, because a
//! polling shard can still take more work.

use crate::runtime::clock::nanoseconds;
use crate::runtime::limits::UTILISATION_PERIOD;
use margay_engine::shard::BusyTime;

/// The times of the current period of measurement.
#[derive(Debug)]
pub(super) struct BusyMeter {
    began_ns: u64,
    /// The thread's CPU time when the period began.
    cpu_at_begin_ns: u64,
    blocked_ns: u64,
    polled_ns: u64,
}

impl BusyMeter {
    /// Begins a period. `cpu_ns` is the CPU time that the thread has used so far.
    pub(super) const fn new(now_ns: u64, cpu_ns: u64) -> Self {
        Self {
            began_ns: now_ns,
            cpu_at_begin_ns: cpu_ns,
            blocked_ns: 0,
            polled_ns: 0,
        }
    }

    /// Records that the loop has spent `took_ns` in a system call that waits for work.
    pub(super) const fn on_blocked(&mut self, took_ns: u64) {
        self.blocked_ns += took_ns;
    }

    /// Records that the loop has busy-polled for `took_ns`.
    pub(super) const fn on_polled(&mut self, took_ns: u64) {
        self.polled_ns += took_ns;
    }

    /// Ends the period and begins the next, if the period has lasted `UTILISATION_PERIOD`. Only then does it call
    /// `read_cpu_ns`, which costs a system call.
    pub(super) fn end_period_if_due(
        &mut self,
        now_ns: u64,
        read_cpu_ns: impl FnOnce() -> u64,
    ) -> Option<BusyTime> {
        let period_ns = now_ns - self.began_ns;
        if period_ns < nanoseconds(UTILISATION_PERIOD) {
            return None;
        }
        let cpu_ns = read_cpu_ns();
        let ended = std::mem::replace(self, Self::new(now_ns, cpu_ns));
        let awake_ns = period_ns
            .saturating_sub(ended.blocked_ns)
            .max(cpu_ns - ended.cpu_at_begin_ns);
        let busy_ns = awake_ns.saturating_sub(ended.polled_ns).min(period_ns);
        Some(BusyTime::new(period_ns, busy_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn measure(cpu_ms: u64, blocked_ms: u64, polled_ms: u64) -> Option<BusyTime> {
        let mut meter = BusyMeter::new(5 * MS, 7 * MS);
        meter.on_blocked(blocked_ms * MS);
        meter.on_polled(polled_ms * MS);
        assert_eq!(meter.end_period_if_due(1_004 * MS, || unreachable!()), None);
        meter.end_period_if_due(1_005 * MS, || (7 + cpu_ms) * MS)
    }

    #[test]
    fn work_in_the_kernel_and_waiting_for_the_core_count_but_polling_does_not() {
        let busy = |ms| Some(BusyTime::new(1_000 * MS, ms * MS));
        assert_eq!(
            measure(900, 400, 0),
            busy(900),
            "sends inside the blocking call"
        );
        assert_eq!(
            measure(500, 0, 0),
            busy(1_000),
            "another thread had the core"
        );
        assert_eq!(
            measure(1_000, 0, 950),
            busy(50),
            "a polling shard with little work"
        );
        assert_eq!(measure(1_001, 0, 0), busy(1_000), "the two clocks differ");
    }
}
