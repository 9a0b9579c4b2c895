//! Builds the JSON output of `loadgen etcd -o json`. A *side* is one cluster under test, and a *round* is one
//! measurement of it. The output summarises each round of each side.
//!
//! Later versions may add JSON keys, but must not rename any.

use super::side::Side;
use crate::load::results::command_line;
use crate::plan::condition::{Figure, Metric};
use crate::plan::etcd::Etcd;
use crate::plan::rate::Rate;
use crate::reports::report::Report;
use crate::reports::saved_run::SavedRun;
use crate::studies::compare::Comparison;
use serde_json::{Value, json};

/// Returns the whole JSON output. Each entry of `ratios` divides a metric of the first side by that of the second,
/// round by round. `incomplete` is the title of the failure that ended the run, if any.
pub(super) fn json(
    options: &Etcd,
    sides: &[Side<'_>],
    comparison: Option<&Comparison>,
    incomplete: Option<&str>,
) -> Value {
    let side_json = |it: &Side<'_>| {
        let rounds = Vec::from_iter(it.reports.iter().map(round_json));
        without_nulls(
            json!({"endpoints": it.endpoints(), "rounds": rounds, "checked": it.checked_count}),
        )
    };
    let ratio = |metric: Metric| {
        // If the report has read statistics, take the metric from them. A load with watchers has them too, because
        // watch events are recorded as reads.
        let metric_of = |it: &Report| {
            SavedRun::of(it).figure(Figure::Of(metric), it.operations.read.map(|_| "read"))
        };
        let pairs = sides[0].reports.iter().zip(&sides.get(1)?.reports);
        let [min, median, max] = min_median_max(
            pairs.filter_map(|(own, other)| Some(metric_of(own)? / metric_of(other)?)),
        )?;
        Some(json!({"metric": metric.name(), "median": median, "min": min, "max": max}))
    };
    let ratios = [Metric::Throughput, Metric::P50, Metric::P99]
        .into_iter()
        .filter_map(ratio);
    json!({
        "op": options.op,
        "rate_per_s": options.rate.map(Rate::per_s),
        "command": command_line(),
        "sides": Vec::from_iter(sides.iter().map(side_json)),
        "ratios": Vec::from_iter(ratios),
        "comparison": comparison,
        "incomplete": incomplete,
    })
}

/// Summarises one round. A report has a second kind of operation only with watchers, where it holds the watch events.
fn round_json(report: &Report) -> Value {
    let mut kinds = report.operations.kinds();
    let (operations, events) = (kinds.next(), kinds.next());
    without_nulls(json!({
        "operations": operations,
        "events": events,
        "client_busy": report.client_busy,
        "failure": report.failure,
        "generator": report.generator,
        "verdict": report.verdict,
    }))
}

/// Removes the keys whose value is `null`.
fn without_nulls(mut object: Value) -> Value {
    if let Some(keys) = object.as_object_mut() {
        keys.retain(|_, it| !it.is_null());
    }
    object
}

/// Returns the minimum, the median and the maximum of the finite values, or `None` if there are none.
fn min_median_max(values: impl Iterator<Item = f64>) -> Option<[f64; 3]> {
    let mut values: Vec<f64> = values.filter(|it| it.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    let (min, last) = (*values.first()?, values.len() - 1);
    Some([
        min,
        values[last / 2].midpoint(values[last.div_ceil(2)]),
        values[last],
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_ignores_values_that_are_not_finite() {
        assert_eq!(
            min_median_max([9.0, f64::NAN, 1.0, 2.0].into_iter()),
            Some([1.0, 2.0, 9.0])
        );
        assert_eq!(
            min_median_max([4.0, 2.0].into_iter()),
            Some([2.0, 3.0, 4.0])
        );
        assert_eq!(min_median_max([f64::INFINITY].into_iter()), None);
    }
}
