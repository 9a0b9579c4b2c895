//! Parses and evaluates the values of `--fail-if` and `--slo`, which set limits for the results of a run. Also defines
//! the quantities that `--metrics` can name.

use margay_client::input::{rate, time};
use std::str::FromStr;

/// A comparison of a metric with a limit, such as `p99>5ms`. A condition describes a failure: it is true if the result
/// is unacceptable.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Condition {
    pub(crate) metric: Metric,
    relation: Relation,
    /// The value that the metric is compared with. A latency is in microseconds.
    pub(crate) limit: f64,
    /// The condition as the user wrote it, for messages.
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    Above,
    AtLeast,
    Below,
    AtMost,
}

/// A number that a run measures.
///
/// * `Throughput` is the number of successful operations per second.
/// * `P50` to `P9999` are percentiles of the latency (`P9999` is 99.99 %), and `Max` is the longest latency.
/// * `Errors` is the number of operations that failed, were never answered or were never sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    Throughput,
    P50,
    P90,
    P99,
    P999,
    P9999,
    Max,
    Errors,
}

/// A quantity by which runs are compared. It is either a `Metric` or a cost per operation: the servers' processor time
/// (`CpuTime`), or the bytes that they write to disk (`Written`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Figure {
    Of(Metric),
    CpuTime,
    Written,
}

impl Condition {
    /// Parses a latency objective such as `p99=2ms`. The resulting condition is true if the objective is missed.
    pub(crate) fn parse_objective(text: &str) -> Result<Self, String> {
        let usage = "write a percentile and a time, such as p99=2ms";
        let operands = text
            .split_once("<=")
            .or(text.split_once('='))
            .ok_or(usage)?;
        let condition = Self::new(text, operands, Relation::Above)?;
        if condition.metric.is_latency() {
            Ok(condition)
        } else {
            Err(usage.to_owned())
        }
    }

    /// Returns whether the condition is true when its metric has this value.
    pub(crate) fn is_true_for(&self, value: f64) -> bool {
        match self.relation {
            Relation::Above => value > self.limit,
            Relation::AtLeast => value >= self.limit,
            Relation::Below => value < self.limit,
            Relation::AtMost => value <= self.limit,
        }
    }

    fn new(text: &str, (metric, limit): (&str, &str), relation: Relation) -> Result<Self, String> {
        let metric: Metric = metric.trim().parse()?;
        let limit = if metric.is_latency() {
            time(limit.trim())?.as_nanos() as f64 / 1e3
        } else if metric == Metric::Errors {
            limit
                .trim()
                .parse::<u64>()
                .map_err(|_| "errors are a whole number, such as 'errors>0'")? as f64
        } else {
            rate(limit.trim())? as f64
        };
        Ok(Self {
            metric,
            relation,
            limit,
            text: text.to_owned(),
        })
    }
}

impl FromStr for Condition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let relations = [
            (">=", Relation::AtLeast),
            ("<=", Relation::AtMost),
            (">", Relation::Above),
            ("<", Relation::Below),
        ];
        let found = relations
            .into_iter()
            .find_map(|(symbol, relation)| Some((text.split_once(symbol)?, relation)));
        let (operands, relation) =
            found.ok_or("it has no > or <; write it in quotes, such as 'p99>5ms'")?;
        Self::new(text, operands, relation)
    }
}

impl Metric {
    pub(crate) const ALL: [Self; 8] = [
        Self::Throughput,
        Self::P50,
        Self::P90,
        Self::P99,
        Self::P999,
        Self::P9999,
        Self::Max,
        Self::Errors,
    ];

    /// The metrics that summarise a run, for example in one line of output.
    pub(crate) const SUMMARY: [Self; 4] = [Self::Throughput, Self::P50, Self::P99, Self::P999];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Throughput => "done/s",
            Self::P50 => "p50",
            Self::P90 => "p90",
            Self::P99 => "p99",
            Self::P999 => "p99.9",
            Self::P9999 => "p99.99",
            Self::Max => "max",
            Self::Errors => "errors",
        }
    }

    pub(crate) const fn is_latency(self) -> bool {
        !matches!(self, Self::Throughput | Self::Errors)
    }
}

impl FromStr for Metric {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = Self::ALL.map(Self::name).join(", ");
        let found = Self::ALL.into_iter().find(|metric| metric.name() == text);
        found.ok_or_else(|| format!("`{text}` is none of {names}"))
    }
}

impl Figure {
    pub(crate) const COSTS: [Self; 2] = [Self::CpuTime, Self::Written];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Of(metric) => metric.name(),
            Self::CpuTime => "cpu/op",
            Self::Written => "bytes/op",
        }
    }

    /// Converts the ratio `new / base` of this figure into a gain, which is above 1 if the new value is better. Lower
    /// is better for all figures except the throughput, so their ratio is inverted.
    pub(crate) fn gain(self, ratio: f64) -> f64 {
        if self == Self::Of(Metric::Throughput) {
            ratio
        } else {
            ratio.recip()
        }
    }
}

impl FromStr for Figure {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let cost = Self::COSTS.into_iter().find(|it| it.name() == text);
        let found = cost.map_or_else(|| text.parse().map(Self::Of), Ok);
        found.map_err(|names| format!("{names}, cpu/op, bytes/op"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_becomes_true_at_its_limit() {
        for (text, fine, bad) in [
            ("p99>5ms", 5_000.0, 5_000.1),
            ("p99.9 >= 250us", 249.0, 250.0),
            ("done/s<100k", 100_000.0, 99_999.0),
            ("done/s<=0", 1.0, 0.0),
            ("errors>0", 0.0, 1.0),
        ] {
            let condition: Condition = text.parse().expect(text);
            assert!(
                !condition.is_true_for(fine) && condition.is_true_for(bad),
                "{text}"
            );
        }
        let missed = Condition::parse_objective("p99=2ms").expect("it makes sense");
        assert!(!missed.is_true_for(2_000.0) && missed.is_true_for(2_001.0));
    }

    #[test]
    fn malformed_conditions_are_refused() {
        for text in ["p99", "p98>1ms", "p99>5", "p99>", "errors>1ms", "p99=1ms"] {
            assert!(text.parse::<Condition>().is_err(), "{text}");
        }
        for text in ["2ms", "errors=0", "p99>2ms"] {
            assert!(Condition::parse_objective(text).is_err(), "{text}");
        }
    }
}
