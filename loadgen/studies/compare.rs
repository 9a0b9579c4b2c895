//! The verb `loadgen compare`: whether one set of runs is better or worse than another, beyond their noise.

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::{Compare, Output};
use crate::plan::condition::Metric;
use crate::reports::report::SCHEMA;
use crate::reports::report_text::value;
use crate::reports::saved::Saved;
use crate::studies::ratio::Ratio;
use serde::Serialize;
use std::path::Path;

/// The result. Like those of a run, its keys are an interface.
#[derive(Debug, Serialize)]
struct Comparison {
    schema: u32,
    /// Whether the runs are the interleaved rounds of one pair.
    paired: bool,
    base_count: usize,
    new_count: usize,
    /// How many of all runs the generator or its machine limited.
    limited_count: usize,
    /// Whether all runs are valid.
    valid: bool,
    metrics: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    #[serde(skip)]
    metric: Metric,
    name: &'static str,
    #[serde(flatten)]
    ratio: Ratio,
    verdict: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<Limit>,
}

/// Where an interval lies, seen from `--fail-below`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum Limit {
    Kept,
    Undecided,
    Missed,
}

/// Prints the comparison. Fails after that if a run is invalid, or the limit is missed.
pub(crate) fn execute(options: &Compare) -> Result<(), Failure> {
    let (base, new) = (side(&options.base)?, side(&options.new)?);
    let comparison = Comparison::new(&base, &new, options)?;
    Console::new(options.output).result(&match options.output {
        Output::Table => comparison.table(),
        Output::Json => serde_json::to_string(&comparison).expect("its keys are text"),
    })?;
    if let Some(run) = base.iter().chain(&new).find(|run| !run.is_valid()) {
        return Err(
            Failure::new(Exit::Invalid, "the comparison rests on an invalid run")
                .with("run", run.directory.display())
                .with("verdict", run.verdict_text()),
        );
    }
    let missed = comparison
        .metrics
        .iter()
        .filter(|row| row.limit == Some(Limit::Missed));
    let missed: Vec<&str> = missed.map(|row| row.name).collect();
    if missed.is_empty() {
        return Ok(());
    }
    let title = "the new runs are worse than --fail-below allows";
    Err(Failure::new(Exit::ConditionFalse, title).with("in", missed.join(", ")))
}

fn side(directory: &Path) -> Result<Vec<Saved>, Failure> {
    let runs = Saved::all_in(directory)?;
    if runs.len() < 2 {
        return Err(Failure::new(
            Exit::Usage,
            "one run does not show how much runs differ by chance",
        )
        .with("path", directory.display())
        .remedy("loadgen run --pair BINARY_A,BINARY_B --out DIR   then compare DIR/a DIR/b")
        .remedy("or name a directory with two or more runs in it"));
    }
    Ok(runs)
}

impl Comparison {
    fn new(base: &[Saved], new: &[Saved], options: &Compare) -> Result<Self, Failure> {
        let all = || base.iter().chain(new);
        all().try_for_each(|run| demand_alike(&base[0], run))?;
        let is_one_round = |(a, b): (&Saved, &Saved)| a.round.is_some() && a.round == b.round;
        let paired = base.len() == new.len() && base.iter().zip(new).all(is_one_round);
        let method = if paired {
            Ratio::paired
        } else {
            Ratio::unpaired
        };
        let row = |metric: &Metric| {
            let ratio = method(&values(base, *metric)?, &values(new, *metric)?);
            Ok(Row::new(*metric, ratio, options.fail_below))
        };
        let metrics = if options.metrics.is_empty() {
            &Metric::MAIN[..]
        } else {
            &options.metrics
        };
        let verdicts = all().filter_map(|run| run.verdict.as_ref());
        Ok(Self {
            schema: SCHEMA,
            paired,
            base_count: base.len(),
            new_count: new.len(),
            limited_count: verdicts
                .filter(|it| it.limited_by_generator || it.limited_by_host)
                .count(),
            valid: all().all(Saved::is_valid),
            metrics: metrics.iter().map(row).collect::<Result<_, Failure>>()?,
        })
    }

    fn table(&self) -> String {
        let mut lines =
            vec![" metric   base       new        ratio   95 % interval    verdict".to_owned()];
        lines.extend(self.metrics.iter().map(Row::line));
        let (base, new, limited) = (self.base_count, self.new_count, self.limited_count);
        lines.push(if self.paired {
            format!("from     {base} interleaved rounds")
        } else {
            format!("from     {base} and {new} runs, not paired: a change of the machine looks like one of the server")
        });
        if limited > 0 {
            lines.push(format!(
                "limit    the generator or its machine limited {limited} of the runs"
            ));
        }
        lines.join("\n")
    }
}

impl Row {
    fn new(metric: Metric, ratio: Ratio, fail_below: Option<f64>) -> Self {
        // Turned so that more is better for every metric.
        let (worst, best) = if metric == Metric::Done {
            (ratio.low, ratio.high)
        } else {
            (ratio.high.recip(), ratio.low.recip())
        };
        let verdict = if worst > 1.0 {
            "better"
        } else if best < 1.0 {
            "worse"
        } else {
            "same"
        };
        let limit = fail_below.map(|limit| {
            if best < limit {
                Limit::Missed
            } else if worst < limit {
                Limit::Undecided
            } else {
                Limit::Kept
            }
        });
        Self {
            metric,
            name: metric.name(),
            ratio,
            verdict,
            limit,
        }
    }

    fn line(&self) -> String {
        let [base, new] = [self.ratio.base, self.ratio.new].map(|it| value(self.metric, Some(it)));
        let interval = format!("{:.3} .. {:.3}", self.ratio.low, self.ratio.high);
        let limit = match self.limit {
            Some(Limit::Missed) => "; BEYOND THE LIMIT",
            Some(Limit::Undecided) => "; the limit is within the noise: run more rounds",
            Some(Limit::Kept) | None => "",
        };
        format!(
            " {:<8} {base:<10} {new:<10} {:<7.3} {interval:<16} {}{limit}",
            self.name, self.ratio.ratio, self.verdict
        )
    }
}

fn values(runs: &[Saved], metric: Metric) -> Result<Vec<f64>, Failure> {
    let of = |run: &Saved| {
        run.operations
            .value(metric)
            .filter(|it| *it > 0.0)
            .ok_or_else(|| {
                let title = format!(
                    "{} has no ratio: it is 0 or missing in a run",
                    metric.name()
                );
                Failure::new(Exit::Usage, title).with("run", run.directory.display())
            })
    };
    runs.iter().map(of).collect()
}

fn demand_alike(first: &Saved, other: &Saved) -> Result<(), Failure> {
    let others = other.settings();
    for (key, value) in first.settings() {
        if let Some(differing) = others.get(&key).filter(|it| **it != value) {
            return Err(Failure::new(
                Exit::Usage,
                format!("the runs did not measure the same: `{key}` differs"),
            )
            .with("one", format!("{value} in {}", first.directory.display()))
            .with(
                "other",
                format!("{differing} in {}", other.directory.display()),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::directory::Directory;
    use crate::reports::report::{Report, tests::report};

    /// Compares three rounds, of which the new runs are changed.
    fn exit(change: fn(&mut Report)) -> Result<(), Exit> {
        let out = tempfile::tempdir().unwrap();
        let [base, new] = ["a", "b"].map(|side| out.path().join(side));
        for round in 1..=3 {
            let mut report = report();
            report.round = Some(round.to_string());
            scale(&mut report, f64::from(round));
            for side in [&base, &new] {
                let directory = Directory::at(side.join(round.to_string())).unwrap();
                directory.write("run.json", &report.json()).unwrap();
                change(&mut report);
            }
        }
        let options = Compare {
            base,
            new,
            fail_below: Some(0.97),
            metrics: Vec::new(),
            output: Output::Table,
        };
        execute(&options).map_err(|failure| failure.exit())
    }

    fn scale(report: &mut Report, factor: f64) {
        report.operations.write.as_mut().unwrap().per_s *= factor;
    }

    #[test]
    fn the_exit_code_tells_a_loss_from_runs_that_cannot_be_compared() {
        assert_eq!(exit(|it| scale(it, 0.98)), Ok(()));
        assert_eq!(exit(|it| scale(it, 0.96)), Err(Exit::ConditionFalse));
        assert_eq!(exit(|it| scale(it, 0.0)), Err(Exit::Usage));
        assert_eq!(exit(|it| it.workload.clients = 1), Err(Exit::Usage));
        assert_eq!(exit(|it| it.schema = 2), Err(Exit::Usage));
        assert_eq!(
            exit(|it| it.incomplete = Some(String::new())),
            Err(Exit::Invalid)
        );
    }

    #[test]
    fn more_is_better_for_rates_and_worse_for_latencies() {
        let judged = |metric, new: [f64; 2]| {
            let row = Row::new(metric, Ratio::paired(&[1.0; 2], &new), Some(0.97));
            (row.verdict, row.limit.unwrap())
        };
        assert_eq!(judged(Metric::Done, [1.1; 2]), ("better", Limit::Kept));
        assert_eq!(judged(Metric::P99, [1.1; 2]), ("worse", Limit::Missed));
        assert_eq!(judged(Metric::P99, [1.02; 2]), ("worse", Limit::Kept));
        assert_eq!(judged(Metric::Done, [0.8, 1.0]), ("same", Limit::Undecided));
    }
}
