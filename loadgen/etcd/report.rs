//! The results of `loadgen etcd`, as a table and as the object of `-o json`. Keys are added, but never renamed.

use super::round::Round;
use crate::plan::etcd::{Etcd, Op};
use crate::plan::rate::Rate;
use crate::reports::report::{BUSY_MAX, Operation};
use crate::reports::report_text::{count, percent, rounded, time};
use crate::servers::build;
use serde::Serialize;

/// One cluster, and what was measured there.
#[derive(Debug, Serialize)]
pub(super) struct Side {
    pub(super) endpoints: Vec<String>,
    pub(super) rounds: Vec<Round>,
    /// The answers that `--check` has judged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) checked: Option<u64>,
}

impl Side {
    pub(super) fn new(endpoints: &[String]) -> Self {
        Self {
            endpoints: endpoints.to_vec(),
            rounds: Vec::new(),
            checked: None,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.endpoints[0]
    }
}

/// A figure of the first side against that of the second, over the rounds.
#[derive(Debug, Serialize)]
struct Ratio {
    metric: &'static str,
    median: f64,
    min: f64,
    max: f64,
}

#[derive(Debug, Serialize)]
pub(super) struct Report {
    op: Op,
    rate_per_s: Option<u64>,
    command: Vec<String>,
    sides: Vec<Side>,
    ratios: Vec<Ratio>,
}

type Figure = fn(&Operation) -> Option<f64>;

const FIGURES: [(&str, Figure); 3] = [
    ("done/s", |it| Some(it.per_s)),
    ("p50", |it| Some(it.latency_us?.p50)),
    ("p99", |it| Some(it.latency_us?.p99)),
];

/// With watchers, their events are what is measured.
fn subject(round: &Round) -> &Operation {
    round.events.as_ref().unwrap_or(&round.operations)
}

/// The least, the median and the greatest.
fn spread(values: impl Iterator<Item = f64>) -> Option<[f64; 3]> {
    let mut values: Vec<f64> = values.filter(|it| it.is_finite()).collect();
    values.sort_by(f64::total_cmp);
    let (least, last) = (*values.first()?, values.len() - 1);
    Some([
        least,
        values[last / 2].midpoint(values[last.div_ceil(2)]),
        values[last],
    ])
}

/// The medians of these rounds.
fn figures(rounds: &[Round]) -> String {
    let [per_s, p50, p99] = FIGURES
        .map(|(_, of)| spread(rounds.iter().filter_map(|it| of(subject(it)))).map(|it| it[1]));
    let shown = |us: Option<f64>| us.map_or("-".to_owned(), time);
    let unit = if rounds.iter().any(|it| it.events.is_some()) {
        "events"
    } else {
        "done"
    };
    let errors = rounds
        .iter()
        .map(|it| it.operations.errors + it.events.map_or(0, |it| it.errors))
        .sum();
    let per_s = count(rounded(per_s.unwrap_or(0.0)));
    format!(
        "{per_s:>9} {unit}/s   p50 {:<7} p99 {:<7} errors {}",
        shown(p50),
        shown(p99),
        count(errors)
    )
}

pub(super) fn line(number: u16, side: &Side, round: &Round) -> String {
    let busy = round.client_busy.map_or(String::new(), |it| {
        format!("   generator {} busy", percent(it))
    });
    let failure = round.failure.as_ref().map_or(String::new(), |it| {
        format!("\n         first failure: {it}")
    });
    format!(
        "round {number:<2} {:<21} {}{busy}{failure}",
        side.name(),
        figures(std::slice::from_ref(round))
    )
}

impl Report {
    pub(super) fn new(options: &Etcd, sides: Vec<Side>) -> Self {
        let ratio = |(metric, of): (&'static str, Figure)| {
            let pairs = sides[0].rounds.iter().zip(&sides.get(1)?.rounds);
            let [min, median, max] = spread(
                pairs.filter_map(|(own, other)| Some(of(subject(own))? / of(subject(other))?)),
            )?;
            Some(Ratio {
                metric,
                median,
                min,
                max,
            })
        };
        Self {
            op: options.op,
            rate_per_s: options.rate.map(Rate::per_s),
            command: std::env::args_os()
                .map(|it| it.to_string_lossy().into_owned())
                .collect(),
            ratios: FIGURES.into_iter().filter_map(ratio).collect(),
            sides,
        }
    }

    pub(super) fn text(&self) -> String {
        let mut lines = vec![String::new()];
        lines.extend(
            self.sides
                .iter()
                .map(|it| format!("median   {:<21} {}", it.name(), figures(&it.rounds))),
        );
        for Ratio {
            metric,
            median,
            min,
            max,
        } in &self.ratios
        {
            let rounds = format!("rounds from {min:.2} to {max:.2}");
            lines.push(format!(
                "ratio    {metric:<7} {median:.2} times that of --against; {rounds}"
            ));
        }
        for side in &self.sides {
            lines.extend(side.checked.map(|it| {
                format!(
                    "checked  {} answers of {}, and each key at the end",
                    count(it),
                    side.name()
                )
            }));
        }
        lines.extend(
            build::complaint(&build::unoptimised(""))
                .map(|it| format!("note     this is no measurement: {it}")),
        );
        lines.join("\n")
    }

    /// Why the figures do not show the clusters.
    pub(super) fn flaw(&self) -> Option<String> {
        let mut rounds = self
            .sides
            .iter()
            .flat_map(|side| side.rounds.iter().map(move |it| (side.name(), it)));
        rounds.find_map(|(name, round)| {
            if round.operations.errors > round.operations.count {
                return Some(format!("most operations at {name} failed"));
            }
            let is_busy = round.client_busy.is_some_and(|it| it > BUSY_MAX);
            is_busy.then(|| {
                format!(
                    "the generator was busy all the time at {name}, so it measured its own limit"
                )
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_median_leaves_out_what_was_not_measured() {
        assert_eq!(
            spread([9.0, f64::NAN, 1.0, 2.0].into_iter()),
            Some([1.0, 2.0, 9.0])
        );
        assert_eq!(spread([4.0, 2.0].into_iter()), Some([2.0, 3.0, 4.0]));
        assert_eq!(spread([f64::INFINITY].into_iter()), None);
    }
}
