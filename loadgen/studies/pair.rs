//! Runs a *pair*: an A/B comparison of two server programs, or of two sets of settings. A and B are called the *sides*.
//! Each round runs both sides once, and each run gets a new cluster.
//!
//! The host's speed may drift, and a run may be affected by the run before it. So that neither effect favours one side,
//! A runs first in odd rounds, and B in even rounds.

use crate::console::Console;
use crate::failure::Failure;
use crate::options::{Compare, Run};
use crate::reports::directory::{ReportDirectory, wall_time};
use crate::reports::report_text::summary_line;
use crate::run::{prepare, require_within_limits};
use crate::servers::processes::Processes;
use crate::stop::StopFlag;
use crate::studies::compare;

/// The names of the directories for the two sides.
pub(crate) const SIDES: [&str; 2] = ["a", "b"];
/// The names that `loadgen tune` uses instead of `SIDES`.
pub(crate) const TUNED_SIDES: [&str; 2] = ["before", "after"];

/// Returns the indexes of the two sides in the order in which they run. Rounds are counted from 1.
pub(crate) const fn side_order(round: u16) -> [usize; 2] {
    if round % 2 == 1 { [0, 1] } else { [1, 0] }
}

/// Runs all rounds, and compares the second side with the first. `options` holds the options of the whole command, and
/// `side_options` holds the options of each side.
pub(crate) fn execute(options: &Run, side_options: &[Run; 2]) -> Result<(), Failure> {
    // Validate the program and settings of both sides first, by preparing a cluster of 0 nodes. Otherwise a mistake in
    // side B would show only after a run of side A.
    let describe = |run: &Run| {
        let processes = Processes::prepare(0, run.server.as_deref(), &run.nodes)?;
        let program = processes.program().display().to_string();
        Ok::<_, Failure>([vec![program], run.nodes.arguments()].concat().join(" "))
    };
    let descriptions = [describe(&side_options[0])?, describe(&side_options[1])?];
    let console = Console::new(options.output);
    let stop = StopFlag::on_signals()?;
    let out = ReportDirectory::for_series(options.out.as_deref())?;
    let sides = SIDES.map(|side| out.path().join(side));
    for (side, server) in sides.iter().zip(&descriptions) {
        console.print_status(&format!("report   {}/  for {server}", side.display(),));
    }
    let started_us = wall_time().as_micros();
    let mut fail_if_result = Ok(());
    for round in 1..=options.rounds {
        for side in side_order(round) {
            let name = format!("round {round} of {}, {}", options.rounds, SIDES[side]);
            let on_failure = |failure: Failure| {
                // After a signal, remove the incomplete round. Otherwise `compare` would refuse to read the complete
                // rounds.
                for side in sides.iter().filter(|_| stop.require_no_signal().is_err()) {
                    let _ = std::fs::remove_dir_all(side.join(format!("{round:03}")));
                }
                failure.with("in", &name)
            };
            let run = &side_options[side];
            let mut testbed = prepare(run, console.without_status(), &stop).map_err(on_failure)?;
            if (round, side) == (1, 0) {
                testbed.print_load(&testbed.sized(run)?, console);
            }
            testbed.round = Some(format!("{started_us}-{round}"));
            let directory = ReportDirectory::create_at(sides[side].join(format!("{round:03}")))?;
            let (report, completion) = testbed
                .measure(run, Some(&directory), console, &stop)
                .map_err(on_failure)?;
            completion.map_err(on_failure)?;
            console.print_status(&format!("{name}   {}", summary_line(&report)));
            fail_if_result = fail_if_result
                .and(require_within_limits(&options.fail_if, &report).map_err(on_failure));
        }
    }
    console.print_status("");
    let compared = compare::execute(&Compare::of(sides, options.output));
    Failure::first_of(compared, fail_if_result)
}
