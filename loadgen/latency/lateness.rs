//! Measures how late the load generator itself sends its operations (*sends*).
//!
//! In an *open loop*, sends follow a fixed schedule, and their latency counts from the scheduled time. A slow generator
//! therefore inflates the latencies.
//!
//! Each client has a limit of operations in flight. A send is *ready* once it is due and some client is below that
//! limit. Any wait before that point is the cluster's fault. The time from ready to sent is the generator's fault, and
//! is called the *lateness*. A run is valid only if the lateness is small compared with the latencies.
//!
//! ```text
//!   scheduled ──────────── ready ───────────────── sent ──────────── answered
//!             waits for a         lateness
//!             free client         of the generator
//!   └──────────────────────────── latency ───────────────────────────┘
//! ```

use crate::latency::histogram::{histogram, quantile_us};
use hdrhistogram::Histogram;

/// The threshold for `late_count`. Unlike the lateness, it counts from the scheduled time, so the wait for a client is
/// included.
const LATE_NS: u64 = 1_000_000;

/// The highest ratio of lateness to latency in a valid run. Both are taken at their 99th percentile.
pub(crate) const LATENESS_RATIO_MAX: f64 = 0.1;

/// The highest share of sends that may remain unsent in a valid run. With more than 1%, the 99th percentile of the
/// sends that did leave would be misleading.
const UNSENT_SHARE_MAX: f64 = 0.01;

/// The lateness of all sends that were scheduled in the measured time, which follows the warm-up.
#[derive(Debug)]
pub(crate) struct Lateness {
    histogram: Histogram<u64>,
    /// Sends that are scheduled before this time are ignored.
    from_ns: u64,
    late_count: u64,
    waited_count: u64,
    unsent_count: u64,
}

/// How well the generator kept its schedule.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Punctuality {
    /// The 99th percentile of the lateness (from ready to sent), in microseconds.
    pub(crate) late_us_p99: f64,
    /// The maximum lateness (from ready to sent), in microseconds.
    pub(crate) late_us_max: f64,
    /// The number of sends that left more than `LATE_NS` after their scheduled time, because of the cluster or the
    /// generator.
    pub(crate) late_count: u64,
    /// The number of sends that had to wait because all clients were at their limit of operations in flight.
    pub(crate) waited_count: u64,
    /// The number of sends that were given up while they waited for a client, and never left.
    pub(crate) unsent_count: u64,
}

/// The scheduled time and the ready time of a send that has not left yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SendTimes {
    /// The scheduled time.
    pub(crate) intended_ns: u64,
    /// The time at which the send became ready. It equals `intended_ns` if a client was free at the scheduled time.
    pub(crate) ready_ns: u64,
}

impl Lateness {
    /// Creates an empty record, which ignores all sends until [`Self::measure_from`] is called.
    pub(crate) fn new() -> Self {
        Self {
            histogram: histogram(),
            from_ns: u64::MAX,
            late_count: 0,
            waited_count: 0,
            unsent_count: 0,
        }
    }

    /// Starts to count the sends that are scheduled for `from_ns` or later.
    pub(crate) const fn measure_from(&mut self, from_ns: u64) {
        self.from_ns = from_ns;
    }

    /// Records a send that left at `sent_ns`.
    pub(crate) fn on_sent(&mut self, departure: SendTimes, sent_ns: u64) {
        let SendTimes {
            intended_ns,
            ready_ns,
        } = departure;
        assert!(
            intended_ns <= ready_ns && ready_ns <= sent_ns,
            "a send is due, ready and gone in this order: {intended_ns}, {ready_ns}, {sent_ns}"
        );
        if intended_ns < self.from_ns {
            return;
        }
        self.histogram
            .saturating_record((sent_ns - ready_ns).max(1));
        self.late_count += u64::from(sent_ns - intended_ns > LATE_NS);
        self.waited_count += u64::from(ready_ns > intended_ns);
    }

    /// Counts a send that was given up while it waited for a client.
    pub(crate) fn on_given_up(&mut self, intended_ns: u64) {
        self.unsent_count += u64::from(intended_ns >= self.from_ns);
    }

    /// Adds the sends of another thread.
    pub(crate) fn merged(mut self, other: &Self) -> Self {
        self.histogram
            .add(&other.histogram)
            .expect("both have the same bounds");
        self.late_count += other.late_count;
        self.waited_count += other.waited_count;
        self.unsent_count += other.unsent_count;
        self
    }

    /// Returns the statistics of all counted sends.
    pub(crate) fn punctuality(&self) -> Punctuality {
        Punctuality {
            late_us_p99: quantile_us(&self.histogram, 0.99),
            late_us_max: self.histogram.max() as f64 / 1e3,
            late_count: self.late_count,
            waited_count: self.waited_count,
            unsent_count: self.unsent_count,
        }
    }
}

impl Punctuality {
    /// Returns whether the lateness is small enough that the latencies describe the cluster rather than the generator.
    /// `latencies_us_p99` holds one 99th percentile for each kind of operation, and the lowest is used. Returns `false`
    /// if there is none.
    pub(crate) fn is_valid_for(&self, latencies_us_p99: impl IntoIterator<Item = f64>) -> bool {
        let lowest = latencies_us_p99.into_iter().min_by(f64::total_cmp);
        lowest.is_some_and(|latency| self.late_us_p99 <= latency * LATENESS_RATIO_MAX)
    }

    /// Returns whether at most `UNSENT_SHARE_MAX` of the sends remained unsent. The share is
    /// `unsent / (unsent + answered)`.
    pub(crate) fn has_few_unsent(&self, answered_count: u64) -> bool {
        let due_count = (self.unsent_count + answered_count) as f64;
        self.unsent_count as f64 <= due_count * UNSENT_SHARE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send_times(intended_ns: u64, ready_ns: u64) -> SendTimes {
        SendTimes {
            intended_ns,
            ready_ns,
        }
    }

    #[test]
    fn waiting_for_a_client_is_not_the_generators_lateness() {
        let mut lateness = Lateness::new();
        lateness.measure_from(0);
        lateness.on_sent(send_times(0, 0), 20_000);
        lateness.on_sent(send_times(1_000, 5_000_000), 5_020_000);
        let punctuality = lateness.punctuality();
        assert_eq!((punctuality.late_count, punctuality.waited_count), (1, 1));
        let late_us = punctuality.late_us_p99;
        assert!((19.9..20.1).contains(&late_us), "{late_us}");
    }

    #[test]
    fn sends_of_the_warm_up_are_not_counted() {
        let mut lateness = Lateness::new();
        lateness.on_sent(send_times(5, 5), 9_000_000);
        lateness.measure_from(1_000);
        lateness.on_sent(send_times(999, 999), 9_000_000);
        lateness.on_sent(send_times(1_000, 1_000), 2_000);
        let punctuality = lateness.punctuality();
        assert_eq!(punctuality.late_count, 0);
        assert!(punctuality.late_us_p99 < 1.1, "{punctuality:?}");
    }

    #[test]
    fn lateness_may_be_a_tenth_of_the_lowest_latency() {
        let punctuality = |late_us_p99| Punctuality {
            late_us_p99,
            late_us_max: late_us_p99,
            late_count: 0,
            waited_count: 0,
            unsent_count: 0,
        };
        assert!(punctuality(100.0).is_valid_for([1_000.0]));
        assert!(!punctuality(100.1).is_valid_for([1_000.0]));
        assert!(!punctuality(100.0).is_valid_for([5_000.0, 999.0]));
        assert!(!punctuality(0.0).is_valid_for([]));
    }
}
