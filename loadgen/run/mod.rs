//! The subcommand `loadgen run`: prepares a cluster, puts it under load, checks the outcome and writes a report.
//!
//! The steps are:
//!
//! 1. Measure the *floor*: the latency of the disk and the network without Margay. This is done only if the nodes are
//!    started for the run.
//! 2. Start the cluster or connect to it, and wait until it is ready.
//! 3. Read each Raft group's *total*: the number of commands that it has applied.
//! 4. Run the load.
//! 5. Read the totals again. Each must have grown by exactly the number of commands that the clients counted.
//! 6. Check that the replicas agree.
//! 7. Write the report.
//!
//! Steps 3, 5 and 6 are skipped if checking is turned off. Steps 3 and 5 also require the state machine `bench`.
//!
//! If nodes were started for the run, dropping the `Cluster` kills them and removes their data. This also happens after
//! a failure.

mod final_check;
mod testbed;

pub(crate) use testbed::{Testbed, prepare};

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::{Output, Run};
use crate::plan::condition::Condition;
use crate::reports::directory::{ReportDirectory, wall_time};
use crate::reports::report::Report;
use crate::reports::report_text;
use crate::reports::verdict::{self, require_valid};
use crate::stop::StopFlag;
use std::time::Duration;

/// The longest wait for `--start-at`. A later time is most likely in the wrong time zone.
const START_WAIT_MAX: Duration = Duration::from_mins(25);

/// Performs one run and prints its progress and results. Once there are measurements, they are reported even if a later
/// step fails.
pub(crate) fn run(options: &Run) -> Result<(), Failure> {
    let console = Console::new(options.output);
    let stop = StopFlag::on_signals()?;
    if let Some(start_at) = options.start_at {
        require_near_future(start_at, wall_time())?;
    }
    let out = ReportDirectory::for_one_run(options.out.as_deref(), options.output)?;
    let mut testbed = prepare(options, console, &stop)?;
    let (report, outcome) = testbed.measure(options, out.as_ref(), console, &stop)?;
    print_outcome(console, &report, out.as_ref())?;
    outcome?;
    if options.part.is_some() && !options.fail_if.is_empty() {
        console.print_status(
            "note     --fail-if applies to the whole load: `loadgen merge` checks it",
        );
        return require_valid(&report);
    }
    Failure::first_of(
        require_valid(&report),
        require_within_limits(&options.fail_if, &report),
    )
}

/// Fails if `start_at`, a time since the Unix epoch, has passed at `now`, or is more than `START_WAIT_MAX` ahead.
fn require_near_future(start_at: Duration, now: Duration) -> Result<(), Failure> {
    let title = match start_at.checked_sub(now) {
        Some(wait) if wait <= START_WAIT_MAX => return Ok(()),
        Some(_) => format!(
            "--start-at is more than {} minutes ahead",
            START_WAIT_MAX.as_secs() / 60
        ),
        None => "--start-at has passed".to_owned(),
    };
    Err(Failure::new(Exit::Usage, title)
        .with("--start-at", start_at.as_secs())
        .with("this host's clock", now.as_secs())
        .remedy("date -d '+30 sec' +%s   prints a time to give to all generators"))
}

/// Fails if a condition of `--fail-if` is true.
pub(crate) fn require_within_limits(fail_if: &[Condition], report: &Report) -> Result<(), Failure> {
    let missed = verdict::missed_limits(fail_if, &report.operations);
    if missed.is_empty() {
        return Ok(());
    }
    let failure = Failure::new(Exit::ConditionFalse, "a condition of --fail-if is true");
    Err(failure.with("found", missed.join("\n")))
}

/// Prints the report for a reader, with the directory `out` in which it was saved. Also prints it as JSON, if the user
/// has asked for that.
pub(crate) fn print_outcome(
    console: Console,
    report: &Report,
    out: Option<&ReportDirectory>,
) -> Result<(), Failure> {
    print_report(console, report);
    let directory = out.map(ReportDirectory::path);
    console.print_status(&report_text::durability_line(report, directory));
    if console.output() == Output::Json {
        console.print_result(&report.json())?;
    }
    Ok(())
}

/// Prints the results of a run, its warnings and its verdict.
pub(crate) fn print_report(console: Console, report: &Report) {
    console.print_status(&report_text::table(report));
    if report.cluster.machine == "bench" {
        console.print_status(
            "note     the machine `bench` stores nothing; --machine map --keys 1M loads one that does",
        );
    }
    for fault in &report.faults {
        console.print_status(&format!("fault    {fault}"));
    }
    for remark in report_text::warnings(report) {
        console.print_status(&remark);
    }
    if let Some(write) = &report.write_time {
        console.print_status(&report_text::write_time(write));
    }
    if let Some(usage) = report.shard_usage {
        console.print_status(&report_text::shard_usage_line(usage));
    }
    if let Some(generator) = &report.generator {
        console.print_status(&report_text::generator(generator, &report.workload));
    }
    if let Some(line) = report_text::cpu_usage_line(report) {
        console.print_status(&line);
    }
    if let Some(verdict) = &report.verdict {
        console.print_status(&format!("verdict  {}", verdict.text));
    }
    if let Some(check) = &report.check {
        console.print_status(&report_text::check_line(check));
    }
    if let Some(record) = &report.part {
        let line = format!("part     this is only part {} of the load", record.part);
        console.print_status(&format!(
            "{line}: `loadgen merge` joins the parts, and finishes the check"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::report::GeneratorReport;
    use crate::reports::report::tests::report;

    fn open_loop_report(valid: bool) -> Report {
        let generator = GeneratorReport {
            late_us_p99: 812.4,
            late_us_max: 900.0,
            valid,
            late_count: 7,
            waited_count: 0,
            unsent_count: 0,
            refused_count: 0,
        };
        Report {
            generator: Some(generator),
            ..report()
        }
    }

    #[test]
    fn a_start_in_the_past_or_in_another_time_zone_is_refused() {
        let now = Duration::from_secs(1_000);
        let is_accepted = |start_s| require_near_future(Duration::from_secs(start_s), now).is_ok();
        assert_eq!(
            [999, 1_001, 2_500, 2_800].map(is_accepted),
            [false, true, true, false]
        );
    }

    #[test]
    fn a_late_generator_causes_exit_code_11() {
        let failure = require_valid(&open_loop_report(false))
            .expect_err("its numbers are the generator's too");
        assert_eq!(failure.exit().number(), 11);
        assert!(failure.to_string().contains("by 812 us"), "{failure}");
        assert_eq!(require_valid(&open_loop_report(true)), Ok(()));
        assert_eq!(
            require_valid(&report()),
            Ok(()),
            "a closed loop has no schedule"
        );
    }

    #[test]
    fn an_invalid_run_names_a_missed_limit_too() {
        let missed = Failure::new(Exit::ConditionFalse, "missed").with("found", "p99 is 12 ms");
        let both =
            Failure::first_of(require_valid(&open_loop_report(false)), Err(missed)).unwrap_err();
        assert_eq!(both.exit(), Exit::Invalid);
        assert!(both.to_string().contains("p99 is 12 ms"), "{both}");
    }

    #[test]
    fn a_run_whose_writes_all_failed_is_invalid() {
        let mut report = report();
        let write = report.operations.write.as_mut().unwrap();
        (write.count, write.errors) = (0, 9);
        assert_eq!(require_valid(&report).unwrap_err().exit(), Exit::Invalid);
    }

    /// A busy generator is tolerated if the nodes share its host, because such a run is no real measurement anyway.
    #[test]
    fn a_busy_generator_invalidates_only_a_run_on_an_existing_cluster() {
        let mut report = report();
        report.client_busy = Some(0.96);
        assert_eq!(require_valid(&report), Ok(()));
        report.cluster.spawned = false;
        let failure = require_valid(&report).expect_err("it measured itself");
        assert_eq!(failure.exit().number(), 11);
        assert!(failure.to_string().contains("96 %"), "{failure}");
    }

    #[test]
    fn a_run_whose_generator_was_suspended_is_invalid() {
        let mut report = report();
        report.cluster.spawned = false;
        assert_eq!(require_valid(&report), Ok(()));
        report.client_stalled_s = Some(2.0);
        let failure = require_valid(&report).expect_err("it measured itself");
        assert_eq!(failure.exit().number(), 11);
        assert!(failure.to_string().contains("2.0 s"), "{failure}");
        report
            .operations
            .write
            .as_mut()
            .unwrap()
            .latency_us
            .as_mut()
            .unwrap()
            .max = 9.7e6;
        assert_eq!(
            require_valid(&report),
            Ok(()),
            "the cluster was down for much longer"
        );
    }
}
