//! Records the node's request rates and latencies over the last minutes, for the charts of the status page.
//!
//! Each shard (one of the node's per-core threads) has cumulative counters. A *sample* is a copy of them. A *point* of
//! the chart is computed from the increase of all shards' counters since the previous point.

use margay_engine::limits::monitor::CHART_POINTS_MAX;
use margay_engine::shard::{Counts, Latencies};
use margay_types::ShardId;
use serde::Serialize;
use std::collections::{BTreeMap, VecDeque};

/// The measurements of one interval of the chart.
///
/// `at_ms` is the time on `BootClock` at which the interval ended. `commands`, `queries` and `applied` are rates per
/// second. The percentiles are latencies in seconds, and are `None` if nothing was measured in the interval.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Point {
    at_ms: u64,
    commands: f64,
    queries: f64,
    /// The rate at which the node's replicas applied log entries.
    applied: f64,
    command_p50: Option<f64>,
    command_p99: Option<f64>,
    /// The median latency of durable writes to the log.
    write_p50: Option<f64>,
    write_p99: Option<f64>,
}

/// The time in nanoseconds at which a shard was sampled, and its counters at that time.
type TimedCounts = (u64, Counts);

/// The recent points of the chart, oldest first.
#[derive(Debug, Default)]
pub(super) struct Chart {
    /// For each shard, the sample that the previous point used, and the latest sample. Each sample has its own
    /// timestamp, because shards are not sampled at the moment when a point is added.
    shards: BTreeMap<ShardId, (TimedCounts, TimedCounts)>,
    points: VecDeque<Point>,
}

impl Chart {
    /// Stores the latest sample of a shard.
    pub(super) fn on_sample(&mut self, shard: ShardId, at_ns: u64, counts: &Counts) {
        let timed_counts = || (at_ns, counts.clone());
        let samples = self
            .shards
            .entry(shard)
            .or_insert_with(|| (timed_counts(), timed_counts()));
        samples.1 = timed_counts();
    }

    /// Adds a point that covers the activity since the previous point. Drops the oldest point if the chart is full.
    pub(super) fn add_point(&mut self, now_ns: u64) {
        let mut point = Point::default();
        let (mut commands, mut writes) = (Latencies::default(), Latencies::default());
        for (earlier, later) in self.shards.values_mut() {
            let (earlier_ns, old) = std::mem::replace(earlier, later.clone());
            let (later_ns, new) = &*later;
            let seconds = (later_ns - earlier_ns).max(1) as f64 / 1e9;
            let rate =
                |counter: fn(&Counts) -> u64| (counter(new) - counter(&old)) as f64 / seconds;
            point.commands += rate(|it| it.commands.count());
            point.queries += rate(|it| it.queries);
            point.applied += rate(|it| it.applies.count());
            commands.add(&new.commands.since(&old.commands));
            writes.add(&new.writes.since(&old.writes));
        }
        if self.points.len() == CHART_POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(Point {
            at_ms: now_ns / 1_000_000,
            command_p50: commands.quantile(0.5),
            command_p99: commands.quantile(0.99),
            write_p50: writes.quantile(0.5),
            write_p99: writes.quantile(0.99),
            ..point
        });
    }

    pub(super) fn points(&self) -> &VecDeque<Point> {
        &self.points
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_has_rates_and_forgets_the_oldest() {
        let (mut chart, mut counts) = (Chart::default(), Counts::default());
        for step in 0..CHART_POINTS_MAX as u64 + 5 {
            (0..10).for_each(|_| counts.commands.record(1_500_000));
            for shard in [0, 1] {
                chart.on_sample(ShardId::new(shard), step * 2_000_000_000, &counts);
            }
            chart.add_point(step * 2_000_000_000);
        }
        assert_eq!(chart.points.len(), CHART_POINTS_MAX);
        assert_eq!(chart.points[0].at_ms, 10_000);
        assert!(
            chart
                .points
                .iter()
                .all(|it| (it.commands - 10.0).abs() < 1e-9)
        );
        chart.add_point(u64::MAX);
        let idle_point = chart.points.back().unwrap();
        assert_eq!((idle_point.commands, idle_point.command_p50), (0.0, None));
    }
}
