//! A pair of `loadgen run`: two programs or two sets of settings in interleaved rounds, each run on a new cluster.
//!
//! The order is A B, B A, A B and so on. So neither a machine that drifts nor the wake of the run before favours one.

use crate::console::Console;
use crate::failure::Failure;
use crate::options::{Compare, Run};
use crate::reports::directory::{ReportDirectory, wall_time};
use crate::reports::report_text::brief;
use crate::run::{prepare, require_within_limits};
use crate::servers::processes::Processes;
use crate::stop::StopFlag;
use crate::studies::compare;

/// The directories of the two sides.
pub(crate) const SIDES: [&str; 2] = ["a", "b"];
/// The same in the pairs of `tune`.
pub(crate) const TUNED_SIDES: [&str; 2] = ["before", "after"];

/// The order of the sides in a round, counted from 1.
pub(crate) const fn side_order(round: u16) -> [usize; 2] {
    if round % 2 == 1 { [0, 1] } else { [1, 0] }
}

/// Runs all rounds, and compares the second side with the first.
pub(crate) fn execute(options: &Run, runs: &[Run; 2]) -> Result<(), Failure> {
    // A mistake in side b should not cost a run of side a.
    let describe = |run: &Run| {
        let tried = Processes::prepare(0, run.server.as_deref(), &run.nodes)?;
        let program = tried.program().display().to_string();
        Ok::<_, Failure>([vec![program], run.nodes.arguments()].concat().join(" "))
    };
    let servers = [describe(&runs[0])?, describe(&runs[1])?];
    let console = Console::new(options.output);
    let stop = StopFlag::on_signals()?;
    let out = ReportDirectory::for_several(options.out.as_deref())?;
    let sides = SIDES.map(|side| out.path().join(side));
    for (side, server) in sides.iter().zip(&servers) {
        console.print_stage(&format!("report   {}/  for {server}", side.display(),));
    }
    let started_us = wall_time().as_micros();
    let mut limits = Ok(());
    for round in 1..=options.rounds {
        for side in side_order(round) {
            let name = format!("round {round} of {}, {}", options.rounds, SIDES[side]);
            let named = |failure: Failure| {
                // Half a round would keep `compare` from reading the whole ones.
                for side in sides.iter().filter(|_| stop.require_no_signal().is_err()) {
                    let _ = std::fs::remove_dir_all(side.join(format!("{round:03}")));
                }
                failure.with("in", &name)
            };
            let run = &runs[side];
            let mut testbed = prepare(run, console.without_stages(), &stop).map_err(named)?;
            testbed.round = Some(format!("{started_us}-{round}"));
            let directory = ReportDirectory::at(sides[side].join(format!("{round:03}")))?;
            let (report, ended) = testbed
                .measure(run, Some(&directory), console, &stop)
                .map_err(named)?;
            ended.map_err(named)?;
            console.print_stage(&format!("{name}   {}", brief(&report)));
            limits = limits.and(require_within_limits(options, &report).map_err(named));
        }
    }
    console.print_stage("");
    let compared = compare::execute(&Compare::of(sides, options.output));
    Failure::first_of(compared, limits)
}
