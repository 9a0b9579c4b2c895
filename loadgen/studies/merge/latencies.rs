//! Merges the latency logs of the parts of a load, second by second.
//!
//! The percentiles of the whole load cannot be derived from those of its parts. They are computed from the sum of the
//! parts' histograms, which loses nothing, because all histograms have the same buckets.

use super::part_set::SavedPart;
use crate::failure::{Exit, Failure};
use crate::latency::histogram::{Latencies, SECOND_NS, histogram, quantile_us};
use crate::latency::interval_log::IntervalLog;
use crate::reports::report::{Operation, Operations, PerSecond};
use crate::reports::saved_run::read_latencies;
use hdrhistogram::Histogram;

const SAME_BOUNDS: &str = "`read_latencies` has added them to such a histogram";

/// The latencies of all parts together.
pub(super) struct MergedLatencies {
    writes: MergedKind,
    reads: MergedKind,
    /// For each second, the sum of the parts' throughputs.
    rates_per_s: Vec<f64>,
}

/// The merged results of one kind of operation.
#[derive(Default)]
struct MergedKind {
    /// `None` if the load had no such operations.
    operation: Option<Operation>,
    log: IntervalLog,
}

impl MergedLatencies {
    /// Reads and merges the logs of `parts`. Fails if a log is unreadable, or does not belong to its report.
    pub(super) fn read(parts: &[SavedPart]) -> Result<Self, Failure> {
        let rate_in = |index: usize| {
            let seconds = parts
                .iter()
                .filter_map(|it| it.report.per_second.get(index));
            seconds.map(|it| it.per_s).reduce(|sum, rate| sum + rate)
        };
        Ok(Self {
            writes: MergedKind::read(parts, "write", |it| it.write)?,
            reads: MergedKind::read(parts, "read", |it| it.read)?,
            rates_per_s: (0..).map_while(rate_in).collect(),
        })
    }

    pub(super) const fn operations(&self) -> Operations {
        Operations {
            write: self.writes.operation,
            read: self.reads.operation,
        }
    }

    /// Returns the logs of the writes and of the reads.
    pub(super) const fn logs(&self) -> [&IntervalLog; 2] {
        [&self.writes.log, &self.reads.log]
    }

    pub(super) fn per_second(&self) -> Vec<PerSecond> {
        let summarise = |(index, per_s): (usize, &f64)| {
            let interval = merge_interval(self.logs(), index);
            // A second without answers has no latencies, so that an outage shows as a gap.
            let latencies = interval
                .map(|it| it.0)
                .filter(|it| *per_s > 0.0 && !it.is_empty());
            PerSecond {
                second: index as u64 + 1,
                per_s: *per_s,
                p99_us: latencies.as_ref().map(|it| quantile_us(it, 0.99)),
                max_us: latencies.map(|it| it.max() as f64 / 1e3),
            }
        };
        self.rates_per_s.iter().enumerate().map(summarise).collect()
    }
}

impl MergedKind {
    /// Merges the operations of `kind`, which `select` picks from a report.
    fn read(
        parts: &[SavedPart],
        kind: &str,
        select: fn(&Operations) -> Option<Operation>,
    ) -> Result<Self, Failure> {
        let (mut operations, mut logs, mut total) = (Vec::new(), Vec::new(), histogram());
        for part in parts {
            let Some(operation) = select(&part.report.operations) else {
                continue;
            };
            let (log, own_total) = read_latencies(&part.directory, kind)?;
            let expected = operation.count.saturating_add(operation.unanswered);
            if own_total.len() != expected {
                return Err(Failure::new(
                    Exit::Usage,
                    format!("{kind}.hlog does not belong to its run.json"),
                )
                .with("path", part.directory.display())
                .with("latencies", format!("{}, not {expected}", own_total.len()))
                .remedy("copy the whole directory again"));
            }
            total.add(own_total).expect(SAME_BOUNDS);
            operations.push(operation);
            logs.push(log);
        }
        let mut merged = Self::default();
        for (index, (latencies, length_ns)) in
            (0..).zip((0..).map_while(|index| merge_interval(&logs, index)))
        {
            merged.log.add(&latencies, index * SECOND_NS, length_ns);
        }
        let sum = |value: fn(&Operation) -> u64| operations.iter().map(value).sum();
        merged.operation = (!operations.is_empty()).then(|| Operation {
            per_s: operations.iter().map(|it| it.per_s).sum(),
            ..Operation::new(
                Latencies::of(&total, sum(|it| it.count), 0),
                sum(|it| it.errors),
                1.0,
            )
        });
        Ok(merged)
    }
}

/// Returns the sum of the intervals with this `index` in `logs`, and the length of the longest in nanoseconds. Returns
/// `None` if all logs have ended before it.
fn merge_interval<'a>(
    logs: impl IntoIterator<Item = &'a IntervalLog>,
    index: usize,
) -> Option<(Histogram<u64>, u64)> {
    let (mut sum, mut longest_ns) = (histogram(), None);
    for (latencies, length_ns) in logs.into_iter().filter_map(|it| it.interval(index)) {
        sum.add(latencies).expect(SAME_BOUNDS);
        longest_ns = longest_ns.max(Some(length_ns));
    }
    Some((sum, longest_ns?))
}
