//! Implements the subcommand `loadgen etcd`, which puts load on a server of etcd's API: Margay's etcd proxy, or etcd
//! itself. The load touches only keys with the prefix `loadgen/`.
//!
//! A *side* is one cluster under test, and a *round* is one measurement of it. With `--against` there are two sides.
//! Their rounds alternate, so that noise on the host affects both alike.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `side` | fills the keys, runs the rounds, and reads the keys back for `--check` |
//! | `round` | measures one round, which yields a report like that of `loadgen run` |
//! | `calls` | drives all connections on one thread |
//! | `route`, `link`, `http2`, `hpack` | connect to a cluster, and speak gRPC |
//! | `keys`, `messages` | build the requests |
//! | `jobs`, `ledger` | check the responses for `--check` |
//! | `quota_guard` | stops the load before the store is full |
//! | `report` | builds the JSON output |

mod calls;
mod hpack;
mod http2;
mod jobs;
mod keys;
mod ledger;
mod link;
mod messages;
mod quota_guard;
mod route;

mod report;
mod round;
mod side;

use crate::console::Console;
use crate::failure::Failure;
use crate::options::{Compare, EtcdRun, Output};
use crate::plan::etcd::Etcd;
use crate::reports::directory::{ReportDirectory, wall_time};
use crate::reports::report_text::summary_line;
use crate::reports::saved_run::SavedRun;
use crate::reports::verdict::require_valid;
use crate::run::print_report;
use crate::stop::StopFlag;
use crate::studies::compare::Comparison;
use crate::studies::pair::{SIDES, side_order};
use crate::studies::sweep;
use route::Route;
use side::Side;

pub(crate) fn execute(command: &EtcdRun) -> Result<(), Failure> {
    let (options, console, stop) = (
        &command.load,
        Console::new(command.output),
        StopFlag::on_signals()?,
    );
    let mut sides = Vec::new();
    for (endpoints, files) in options.clusters() {
        let route = Route::new(endpoints, files, options.user.clone())?;
        sides.push(Side::connect(route, options, console, &stop)?);
    }
    let path = command.out.as_deref();
    let run_result = if command.sweep {
        sweep(command, &mut sides[0], &ReportDirectory::for_series(path)?)
    } else {
        let out = match options.is_single_measurement()
            || (path.is_none() && command.output == Output::Json)
        {
            true => ReportDirectory::for_one_run(path, command.output)?,
            false => Some(ReportDirectory::for_series(path)?),
        };
        let run_result = run_rounds(options, &mut sides, out.as_ref(), console);
        print_results(command, &sides, out.as_ref(), run_result)
    };
    sides
        .iter()
        .map(|it| it.clean_up(options))
        .fold(run_result, Failure::first_of)
}

/// Measures one side at a series of request rates (`--sweep`).
fn sweep(command: &EtcdRun, side: &mut Side<'_>, out: &ReportDirectory) -> Result<(), Failure> {
    let mut options = command.load.clone();
    options
        .patience
        .get_or_insert(command.steps.queue_timeout());
    side.fill(&options)?;
    sweep::run_steps(
        &command.steps,
        options.rate,
        out,
        Console::new(command.output),
        |rate, directory| {
            options.rate = Some(rate);
            side.measure(&options, Some(directory), None)
        },
    )?;
    side.check(&options)
}

fn run_rounds(
    options: &Etcd,
    sides: &mut [Side<'_>],
    out: Option<&ReportDirectory>,
    console: Console,
) -> Result<(), Failure> {
    sides.iter_mut().try_for_each(|it| it.fill(options))?;
    if options.is_single_measurement() {
        sides[0].measure(options, out, None)?;
        return sides[0].check(options);
    }
    let (started_us, count) = (wall_time().as_micros(), sides.len());
    for round in 1..=options.rounds() {
        for at in side_order(round).into_iter().filter(|at| *at < count) {
            // `SIDES` names the report folders, with the baseline of the comparison first. The baseline is `sides[1]`,
            // the cluster of `--against`, so the index is reversed.
            let folder = if count > 1 { SIDES[1 - at] } else { "" };
            let path = out.map(|it| it.path().join(folder).join(format!("{round:03}")));
            let directory = path.map(ReportDirectory::create_at).transpose()?;
            let report = sides[at].measure(
                options,
                directory.as_ref(),
                Some(format!("{started_us}-{round}")),
            )?;
            console.print_status(&format!(
                "round {round:<2} {:<21} {}",
                sides[at].name(),
                summary_line(&report)
            ));
        }
    }
    sides.iter_mut().try_for_each(|it| it.check(options))
}

/// Prints the results that were measured, even if the run has failed. `run_result` is the run's result. Fails if the
/// run did, or if a measurement is invalid.
fn print_results(
    command: &EtcdRun,
    sides: &[Side<'_>],
    out: Option<&ReportDirectory>,
    run_result: Result<(), Failure>,
) -> Result<(), Failure> {
    let (console, comparison) = (Console::new(command.output), comparison(sides));
    let mut reports = sides.iter().flat_map(|it| &it.reports);
    let Some(first) = reports.clone().next() else {
        return run_result;
    };
    if command.load.is_single_measurement() {
        print_report(console, first);
    } else if let Some(comparison) = &comparison {
        console.print_status(&format!("\n{}", comparison.table()));
    } else {
        let verdicts = reports.clone().flat_map(|it| &it.verdict);
        verdicts.for_each(|it| console.print_status(&format!("verdict  {}", it.text)));
    }
    if let Some(out) = out {
        console.print_status(&format!("report   {}/", out.path().display()));
    }
    if command.output == Output::Json {
        let incomplete = run_result.as_ref().err().map(Failure::title);
        let json = report::json(&command.load, sides, comparison.as_ref(), incomplete);
        console.print_result(&format!("{json:#}"))?;
    }
    run_result.and(reports.try_for_each(require_valid))
}

/// Compares the two sides. Returns `None` unless there are two sides, and both have completed at least two rounds.
fn comparison(sides: &[Side<'_>]) -> Option<Comparison> {
    let rounds = sides.get(1)?.reports.iter().zip(&sides[0].reports);
    let complete = rounds.filter(|(a, b)| a.incomplete.is_none() && b.incomplete.is_none());
    let (base, new): (Vec<_>, Vec<_>) = complete
        .map(|(a, b)| (SavedRun::of(a), SavedRun::of(b)))
        .unzip();
    let options = Compare::of(SIDES.map(Into::into), Output::Table);
    (base.len() > 1).then(|| Comparison::new(&base, &new, &options).ok())?
}
