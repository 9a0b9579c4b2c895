//! Builds one chart of latency by rate for several directories, so that two clusters or two settings can be compared.

use crate::plan::condition::Metric;
use crate::reports::saved_run::SavedRun;
use crate::studies::picture::{ChartKind, Line, Picture};
use std::path::Path;

/// Returns a chart with the p50 and the p99 of each directory that has several rates. The chart has no lines unless at
/// least two directories have. The runs of each directory must be sorted by rate.
pub(super) fn picture<'a>(
    directories: impl Iterator<Item = (&'a Path, &'a [SavedRun])>,
) -> Picture {
    let has_rates = |runs: &[SavedRun]| {
        runs.first().map(SavedRun::rate_per_s) != runs.last().map(SavedRun::rate_per_s)
    };
    let mut curves = Vec::from_iter(directories.filter(|(_, runs)| has_rates(runs)));
    if curves.len() < 2 {
        curves.clear();
    }
    let lines = curves.into_iter().flat_map(|(directory, runs)| {
        let name = directory
            .file_name()
            .unwrap_or(directory.as_os_str())
            .display();
        [Metric::P50, Metric::P99].map(|metric| Line {
            name: format!("{name}, {}", metric.name()),
            is_valid: true,
            points: medians(runs, metric),
        })
    });
    Picture::new(ChartKind::Rate, lines.collect(), Vec::new())
}

/// Returns, for each rate, the median of `metric` over the runs at that rate.
fn medians(runs: &[SavedRun], metric: Metric) -> Vec<(f64, f64)> {
    let median = |runs: &[SavedRun]| {
        let mut values = Vec::from_iter(runs.iter().filter_map(|it| it.operations.value(metric)));
        values.sort_by(f64::total_cmp);
        Some((runs[0].rate_per_s()? as f64, *values.get(values.len() / 2)?))
    };
    runs.chunk_by(|a, b| a.rate_per_s() == b.rate_per_s())
        .filter_map(median)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::tests::report;

    #[test]
    fn each_directory_gets_the_medians_of_its_rates() {
        let runs = [(10, 9.0), (10, 1.0), (10, 2.0), (20, 5.0)].map(|(rate, p99_us)| {
            let mut report = report();
            report.workload.rate_per_s = Some(rate);
            report
                .operations
                .write
                .as_mut()
                .unwrap()
                .latency_us
                .as_mut()
                .unwrap()
                .p99 = p99_us;
            SavedRun::of(&report)
        });
        let lines = |second: &[SavedRun]| {
            picture([(Path::new("out/a"), &runs[..]), (Path::new("b"), second)].into_iter()).lines
        };
        let p99 = &lines(&runs)[1];
        assert_eq!(
            (&p99.name[..], &p99.points[..]),
            ("a, p99", &[(10.0, 2.0), (20.0, 5.0)][..])
        );
        assert!(
            lines(&runs[..3]).is_empty(),
            "one curve needs no comparison"
        );
    }
}
