//! The counters and latency histograms that a shard keeps for the metrics of its node.
//!
//! Counting is cheap. The counters are plain integers that belong to one shard and only grow. This file reads no clock:
//! the callers pass in the times.
//!
//! A node may have a *disk budget*, which is a configured limit of IOPS or bandwidth. The shard then *holds* log writes
//! back to stay within the budget.

use crate::limits::WRITE_DELAYED_NS;
use crate::shard::parts::load_meter::LoadMeter;
use crate::shard::parts::stage_sampler::StageSampler;
use crate::storage::Sequence;
use margay_wire::code::Code;
use std::collections::BTreeMap;

/// A histogram of durations. Each bucket is twice as wide as the previous one, so a single instruction finds the bucket
/// of a duration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Latencies {
    /// The count of each bucket, indexed by the highest set bit of the duration in nanoseconds.
    counts: [u64; 64],
    sum_ns: u64,
}

impl Default for Latencies {
    fn default() -> Self {
        Self {
            counts: [0; 64],
            sum_ns: 0,
        }
    }
}

impl Latencies {
    /// The first and the last index of `counts` that `buckets` reports with a finite bound. These bounds are about 1 µs
    /// and about 17 s.
    const REPORTED_RANGE: (usize, usize) = (9, 33);

    #[inline]
    #[doc(hidden)]
    pub fn record(&mut self, took_ns: u64) {
        self.counts[(took_ns | 1).ilog2() as usize] += 1;
        self.sum_ns = self.sum_ns.wrapping_add(took_ns);
    }

    /// Adds all durations of `other` to this histogram.
    #[doc(hidden)]
    pub fn add(&mut self, other: &Self) {
        for (own, more) in self.counts.iter_mut().zip(other.counts) {
            *own += more;
        }
        self.sum_ns = self.sum_ns.wrapping_add(other.sum_ns);
    }

    /// Returns a histogram of the durations that were recorded after the copy `earlier` was taken.
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            counts: std::array::from_fn(|at| self.counts[at].saturating_sub(earlier.counts[at])),
            sum_ns: self.sum_ns.wrapping_sub(earlier.sum_ns),
        }
    }

    #[doc(hidden)]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    #[doc(hidden)]
    pub fn sum_seconds(&self) -> f64 {
        self.sum_ns as f64 / 1e9
    }

    /// Returns the upper bound of each bucket in seconds, with the bucket's count. The last bound is infinite.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        let (first, last) = Self::REPORTED_RANGE;
        let end = |bit: usize| (2_u64 << bit) as f64 / 1e9;
        let mut buckets = vec![(end(first), self.counts[..=first].iter().sum())];
        buckets.extend((first + 1..=last).map(|bit| (end(bit), self.counts[bit])));
        buckets.push((f64::INFINITY, self.counts[last + 1..].iter().sum()));
        buckets
    }

    /// Returns the quantile `fraction` of the recorded durations, in seconds. For example, 0.5 gives the median.
    /// Interpolates within a bucket, as Prometheus does. Returns `None` if the histogram is empty.
    pub fn quantile(&self, fraction: f64) -> Option<f64> {
        let (mut remaining, mut begin) = (fraction * self.count() as f64, 0.0);
        for (end, count) in self.buckets() {
            let count = count as f64;
            if count > 0.0 && remaining <= count {
                let width = if end.is_finite() { end - begin } else { 0.0 };
                return Some(begin + width * remaining / count);
            }
            (remaining, begin) = (remaining - count, end);
        }
        None
    }
}

/// A shard's counters and histograms since the start of the process.
#[derive(Clone, Debug, Default)]
#[doc(hidden)]
pub struct Counts {
    /// The latencies of commands at the leader, from the iteration of the event loop that appends a command to the
    /// iteration that applies it.
    pub commands: Latencies,
    /// The times that state machines took to apply entries.
    pub applies: Latencies,
    /// The latencies of durable log writes. A write that begins while another is being timed is not recorded.
    pub writes: Latencies,
    /// How long log writes were held back before they began. Only recorded if the node has a disk budget or a minimum
    /// interval between writes.
    pub holds: Latencies,
    pub queries: u64,
    pub elections_won: u64,
    pub refusals: BTreeMap<Code, u64>,
}

impl Counts {
    #[doc(hidden)]
    pub fn add(&mut self, other: &Self) {
        self.commands.add(&other.commands);
        self.applies.add(&other.applies);
        self.writes.add(&other.writes);
        self.holds.add(&other.holds);
        self.queries += other.queries;
        self.elections_won += other.elections_won;
        for (code, count) in &other.refusals {
            *self.refusals.entry(*code).or_default() += count;
        }
    }
}

/// Records the events of a shard in its `Counts`, and tracks the causes of slow writes.
#[derive(Debug, Default)]
pub(crate) struct Meters {
    stages: StageSampler,
    load: LoadMeter,
    counts: Counts,
    /// The time lost to slow log writes since the last call of `take_delays_ns`, as
    /// `(caused by the disk budget, caused by the device)`. Only holds and writes of at least `WRITE_DELAYED_NS` count.
    delays_ns: (u64, u64),
    /// How long the latest write should take, together with the earlier I/O that still counts against the disk budget.
    /// Assumes that the device is exactly as fast as the budget allows.
    expected_ns: u64,
    newest_submitted: Sequence,
    /// The sequence number of the log batch whose write is being timed, and the time at which that write began.
    timed: Option<(Sequence, u64)>,
}

impl Meters {
    pub(crate) fn counts(&self) -> &Counts {
        &self.counts
    }

    #[inline]
    pub(crate) fn on_command_done(&mut self, took_ns: u64) {
        self.counts.commands.record(took_ns);
    }

    #[inline]
    pub(crate) fn on_applied(&mut self, took_ns: u64) {
        self.counts.applies.record(took_ns);
    }

    #[inline]
    pub(crate) fn on_query(&mut self) {
        self.counts.queries += 1;
    }

    pub(crate) fn on_elected(&mut self) {
        self.counts.elections_won += 1;
    }

    pub(crate) fn on_refused(&mut self, code: Code) {
        *self.counts.refusals.entry(code).or_default() += 1;
    }

    pub(crate) fn load(&self) -> &LoadMeter {
        &self.load
    }

    #[inline]
    pub(crate) fn load_mut(&mut self) -> &mut LoadMeter {
        &mut self.load
    }

    pub(crate) fn stages(&mut self) -> &mut StageSampler {
        &mut self.stages
    }

    /// Returns `delays_ns`, and resets it to zero.
    pub(crate) fn take_delays_ns(&mut self) -> (u64, u64) {
        std::mem::take(&mut self.delays_ns)
    }

    /// Records that a log write was held back for `held_ns`, of which the disk budget caused `by_budget_ns`.
    /// `expected_ns` is how long the write should take from now at the speed of the budget.
    pub(crate) fn on_write_held(
        &mut self,
        (held_ns, by_budget_ns): (u64, u64),
        expected_ns: u64,
        now_ns: u64,
    ) {
        self.expected_ns = expected_ns;
        self.counts.holds.record(held_ns);
        self.stages.on_held(held_ns, now_ns);
        if by_budget_ns >= WRITE_DELAYED_NS {
            self.delays_ns.0 += by_budget_ns;
        }
    }

    /// Called while a log write is in flight. `newest` is the last batch of log records that was submitted to the disk.
    /// Starts timing that batch, unless it was reported before or another write is being timed.
    #[inline]
    pub(crate) fn on_write_submitted(&mut self, newest: Sequence, now_ns: u64) {
        if newest > self.newest_submitted {
            self.newest_submitted = newest;
            self.stages.on_submitted(newest, now_ns);
            self.timed.get_or_insert((newest, now_ns));
        }
    }

    /// Called when the batches up to `durable` are on disk. If the timed write is among them, records its latency. If
    /// that write was slow, up to `expected_ns` is attributed to the disk budget, and the rest to the device.
    #[inline]
    pub(crate) fn on_write_completed(&mut self, durable: Sequence, now_ns: u64) {
        self.stages.on_durable(durable, now_ns);
        if let Some((_, since_ns)) = self.timed.take_if(|(timed, _)| *timed <= durable) {
            self.counts.writes.record(now_ns - since_ns);
            if now_ns - since_ns >= WRITE_DELAYED_NS {
                let expected_ns = self.expected_ns.min(now_ns - since_ns);
                self.delays_ns.0 += expected_ns;
                self.delays_ns.1 += now_ns - since_ns - expected_ns;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_duration_is_in_the_first_bucket_that_ends_after_it() {
        for took_ns in [
            0,
            1,
            1_023,
            1_024,
            3_000_000,
            (1 << 34) - 1,
            1 << 34,
            u64::MAX,
        ] {
            let mut latencies = Latencies::default();
            latencies.record(took_ns);
            let buckets = latencies.buckets();
            let first = buckets.iter().find(|(end, _)| took_ns as f64 / 1e9 < *end);
            assert_eq!(first.map(|(_, count)| *count), Some(1), "{took_ns}");
            assert_eq!(buckets.iter().map(|(_, count)| count).sum::<u64>(), 1);
        }
    }

    #[test]
    fn quantiles_of_a_difference_ignore_earlier_durations() {
        let mut earlier = Latencies::default();
        (0..1_000).for_each(|_| earlier.record(10_000));
        let mut later = earlier.clone();
        assert_eq!(later.since(&earlier).quantile(0.5), None);
        (0..90).for_each(|_| later.record(1_500_000));
        (0..10).for_each(|_| later.record(100_000_000));
        let quantile = |fraction| later.since(&earlier).quantile(fraction).unwrap();
        assert!((0.001..0.002_1).contains(&quantile(0.5)));
        assert!((0.067..0.135).contains(&quantile(0.99)));
    }

    #[test]
    fn expected_write_time_is_attributed_to_the_budget() {
        let mut meters = Meters::default();
        meters.on_write_held((0, 0), 35_000_000, 0);
        meters.on_write_submitted(Sequence(1), 0);
        meters.on_write_completed(Sequence(1), 36_000_000);
        assert_eq!(meters.take_delays_ns(), (35_000_000, 1_000_000));
    }

    #[test]
    fn a_write_is_timed_from_its_own_beginning_or_not_at_all() {
        let mut meters = Meters::default();
        meters.on_write_submitted(Sequence(1), 100);
        meters.on_write_submitted(Sequence(1), 150);
        meters.on_write_submitted(Sequence(2), 200);
        meters.on_write_completed(Sequence(0), 250);
        meters.on_write_completed(Sequence(1), 400);
        meters.on_write_submitted(Sequence(2), 400);
        meters.on_write_completed(Sequence(2), 401);
        let writes = &meters.counts.writes;
        assert_eq!((writes.count(), writes.sum_ns), (1, 300));
    }
}
