//! `loadgen run --pair`: two server programs in interleaved rounds, each run on a new cluster.
//!
//! The order is A B, B A, A B and so on. So neither a machine that drifts nor the wake of the run before favours one.

use crate::console::Console;
use crate::failure::Failure;
use crate::options::{Compare, Run};
use crate::plan::condition::Metric;
use crate::reports::directory::{Directory, wall_time};
use crate::reports::report_text::value;
use crate::run::{demand_limits, prepare};
use crate::servers::processes::named_program;
use crate::stop::Stop;
use crate::studies::compare;
use std::path::PathBuf;

/// The directories of the two programs.
pub(crate) const SIDES: [&str; 2] = ["a", "b"];

/// Runs all rounds, and compares the second program with the first.
pub(crate) fn execute(options: &Run, servers: &[PathBuf; 2]) -> Result<(), Failure> {
    let servers = [named_program(&servers[0])?, named_program(&servers[1])?];
    let console = Console::new(options.output);
    let stop = Stop::on_signals()?;
    let out = Directory::for_several(options)?;
    let sides = SIDES.map(|side| out.path().join(side));
    for (side, server) in sides.iter().zip(&servers) {
        console.stage(&format!(
            "report   {}/  for {}",
            side.display(),
            server.display()
        ));
    }
    let started_us = wall_time().as_micros();
    let mut run = options.clone();
    let mut limits = Ok(());
    for round in 1..=options.rounds {
        for side in if round % 2 == 1 { [0, 1] } else { [1, 0] } {
            let name = format!("round {round} of {}, {}", options.rounds, SIDES[side]);
            let named = |failure: Failure| failure.with("in", &name);
            run.server = Some(servers[side].clone());
            let mut testbed = prepare(&run, console.without_stages(), &stop).map_err(named)?;
            testbed.round = Some(format!("{started_us}-{round}"));
            let directory = Directory::at(sides[side].join(format!("{round:03}")))?;
            let (report, ended) = testbed
                .measure(&run, Some(&directory), console, &stop)
                .map_err(named)?;
            ended.map_err(named)?;
            let cell = |it: Metric| {
                format!(
                    "{} {:<9}",
                    it.name(),
                    value(it, report.operations.value(it))
                )
            };
            console.stage(&format!(
                "{name}   {}",
                Metric::MAIN.map(cell).join(" ").trim_end()
            ));
            limits = limits.and(demand_limits(options, &report).map_err(named));
        }
    }
    console.stage("");
    let [base, new] = sides;
    let compared = compare::execute(&Compare {
        base,
        new,
        fail_below: None,
        metrics: Vec::new(),
        output: options.output,
    });
    Failure::first_of(compared, limits)
}
