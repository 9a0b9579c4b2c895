//! The subcommand `loadgen compare`: decides whether a set of new runs is better or worse than a set of base runs. The
//! two sets are the *sides* of the comparison.
//!
//! Runs differ by chance, so each metric is compared by the ratio of new to base, with a 95 % confidence interval. A
//! metric counts as better or worse only if its interval excludes 1.
//!
//! The type `Figure` covers all metrics that can be compared: those that the load generator measures (`Metric`), and
//! the servers' costs per operation.

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::{Compare, Output};
use crate::plan::condition::{Figure, Metric};
use crate::reports::report::{Operations, SCHEMA};
use crate::reports::report_text::figure;
use crate::reports::saved_run::SavedRun;
use crate::studies::differences::{self, Difference};
use crate::studies::ratio::Ratio;
use crate::table::aligned;
use serde::Serialize;
use std::collections::BTreeSet;
use std::path::Path;

/// The widest confidence interval that can be reported as "same", as its upper end divided by its lower end. A wider
/// interval that includes 1 is reported as "unclear".
const SAME_WIDTH_MAX: f64 = 1.1;

/// The result of a comparison. Scripts rely on its JSON keys.
#[derive(Debug, Serialize)]
pub(crate) struct Comparison {
    schema: u32,
    /// Whether the runs are compared in pairs. This requires that they were measured in the same rounds, each of which
    /// ran both sides once.
    paired: bool,
    base_count: usize,
    new_count: usize,
    /// The number of runs, base and new together, whose verdict says that the load generator or its host may have been
    /// the bottleneck.
    limited_count: usize,
    /// The distinct values of `durable` in the runs' reports. That field says whether the servers' disks make writes
    /// durable, for example "proven" or "no".
    durable: BTreeSet<String>,
    /// The I/O drivers that the servers used in the base runs.
    base_drivers: BTreeSet<String>,
    new_drivers: BTreeSet<String>,
    /// Whether all runs are valid.
    valid: bool,
    /// The number of runs, base and new together, in which the server or the generator was an unoptimised build.
    unoptimised_count: usize,
    metrics: Vec<Row>,
    differences: Vec<Difference>,
}

/// The comparison of one metric.
#[derive(Debug, Serialize)]
struct Row {
    #[serde(skip)]
    metric: Figure,
    /// The name of the metric. If the runs have both reads and writes, a latency is prefixed with "read" or "write".
    name: String,
    #[serde(flatten)]
    ratio: Ratio,
    /// "better", "worse", "same" or "unclear".
    verdict: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<LimitVerdict>,
}

/// The result of checking a confidence interval against the *limit*, which is the worst ratio that `--fail-below`
/// allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
enum LimitVerdict {
    /// The whole interval meets the limit.
    Kept,
    /// The interval includes the limit, and the estimated ratio meets the limit.
    Undecided,
    /// The interval includes the limit, and the estimated ratio misses the limit. A single very bad round can cause
    /// this.
    Doubtful,
    /// The whole interval misses the limit.
    Missed,
}

/// Prints the comparison. Then fails if a run is invalid, or if a ratio misses the limit of `--fail-below`.
pub(crate) fn execute(options: &Compare) -> Result<(), Failure> {
    let (base, new) = (read_side(&options.base)?, read_side(&options.new)?);
    let comparison = Comparison::new(&base, &new, options)?;
    Console::new(options.output).print_result(&match options.output {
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
    if let Some(names) = comparison.names_with(LimitVerdict::Missed) {
        let title = "the new runs are worse than --fail-below allows";
        return Err(Failure::new(Exit::ConditionFalse, title).with("in", names));
    }
    if let Some(names) = comparison.names_with(LimitVerdict::Doubtful) {
        let title =
            "the new runs seem worse than --fail-below allows, but they differ too much to be sure";
        return Err(Failure::new(Exit::Invalid, title)
            .with("in", names)
            .remedy("run more --rounds, or select fewer --metrics"));
    }
    Ok(())
}

/// Returns the comparison as a text table, or `None` if the two directories cannot be compared.
pub(crate) fn table(options: &Compare) -> Option<String> {
    let (base, new) = (
        read_side(&options.base).ok()?,
        read_side(&options.new).ok()?,
    );
    Some(Comparison::new(&base, &new, options).ok()?.table())
}

/// Reads the runs of one side. Fails if a run has left no report, or if there are fewer than two runs. Also fails if
/// two runs belong to the same round, because the directory then holds both sides.
fn read_side(directory: &Path) -> Result<Vec<SavedRun>, Failure> {
    let runs = SavedRun::read_all_in(directory)?;
    if let Some(failed) = SavedRun::find_failed_run(&runs, directory) {
        return Err(Failure::new(Exit::Invalid, "a run has left no report")
            .with("run", failed.display())
            .remedy("repeat it; if it is not a run, move that directory away"));
    }
    if runs.len() < 2 {
        return Err(Failure::new(
            Exit::Usage,
            "one run does not show how much runs differ by chance",
        )
        .with("path", directory.display())
        .remedy("loadgen run --pair BINARY_A,BINARY_B --out DIR   then compare DIR/a DIR/b")
        .remedy("or name a directory with two or more runs in it"));
    }
    let mut rounds = BTreeSet::new();
    if !runs
        .iter()
        .flat_map(|run| &run.round)
        .all(|it| rounds.insert(it))
    {
        return Err(
            Failure::new(Exit::Usage, "a directory has both programs of a pair")
                .with("path", directory.display())
                .remedy("loadgen compare DIR/a DIR/b"),
        );
    }
    Ok(runs)
}

impl Comparison {
    pub(crate) fn new(
        base: &[SavedRun],
        new: &[SavedRun],
        options: &Compare,
    ) -> Result<Self, Failure> {
        let all = || base.iter().chain(new);
        let differences = differences::between(base, new, &options.vary)?;
        let is_same_round =
            |(a, b): (&SavedRun, &SavedRun)| a.round.is_some() && a.round == b.round;
        let paired = base.len() == new.len() && base.iter().zip(new).all(is_same_round);
        let method = if paired {
            Ratio::paired
        } else {
            Ratio::unpaired
        };
        let row = |(kind, metric), limit| {
            let ratio = method(&values(base, kind, metric)?, &values(new, kind, metric)?);
            let mut row = Row::new(metric, ratio, limit);
            if let Some(kind) = kind {
                row.name = format!("{kind} {}", row.name);
            }
            Ok(row)
        };
        let metrics = if options.metrics.is_empty() {
            &Metric::SUMMARY.map(Figure::Of)[..]
        } else {
            &options.metrics
        };
        let rows = row_keys(&base[0].operations, metrics)
            .into_iter()
            .map(|it| row(it, options.fail_below));
        let mut metrics = rows.collect::<Result<Vec<_>, Failure>>()?;
        if options.metrics.is_empty() {
            // Without `--metrics`, also show the servers' costs per operation, if the runs recorded them.
            // `--fail-below` does not apply to these rows.
            metrics.extend(
                Figure::COSTS
                    .into_iter()
                    .flat_map(|it| row((None, it), None)),
            );
        }
        let verdicts = all().filter_map(|run| run.verdict.as_ref());
        Ok(Self {
            schema: SCHEMA,
            paired,
            base_count: base.len(),
            new_count: new.len(),
            limited_count: verdicts
                .filter(|it| it.limited_by_generator || it.limited_by_host)
                .count(),
            durable: all().filter_map(|run| run.durable.clone()).collect(),
            base_drivers: base.iter().filter_map(|run| run.driver.clone()).collect(),
            new_drivers: new.iter().filter_map(|run| run.driver.clone()).collect(),
            valid: all().all(SavedRun::is_valid),
            unoptimised_count: all().filter(|run| !run.unoptimised.is_empty()).count(),
            metrics,
            differences,
        })
    }

    /// Returns the comma-separated names of the rows whose `LimitVerdict` is `limit`, or `None` if there are no such
    /// rows.
    fn names_with(&self, limit: LimitVerdict) -> Option<String> {
        let rows = self.metrics.iter().filter(|row| row.limit == Some(limit));
        let names: Vec<&str> = rows.map(|row| row.name.as_str()).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    pub(crate) fn table(&self) -> String {
        let header = ["metric", "base", "new", "ratio", "95 % interval", "verdict"];
        let mut lines = vec![aligned(header, self.metrics.iter().map(Row::cells))];
        let (base, new, limited) = (self.base_count, self.new_count, self.limited_count);
        lines.push(if self.paired {
            format!("from     {base} interleaved rounds")
        } else {
            format!("from     {base} and {new} runs, not paired: a change of the host looks like one of the server")
        });
        lines.extend(self.differences.iter().map(|it| format!("differs  {it}")));
        if self.differences.is_empty() {
            lines.push("differs  nothing that the runs have recorded".to_owned());
        }
        if self.base_drivers == self.new_drivers {
            lines.extend(self.base_drivers.iter().map(|it| format!("driver   {it}")));
        }
        if limited > 0 {
            lines.push(format!(
                "limit    the generator or its host limited {limited} of the runs"
            ));
        }
        if self.unoptimised_count > 0 {
            lines.push(format!(
                "NO MEASUREMENT: {} of the runs had a program that is not optimised",
                self.unoptimised_count
            ));
        }
        if self.durable.len() > 1 {
            let durabilities: Vec<&str> = self.durable.iter().map(String::as_str).collect();
            lines.push(format!(
                "durable  differs between the runs ({}): the disk is noisy, or it is not the same one",
                durabilities.join(", ")
            ));
        }
        lines.join("\n")
    }
}

impl Row {
    fn new(metric: Figure, ratio: Ratio, fail_below: Option<f64>) -> Self {
        let [worst, estimate, best] = ratio.gains(metric);
        let verdict = if worst > 1.0 {
            "better"
        } else if best < 1.0 {
            "worse"
        } else if best > worst * SAME_WIDTH_MAX {
            "unclear"
        } else {
            "same"
        };
        let limit = fail_below.map(|limit| {
            if best < limit {
                LimitVerdict::Missed
            } else if estimate < limit {
                LimitVerdict::Doubtful
            } else if worst < limit {
                LimitVerdict::Undecided
            } else {
                LimitVerdict::Kept
            }
        });
        Self {
            metric,
            name: metric.name().to_owned(),
            ratio,
            verdict,
            limit,
        }
    }

    fn cells(&self) -> [String; 6] {
        let [base, new] = [self.ratio.base, self.ratio.new].map(|it| figure(self.metric, it));
        let interval = format!("{:.3} .. {:.3}", self.ratio.low, self.ratio.high);
        let limit = match self.limit {
            Some(LimitVerdict::Missed) => "; BEYOND THE LIMIT",
            Some(LimitVerdict::Undecided | LimitVerdict::Doubtful) => {
                "; the limit is within the noise: run more rounds"
            }
            Some(LimitVerdict::Kept) | None => "",
        };
        let (ratio, verdict) = (
            format!("{:.3}", self.ratio.ratio),
            format!("{}{limit}", self.verdict),
        );
        [self.name.to_string(), base, new, ratio, interval, verdict]
    }
}

/// Returns the kind of operation and the metric for each row of the table. The kind `None` means all operations. If the
/// runs have both reads and writes, each latency gets a row per kind, because the slower kind would otherwise hide the
/// other.
fn row_keys(operations: &Operations, metrics: &[Figure]) -> Vec<(Option<&'static str>, Figure)> {
    let mut row_keys = Vec::new();
    for metric in metrics {
        if operations.kinds().count() < 2 || !matches!(metric, Figure::Of(it) if it.is_latency()) {
            row_keys.push((None, *metric));
        } else {
            row_keys.extend(operations.by_kind().map(|(kind, _)| (Some(kind), *metric)));
        }
    }
    row_keys
}

/// Returns the value of `metric` in each run. `kind` ("read" or "write") selects the operations, and `None` selects
/// all. Fails if a value is 0 or missing.
fn values(runs: &[SavedRun], kind: Option<&str>, metric: Figure) -> Result<Vec<f64>, Failure> {
    let value_of = |run: &SavedRun| {
        run.figure(metric, kind).ok_or_else(|| {
            let title = format!(
                "{} has no ratio: it is 0 or missing in a run",
                metric.name()
            );
            Failure::new(Exit::Usage, title).with("run", run.directory.display())
        })
    };
    runs.iter().map(value_of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::directory::ReportDirectory;
    use crate::reports::report::{
        Report,
        tests::{open_report, report},
    };

    /// Saves three rounds of both sides, with `change` applied to each new run. Returns the options to compare them.
    fn rounds(change: fn(&mut Report)) -> (tempfile::TempDir, Compare) {
        let out = tempfile::tempdir().unwrap();
        let [base, new] = ["a", "b"].map(|read_side| out.path().join(read_side));
        for round in 1..=3 {
            let mut report = report();
            report.round = Some(round.to_string());
            scale(&mut report, f64::from(round));
            for read_side in [&base, &new] {
                let directory =
                    ReportDirectory::create_at(read_side.join(round.to_string())).unwrap();
                directory.write("run.json", &report.json()).unwrap();
                change(&mut report);
            }
        }
        let options = Compare {
            fail_below: Some(0.97),
            ..Compare::of([base, new], Output::Table)
        };
        (out, options)
    }

    fn compare_exit(change: fn(&mut Report)) -> Result<(), Exit> {
        let (_out, options) = rounds(change);
        execute(&options).map_err(|failure| failure.exit())
    }

    fn scale(report: &mut Report, factor: f64) {
        report.operations.write.as_mut().unwrap().per_s *= factor;
    }

    #[test]
    fn the_exit_code_separates_regressions_from_incomparable_runs() {
        assert_eq!(compare_exit(|it| scale(it, 0.98)), Ok(()));
        assert_eq!(
            compare_exit(|it| scale(it, 0.96)),
            Err(Exit::ConditionFalse)
        );
        assert_eq!(compare_exit(|it| scale(it, 0.0)), Err(Exit::Usage));
        assert_eq!(compare_exit(|it| it.workload.clients = 1), Err(Exit::Usage));
        assert_eq!(compare_exit(|it| it.workload.threads = 2), Err(Exit::Usage));
        assert_eq!(
            compare_exit(|it| it.durable = Some("no".into())),
            Err(Exit::Usage)
        );
        assert_eq!(
            compare_exit(|it| it.round = Some("1".to_owned())),
            Err(Exit::Usage)
        );
        let one_bad_round = |it: &mut Report| match it.round.as_deref() {
            Some("1") => scale(it, 0.1),
            _ => scale(it, 0.9),
        };
        assert_eq!(compare_exit(one_bad_round), Err(Exit::Invalid));
        assert_eq!(compare_exit(|it| it.schema = 2), Err(Exit::Usage));
        assert_eq!(
            compare_exit(|it| it.incomplete = Some(String::new())),
            Err(Exit::Invalid)
        );
    }

    #[test]
    fn proven_and_unproven_durability_are_comparable() {
        let noisy = |it: &mut Report| it.durable = Some("unproven".into());
        assert_eq!(compare_exit(noisy), Ok(()));
        let text = table(&rounds(noisy).1).unwrap();
        assert!(text.contains("runs (proven, unproven)"), "{text}");
        assert!(!table(&rounds(|_| ()).1).unwrap().contains("durable"));
    }

    #[test]
    fn more_is_better_for_rates_and_worse_for_latencies() {
        let rows = |metric, new: [f64; 2]| {
            let row = Row::new(
                Figure::Of(metric),
                Ratio::paired(&[1.0; 2], &new),
                Some(0.97),
            );
            (row.verdict, row.limit.unwrap())
        };
        assert_eq!(
            rows(Metric::Throughput, [1.1; 2]),
            ("better", LimitVerdict::Kept)
        );
        assert_eq!(rows(Metric::P99, [1.1; 2]), ("worse", LimitVerdict::Missed));
        assert_eq!(rows(Metric::P99, [1.02; 2]), ("worse", LimitVerdict::Kept));
        assert_eq!(
            rows(Metric::Throughput, [0.8, 1.0]),
            ("unclear", LimitVerdict::Doubtful)
        );
        assert_eq!(
            rows(Metric::Throughput, [0.997, 1.002]),
            ("same", LimitVerdict::Undecided)
        );
    }

    #[test]
    fn reads_and_writes_have_latencies_of_their_own() {
        let rows = row_keys(
            &open_report().operations,
            &[Metric::Throughput, Metric::P50].map(Figure::Of),
        );
        let kinds: Vec<_> = rows.into_iter().map(|(kind, _)| kind).collect();
        assert_eq!(kinds, [None, Some("write"), Some("read")]);
    }

    #[test]
    fn differences_are_listed_and_a_different_load_needs_vary() {
        let (_out, mut options) = rounds(|it| {
            (it.cluster.groups, it.cluster.tls) = (1, true);
            it.settings.insert("log.spares".to_owned(), "4".to_owned());
        });
        assert!(
            execute(&options)
                .unwrap_err()
                .to_string()
                .contains("--vary")
        );
        options.vary = vec!["groups".to_owned(), "size".to_owned()];
        let text = table(&options).unwrap();
        for words in [
            "groups: 4 -> 1",
            "tls: false -> true",
            "log.spares: unknown -> 4",
        ] {
            assert!(text.contains(words), "{text}");
        }
        options.vary.push("group".to_owned());
        assert!(execute(&options).unwrap_err().title().contains("`group`"));
    }

    #[test]
    fn incompressible_payloads_on_one_side_need_vary() {
        let (_out, mut options) = rounds(|it| it.workload.incompressible = true);
        let failure = execute(&options).unwrap_err();
        assert!(failure.title().contains("`incompressible`"), "{failure}");
        options.vary = vec!["incompressible".to_owned()];
        let text = table(&options).unwrap();
        assert!(text.contains("incompressible: false -> true"), "{text}");
    }

    #[test]
    fn fail_below_applies_to_costs_only_if_metrics_names_them() {
        let (_out, mut options) = rounds(|it| it.server_cpu_us_per_operation = Some(9.0));
        let text = table(&options).unwrap();
        let words: Vec<&str> = text.split_whitespace().collect();
        assert!(words.join(" ").contains("9.0 us 2.000"), "{text}");
        assert_eq!(execute(&options), Ok(()));
        options.metrics = vec!["cpu/op".parse().unwrap()];
        assert_eq!(execute(&options).unwrap_err().exit(), Exit::ConditionFalse);
    }
}
