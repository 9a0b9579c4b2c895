//! Measures how late the generator itself was. This shows whether the latencies of an open loop can be trusted.
//!
//! ```text
//!   scheduled ──────── ready ───────────── sent ──────────────── answered
//!             waits for room     lateness
//!             in the windows     (of the generator)
//!   └──────────────────────── latency ─────────────────────────┘
//! ```
//!
//! A send is ready when it is due and a client has room for it. The wait for room is caused by the cluster, so it is
//! part of the latency. The time after that is caused by the generator. A run is valid if this time is small compared
//! with the latencies.

use crate::latency::histogram::{histogram, quantile_us};
use hdrhistogram::Histogram;

/// A send is counted as late if it leaves this long after its scheduled time, whatever the reason.
const LATE_NS: u64 = 1_000_000;

/// Highest valid lateness, as a share of the latency. Both are 99th percentiles.
pub(crate) const LATENESS_SHARE_MAX: f64 = 0.1;

/// Highest valid share of sends that never left. With more, the 99th percentile would only describe the sends that
/// did.
const UNSENT_SHARE_MAX: f64 = 0.01;

/// The lateness of all sends in the measured time.
#[derive(Debug)]
pub(crate) struct Lateness {
    histogram: Histogram<u64>,
    from_ns: u64,
    late_count: u64,
    waited_count: u64,
    unsent_count: u64,
}

/// How well the generator kept its schedule.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Punctuality {
    /// The lateness that the generator itself caused: the 99th percentile, in microseconds.
    pub(crate) late_us_p99: f64,
    /// The greatest such lateness.
    pub(crate) late_us_max: f64,
    /// How many sends left more than a millisecond after their scheduled time, whatever the reason.
    pub(crate) late_count: u64,
    /// How many sends waited because all windows were full.
    pub(crate) waited_count: u64,
    /// How many sends waited longer than the generator's patience, and never left.
    pub(crate) unsent_count: u64,
}

/// The times of one send, before it leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Departure {
    pub(crate) intended_ns: u64,
    /// When a client had room for it. This is the scheduled time if one had room by then.
    pub(crate) ready_ns: u64,
}

impl Lateness {
    /// Counts no sends until [`Self::measure_from`] is called.
    pub(crate) fn new() -> Self {
        Self {
            histogram: histogram(),
            from_ns: u64::MAX,
            late_count: 0,
            waited_count: 0,
            unsent_count: 0,
        }
    }

    /// Counts the sends that are scheduled for this time or later.
    pub(crate) const fn measure_from(&mut self, from_ns: u64) {
        self.from_ns = from_ns;
    }

    /// Records a send that left.
    pub(crate) fn on_sent(&mut self, departure: Departure, sent_ns: u64) {
        let Departure {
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

    /// Counts a send that waited too long for room, and will not leave.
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

    /// The result over all counted sends.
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
    /// Whether these latencies show the cluster rather than the generator. Each is the 99th percentile of one kind of
    /// operation. False if there are none.
    pub(crate) fn is_valid_for(&self, latencies_us_p99: impl IntoIterator<Item = f64>) -> bool {
        let least = latencies_us_p99.into_iter().min_by(f64::total_cmp);
        least.is_some_and(|latency| self.late_us_p99 <= latency * LATENESS_SHARE_MAX)
    }

    /// Whether almost all due sends have left, given how many operations were answered.
    pub(crate) fn is_complete_for(&self, answered_count: u64) -> bool {
        let due_count = (self.unsent_count + answered_count) as f64;
        self.unsent_count as f64 <= due_count * UNSENT_SHARE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn departure(intended_ns: u64, ready_ns: u64) -> Departure {
        Departure {
            intended_ns,
            ready_ns,
        }
    }

    #[test]
    fn waiting_for_room_is_late_but_not_the_generators_lateness() {
        let mut lateness = Lateness::new();
        lateness.measure_from(0);
        lateness.on_sent(departure(0, 0), 20_000);
        lateness.on_sent(departure(1_000, 5_000_000), 5_020_000);
        let punctuality = lateness.punctuality();
        assert_eq!((punctuality.late_count, punctuality.waited_count), (1, 1));
        let late_us = punctuality.late_us_p99;
        assert!((19.9..20.1).contains(&late_us), "{late_us}");
    }

    #[test]
    fn sends_of_the_warm_up_are_not_counted() {
        let mut lateness = Lateness::new();
        lateness.on_sent(departure(5, 5), 9_000_000);
        lateness.measure_from(1_000);
        lateness.on_sent(departure(999, 999), 9_000_000);
        lateness.on_sent(departure(1_000, 1_000), 2_000);
        let punctuality = lateness.punctuality();
        assert_eq!(punctuality.late_count, 0);
        assert!(punctuality.late_us_p99 < 1.1, "{punctuality:?}");
    }

    #[test]
    fn a_run_is_valid_up_to_a_tenth_of_its_least_latency() {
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
