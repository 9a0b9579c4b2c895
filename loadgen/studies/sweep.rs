//! The subcommand `loadgen sweep`: measures one cluster at rising request rates to find the *knee*, the highest rate
//! that holds. A rate *holds* if the latencies meet the objectives of `--slo`, and almost all operations are answered
//! in time.
//!
//! Each measurement is a *step*, in which the load generator sends operations on a schedule at one rate.
//!
//! If the generator falls behind its schedule, the measured latencies can only get worse. So a rate that holds is
//! accepted even then. But a rate that fails says something about the cluster only if the generator kept up.

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::{Output, Sweep};
use crate::plan::condition::{Condition, Metric};
use crate::plan::rate::Rate;
use crate::plan::steps::Steps;
use crate::reports::directory::ReportDirectory;
use crate::reports::report::{Operations, Report, SCHEMA};
use crate::reports::report_text::{count, value};
use crate::reports::verdict;
use crate::run::prepare;
use crate::stop::StopFlag;
use crate::studies::knee::KneeSearch;
use serde::{Deserialize, Serialize};

/// The name of the file with the [`Summary`], which is written next to the directories of the steps.
pub(crate) const SUMMARY_FILE: &str = "sweep.json";

/// A rate holds only if the successful answers during the measurement amount to at least this fraction of the
/// operations that were due.
const DONE_SHARE_MIN: f64 = 0.99;

/// After `--find-knee` has found a knee, a final step runs at this percentage of it. This *working rate* is a realistic
/// load for a cluster in production.
const WORKING_PERCENT: u64 = 70;

/// The result of a sweep. Scripts rely on its JSON keys.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    schema: u32,
    /// The latency objectives, as the user wrote them.
    pub(crate) slo: Vec<String>,
    steps: Vec<Step>,
    /// The highest rate that held. `None` if no rate held, or if the sweep was cut short.
    pub(crate) knee_per_s: Option<u64>,
    /// The result as text for people.
    pub(crate) text: String,
    /// The I/O drivers of the nodes, copied from the report of the last step.
    driver: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Step {
    directory: String,
    rate_per_s: u64,
    operations: Operations,
    /// The reasons why the rate failed; empty if it held.
    missed: Vec<String>,
    limited_by_generator: bool,
    limited_by_host: bool,
    /// Whether most operations had to wait because every client's *window* was full. The window is the number of
    /// operations that a client may have in flight (`--in-flight`).
    #[serde(default)]
    windows_full: bool,
}

pub(crate) fn execute(options: &Sweep) -> Result<(), Failure> {
    let console = Console::new(options.run.output);
    let stop = StopFlag::on_signals()?;
    let out = ReportDirectory::for_series(options.run.out.as_deref())?;
    let mut testbed = prepare(&options.run, console, &stop)?;
    let mut run = testbed.sized(&options.run)?;
    run.patience.get_or_insert(options.steps.queue_timeout());
    run_steps(
        &options.steps,
        run.rate,
        &out,
        console,
        |rate, directory| {
            run.rate = Some(Rate::new(rate.per_s().max(run.threads().into())));
            let (report, completion) = testbed.measure(&run, Some(directory), console, &stop)?;
            completion.map(|()| report)
        },
    )
}

/// Runs the steps by calling `measure` for each rate, prints a line for each step, and saves the summary.
pub(crate) fn run_steps(
    options: &Steps,
    first_rate: Option<Rate>,
    out: &ReportDirectory,
    console: Console,
    mut measure: impl FnMut(Rate, &ReportDirectory) -> Result<Report, Failure>,
) -> Result<(), Failure> {
    let first_rate = first_rate.expect("the options of a sweep have a rate");
    let mut summary = Summary {
        schema: SCHEMA,
        slo: options.slo.iter().map(|it| it.text.clone()).collect(),
        ..Summary::default()
    };
    console.print_status(&format!(
        "\n{}",
        row("offered", |it| it.name().to_owned(), "result")
    ));
    let search_result = search(options, first_rate, |rate| {
        let name = format!("{:02}-{rate}", summary.steps.len() + 1);
        let directory = ReportDirectory::create_at(out.path().join(&name))?;
        let report = measure(Rate::new(rate), &directory)?;
        let step = Step::new(name, &report, &options.slo);
        summary.driver.clone_from(&report.driver);
        console.print_status(&step.line());
        let holds = step.missed.is_empty();
        summary.steps.push(step);
        Ok(holds)
    });
    let completion = search_result
        .inspect_err(|failure| summary.text = format!("INCOMPLETE: {}", failure.title()))
        .and_then(|knee| summary.conclude(&knee));
    let json = serde_json::to_string(&summary).expect("its keys are text");
    console.print_status(&format!("knee     {}", summary.text));
    out.write(SUMMARY_FILE, &json)?;
    console.print_status(&format!(
        "report   {}/  ({SUMMARY_FILE}, and each step)",
        out.path().display()
    ));
    if console.output() == Output::Json {
        console.print_result(&json)?;
    }
    completion
}

/// Tries rates, beginning with `first_rate`, and returns the final state of the search. `try_rate` returns whether a
/// rate holds.
///
/// The rate doubles until it fails twice, or reaches `--to`. With `--find-knee`, a double failure is followed by
/// bisection, and then by a step at the working rate. Both are skipped if no rate has held.
fn search(
    options: &Steps,
    first_rate: Rate,
    mut try_rate: impl FnMut(u64) -> Result<bool, Failure>,
) -> Result<KneeSearch, Failure> {
    let mut knee = KneeSearch::between(first_rate.per_s(), options.to.per_s());
    while let Some(rate) = knee.next_rate()
        && (options.find_knee || knee.failed.is_none())
    {
        if try_rate(rate)? {
            knee.on_held(rate);
        } else {
            knee.on_failed(rate);
        }
    }
    if let (true, Some(held), Some(_)) = (options.find_knee, knee.held, knee.failed) {
        try_rate(working_rate(held).max(1))?;
    }
    Ok(knee)
}

const fn working_rate(knee: u64) -> u64 {
    knee * WORKING_PERCENT / 100
}

impl Summary {
    /// Returns the result text of the step saved in `directory`, such as "holds". Returns `None` if there is no such
    /// step.
    pub(crate) fn result_of(&self, directory: &str) -> Option<String> {
        let step = self.steps.iter().find(|it| it.directory == directory);
        step.map(Step::result)
    }

    /// Returns whether the rate held in the step that is saved in `directory`.
    pub(crate) fn has_held(&self, directory: &str) -> bool {
        self.steps
            .iter()
            .any(|it| it.directory == directory && it.missed.is_empty())
    }

    /// Stores the knee and the text of the result. Fails if no rate held. Also fails if the generator was the
    /// bottleneck in every attempt at the lowest rate that failed twice, because the true knee may then be higher.
    fn conclude(&mut self, knee: &KneeSearch) -> Result<(), Failure> {
        self.knee_per_s = knee.held;
        let steps_at = |rate: Option<u64>| {
            self.steps
                .iter()
                .filter(move |it| Some(it.rate_per_s) == rate)
        };
        let slo: String = self.slo.iter().map(|it| format!("{it} and ")).collect();
        let rule = format!("{slo}99 % done in time");
        let mut text = match (knee.held.map(count), knee.failed.map(count)) {
            (Some(held), Some(failed)) => format!("{held}/s holds ({rule}), {failed}/s does not"),
            (Some(held), None) => {
                format!("not reached: {held}/s, the rate of --to, holds ({rule})")
            }
            (None, _) => format!("none: the first rate does not hold ({rule})"),
        };
        if let Some(step) = steps_at(knee.held.map(working_rate)).next_back() {
            let [p50, p99] = [Metric::P50, Metric::P99].map(|it| step.metric_text(it));
            text += &format!("; at {WORKING_PERCENT} % of the knee p50 is {p50} and p99 {p99}");
            if !step.missed.is_empty() {
                text += ", which fails: the knee is not steady";
            }
        }
        let is_invalid =
            knee.failed.is_some() && steps_at(knee.failed).all(|it| it.limited_by_generator);
        if is_invalid {
            text += "; INVALID: the generator limited the rate that failed";
        } else if steps_at(knee.failed).any(|it| it.limited_by_host) {
            text += "; this host limited the rate that failed";
        }
        if steps_at(knee.failed).any(|it| it.windows_full) {
            text += "; no client was free at that rate, so more --in-flight may raise the knee";
        }
        self.text = text;
        if is_invalid {
            let title =
                "the sweep is invalid: the generator was too slow, so the knee may be higher";
            return Err(Failure::new(Exit::Invalid, title)
                .with("without spare cores", "`loadgen run` without --rate cannot be late: vary its --in-flight")
                .remedy("give each thread of the generator a core of its own; `sweep` has --threads and --pin"));
        }
        if knee.held.is_none() {
            return Err(Failure::new(Exit::ConditionFalse, "no rate holds")
                .remedy("start at a lower --rate, or allow more in --slo"));
        }
        Ok(())
    }
}

impl Step {
    fn new(directory: String, report: &Report, slo: &[Condition]) -> Self {
        let operations = report.operations.clone();
        let mut missed = verdict::missed_limits(slo, &operations);
        // Compare with the number of operations that were actually due, and not with the nominal rate. Random arrivals
        // can fall short of that rate by chance.
        let due: u64 = operations
            .kinds()
            .map(|it| it.count + it.errors + it.unanswered)
            .sum();
        let done =
            operations.value(Metric::Throughput).unwrap_or_default() * report.workload.duration_s;
        let share = done / due.max(1) as f64;
        if share < DONE_SHARE_MIN {
            missed.push(format!(
                "{:.1} % done in time",
                (share * 1_000.0).floor() / 10.0
            ));
        }
        let verdict = report.verdict.as_ref();
        Self {
            directory,
            rate_per_s: report
                .workload
                .rate_per_s
                .expect("the loop of a step is open"),
            windows_full: report
                .generator
                .is_some_and(|it| 2 * (it.waited_count + it.unsent_count) > due),
            operations,
            missed,
            limited_by_generator: verdict.is_some_and(|it| it.limited_by_generator),
            limited_by_host: verdict.is_some_and(|it| it.limited_by_host),
        }
    }

    fn metric_text(&self, metric: Metric) -> String {
        value(metric, self.operations.value(metric))
    }

    fn line(&self) -> String {
        row(
            &count(self.rate_per_s),
            |it| self.metric_text(it),
            &self.result(),
        )
    }

    fn result(&self) -> String {
        let mut result = if self.missed.is_empty() {
            "holds".to_owned()
        } else {
            format!("fails: {}", self.missed.join(", "))
        };
        if self.limited_by_generator {
            result += "; limited by the generator";
        } else if self.limited_by_host {
            result += "; limited by this host";
        }
        result
    }
}

/// Formats a row of the table of steps: the offered rate, a cell for each main metric, and the result.
fn row(offered: &str, cell: impl Fn(Metric) -> String, result: &str) -> String {
    let cells = Metric::SUMMARY
        .map(|it| format!("{:<10}", cell(it)))
        .concat();
    format!(" {offered:<10} {cells}{result}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::tests::open_report;

    fn step(report: &Report, slo: &str) -> Step {
        Step::new(
            String::new(),
            report,
            &[Condition::parse_objective(slo).unwrap()],
        )
    }

    #[test]
    fn a_rate_fails_by_its_latency_or_by_falling_behind() {
        let mut report = open_report();
        assert_eq!(step(&report, "p99=5ms").missed, [""; 0]);
        assert_eq!(step(&report, "p99=2ms").missed, ["p99 is 4.8 ms (p99=2ms)"]);
        let narrowly = step(&report, "p99=4.78ms").missed.concat();
        assert!(narrowly.contains(" us (p99"), "{narrowly}");
        report.operations.write.as_mut().unwrap().per_s = 190_000.0;
        assert_eq!(step(&report, "p99=5ms").missed, ["97.5 % done in time"]);
    }

    #[test]
    fn a_knee_limited_by_the_generator_is_invalid() {
        let mut summary = Summary::default();
        summary.steps.push(step(&open_report(), "p99=2ms"));
        let mut knee = KneeSearch::between(1, 200_000);
        knee.failed = Some(200_000);
        assert_eq!(
            summary.conclude(&knee).unwrap_err().exit(),
            Exit::ConditionFalse
        );
        knee.on_held(195_000);
        assert_eq!(summary.conclude(&knee), Ok(()));
        summary.steps[0].limited_by_generator = true;
        assert_eq!(summary.conclude(&knee).unwrap_err().exit(), Exit::Invalid);
    }
}
