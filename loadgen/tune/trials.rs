//! Performs the benchmark runs of `loadgen tune`, and divides the available time among them.
//!
//! The first run measures the starting settings. Then each *candidate*, a change of settings that may make the node
//! faster, gets a *trial*. Each accepted setting gets an *omission test*, in which it is left out. Finally, the
//! *confirmation* compares the remaining settings with the starting ones. These stages consist of *rounds*: one run
//! without the change, and one with it.
//!
//! A new node first fills its preallocated log files with zeros. On a slow disk, that takes much longer than a run. So
//! where possible, a run keeps the data directory of the previous run, and only restarts the node.

use super::candidates::persistent_settings;
use super::search::{ROUNDS_MIN, RoundRunner, Stage, settings_text, typical_rounds};
use super::site::Site;
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::Run;
use crate::plan::nodes::Setting;
use crate::reports::directory::ReportDirectory;
use crate::reports::report::Report;
use crate::reports::report_text::summary_line;
use crate::reports::saved_run::SavedRun;
use crate::run::{Testbed, prepare};
use crate::stop::StopFlag;
use crate::studies::pair::{TUNED_SIDES, side_order};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const START_FOLDER: &str = "start";
pub(super) const CONFIRMATION_FOLDER: &str = "confirmation";
const TRIALS_FOLDER: &str = "trials";
const OMISSIONS_FOLDER: &str = "omissions";
/// The folders of the report directory, one for each stage of the search.
pub(super) const FOLDERS: [&str; 4] = [
    START_FOLDER,
    TRIALS_FOLDER,
    OMISSIONS_FOLDER,
    CONFIRMATION_FOLDER,
];

/// The lower limit of `load_duration`. If time is short, fewer candidates are tried instead of shortening the runs
/// further.
const LOAD_MIN: Duration = Duration::from_secs(1);

/// Determines the timeout of each run after the first, so that one bad candidate leaves time for the others. The
/// timeout is `max(expected run time * OVERRUN_FACTOR, remaining time / OVERRUN_FACTOR)`.
const OVERRUN_FACTOR: u32 = 6;

pub(super) struct Trials<'a> {
    site: &'a Site,
    out: &'a ReportDirectory,
    stop: &'a StopFlag,
    console: Console,
    /// The time that each run may spend on warm-up and measurement together.
    load_duration: Duration,
    /// For each successful run so far, the time that it took in addition to its warm-up and measurement.
    overheads: Vec<Duration>,
    reusable_node: Option<ReusableNode>,
}

/// The node of the previous run, kept for reuse.
struct ReusableNode {
    testbed: Testbed,
    /// Those of the node's settings that may leave a lasting change in its data directory. Only a run that agrees in
    /// these settings can reuse the node.
    lasting_settings: Vec<Setting>,
    /// How long it took to create the node.
    creation_time: Duration,
}

impl<'a> Trials<'a> {
    pub(super) fn new(site: &'a Site, out: &'a ReportDirectory, stop: &'a StopFlag) -> Self {
        let console = Console::new(site.run_options(&[]).output);
        Self {
            site,
            out,
            stop,
            console,
            load_duration: LOAD_MIN,
            overheads: Vec::new(),
            reusable_node: None,
        }
    }

    /// Measures once with the starting settings. Fails if too little time remains afterwards to try and confirm one
    /// candidate.
    pub(super) fn run_first(&mut self) -> Result<SavedRun, Failure> {
        let first = self.measure(&[], &self.out.path().join(START_FOLDER), None);
        let first = first.map_err(|it| {
            if self.stop.time_left().is_zero() {
                time_too_short()
            } else {
                it
            }
        })?;
        self.console
            .print_status(&format!("start    {}", summary_line(&first)));
        if self.rounds_left() < 2 * ROUNDS_MIN {
            self.divide_time(1)?;
        }
        Ok(SavedRun::of(&first))
    }

    /// Chooses the duration of all further runs, so that a typical search with this many candidates fits into the
    /// remaining time, as far as `LOAD_MIN` allows. Fails if there is not enough time to try and confirm even one
    /// candidate, which takes `2 * ROUNDS_MIN` rounds.
    pub(super) fn divide_time(&mut self, candidates: usize) -> Result<(), Failure> {
        self.stop.require_no_signal()?;
        let time_per_run = self
            .stop
            .time_left()
            .div_f64(2.0 * (typical_rounds(candidates) + 1) as f64);
        self.load_duration = time_per_run
            .saturating_sub(self.mean_overhead())
            .max(LOAD_MIN);
        let run_s = self.run_time().as_secs_f64();
        if self.rounds_left() < 2 * ROUNDS_MIN {
            let runs = 4 * ROUNDS_MIN;
            return Err(time_too_short().with(
                "reason",
                format!("a run takes {run_s:.1} s, and a result needs {runs} more"),
            ));
        }
        let measured_s = self.run_config(&[]).duration.as_secs_f64();
        self.console.print_status(&format!(
            "plan     {candidates} to try; a run measures {measured_s:.1} of its {run_s:.1} s"
        ));
        Ok(())
    }

    /// Returns the options for a run with `settings`, shortened to `load_duration`. The warm-up gets at most a fifth of
    /// that time.
    fn run_config(&self, settings: &[Setting]) -> Run {
        let mut run = self.site.run_options(settings);
        run.warmup = run.warmup.min(self.load_duration / 5);
        run.duration = run.duration.min(self.load_duration - run.warmup);
        run
    }

    /// Returns the mean of `overheads`.
    fn mean_overhead(&self) -> Duration {
        self.overheads
            .iter()
            .sum::<Duration>()
            .div_f64(self.overheads.len().max(1) as f64)
    }

    /// Returns the expected duration of one run, including its overhead.
    fn run_time(&self) -> Duration {
        let run = self.run_config(&[]);
        self.mean_overhead() + run.warmup + run.duration
    }

    /// Performs one run with `settings`, and saves its report in `path`. `round` is the id of the run's round, or
    /// `None` for the first run.
    ///
    /// The overhead that is recorded for the first run excludes the creation of the node.
    fn measure(
        &mut self,
        settings: &[Setting],
        path: &Path,
        round: Option<String>,
    ) -> Result<Report, Failure> {
        let (run, left_at_start) = (self.run_config(settings), self.stop.time_left());
        let (console, stop) = match round {
            Some(_) => (
                self.console.without_status(),
                self.stop.with_timeout(
                    (self.run_time() * OVERRUN_FACTOR).max(left_at_start / OVERRUN_FACTOR),
                ),
            ),
            None => (self.console, self.stop.clone()),
        };
        stop.check()?;
        let directory = ReportDirectory::create_at(path.to_owned())?;
        let (lasting_settings, is_first) = (persistent_settings(settings), round.is_none());
        let mut reusable_node = match self
            .reusable_node
            .take()
            .filter(|it| it.lasting_settings == lasting_settings)
        {
            Some(reusable_node) => reusable_node,
            None => ReusableNode {
                testbed: prepare(&self.run_config(&lasting_settings), console, &stop)?,
                lasting_settings,
                creation_time: left_at_start - self.stop.time_left(),
            },
        };
        let (testbed, left_after_setup) = (&mut reusable_node.testbed, self.stop.time_left());
        testbed.restart(&run, &stop)?;
        // Once the log has grown, a restart that recovers it may take longer than creating a new node. Keep the node
        // only as long as restarting is the faster of the two.
        let is_worth_keeping =
            left_after_setup - self.stop.time_left() < reusable_node.creation_time;
        testbed.round = round;
        let (report, completion) = self
            .site
            .run_off_shard_cores(|| testbed.measure(&run, Some(&directory), console, &stop))?;
        completion?;
        self.reusable_node = is_worth_keeping.then_some(reusable_node);
        let took = if is_first {
            left_after_setup
        } else {
            left_at_start
        } - self.stop.time_left();
        self.overheads
            .push(took.saturating_sub(run.warmup + run.duration));
        Ok(report)
    }
}

impl RoundRunner for Trials<'_> {
    fn rounds_left(&self) -> usize {
        usize::try_from(self.stop.time_left().as_nanos() / (2 * self.run_time().as_nanos()))
            .unwrap_or(usize::MAX)
    }

    fn round(
        &mut self,
        stage: Stage<'_>,
        number: u16,
        sides: [&[Setting]; 2],
    ) -> Result<Option<[SavedRun; 2]>, Failure> {
        let (folder, title) = match stage {
            Stage::Trial(trial, candidate) => (
                format!("{TRIALS_FOLDER}/{trial}"),
                format!("try {trial:<4} {}", settings_text(candidate)),
            ),
            Stage::Omission((key, value)) => (
                format!("{OMISSIONS_FOLDER}/{key}"),
                format!("omit     {key}={value}, to see whether it is missed"),
            ),
            Stage::Confirmation => (
                CONFIRMATION_FOLDER.to_owned(),
                "confirm  all that has won, against the start".to_owned(),
            ),
        };
        if number == 1 {
            self.console.print_status(&format!("\n{title}"));
        }
        let paths: [PathBuf; 2] =
            TUNED_SIDES.map(|side| self.out.path().join(format!("{folder}/{side}/{number:03}")));
        let mut runs = [None, None];
        for side in side_order(number) {
            let name = format!("  round {number:<2} {:<6}", TUNED_SIDES[side]);
            let round = format!("{}-{folder}-{number}", std::process::id());
            match self.measure(sides[side], &paths[side], Some(round)) {
                Ok(report) => {
                    let left_s = self.stop.time_left().as_secs();
                    self.console.print_status(&format!(
                        "{name}  {:<60} [{left_s} s left]",
                        summary_line(&report)
                    ));
                    runs[side] = Some(SavedRun::of(&report));
                }
                Err(failure) if failure.exit() == Exit::ConditionFalse => return Err(failure),
                Err(failure) => {
                    self.stop.require_no_signal()?;
                    self.console.end_progress();
                    self.console.print_status(&format!("{name}  {failure}"));
                    // Remove the incomplete round. Otherwise `compare` would refuse to read the complete rounds.
                    paths
                        .iter()
                        .for_each(|it| drop(std::fs::remove_dir_all(it)));
                    break;
                }
            }
        }
        let [before, after] = runs;
        Ok(before.zip(after).map(Into::into))
    }
}

fn time_too_short() -> Failure {
    Failure::new(Exit::Usage, "--time is too short for this disk and load")
}
