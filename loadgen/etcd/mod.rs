//! The verb `loadgen etcd`: puts load on whatever speaks etcd's API, be it a door of Margay or etcd itself.
//!
//! ```text
//!   side ── fills the keys ── round ── round ── reads them back ──> a report of each round, as of `run`
//!                               │
//!                             calls ── link ── http2 (hpack)        one thread, about a microsecond a call
//!                               ├───── jobs ── ledger               what `--check` demands of the answers
//!                               └───── space                        stops before the store is full
//! ```
//!
//! Two sides take turns, so that a noisy host disturbs both alike. Only keys below `loadgen/` are touched.

mod calls;
mod hpack;
mod http2;
mod jobs;
mod keys;
mod ledger;
mod link;
mod messages;
mod route;
mod space;

mod report;
mod round;
mod side;

use crate::console::Console;
use crate::failure::Failure;
use crate::options::{Compare, EtcdRun, Output};
use crate::plan::etcd::Etcd;
use crate::reports::directory::{Directory, wall_time};
use crate::reports::report_text::brief;
use crate::reports::saved::Saved;
use crate::reports::verdict::demand_valid;
use crate::run::show;
use crate::stop::Stop;
use crate::studies::compare::Comparison;
use crate::studies::pair::{SIDES, turns};
use crate::studies::sweep;
use route::Route;
use side::Side;

pub(crate) fn execute(verb: &EtcdRun) -> Result<(), Failure> {
    let (options, console, stop) = (&verb.load, Console::new(verb.output), Stop::on_signals()?);
    let mut sides = Vec::new();
    for (endpoints, files) in options.clusters() {
        let route = Route::new(endpoints, files, options.user.clone())?;
        sides.push(Side::reach(route, options, console, &stop)?);
    }
    let path = verb.out.as_deref();
    let ended = if verb.sweep {
        sweep(verb, &mut sides[0], &Directory::for_several(path)?)
    } else {
        let out = match options.is_one_run() || (path.is_none() && verb.output == Output::Json) {
            true => Directory::of(path, verb.output)?,
            false => Some(Directory::for_several(path)?),
        };
        let ended = take_turns(options, &mut sides, out.as_ref(), console);
        conclude(verb, &sides, out.as_ref(), ended)
    };
    sides
        .iter()
        .map(|it| it.leave(options))
        .fold(ended, Failure::first_of)
}

fn sweep(verb: &EtcdRun, side: &mut Side<'_>, out: &Directory) -> Result<(), Failure> {
    let mut options = verb.load.clone();
    options.patience.get_or_insert(verb.steps.patience());
    side.fill(&options)?;
    sweep::conduct(
        &verb.steps,
        options.rate,
        out,
        Console::new(verb.output),
        |rate, directory| {
            options.rate = Some(rate);
            side.measure(&options, Some(directory), None)
        },
    )?;
    side.check(&options)
}

fn take_turns(
    options: &Etcd,
    sides: &mut [Side<'_>],
    out: Option<&Directory>,
    console: Console,
) -> Result<(), Failure> {
    sides.iter_mut().try_for_each(|it| it.fill(options))?;
    if options.is_one_run() {
        sides[0].measure(options, out, None)?;
        return sides[0].check(options);
    }
    let (started_us, count) = (wall_time().as_micros(), sides.len());
    for round in 1..=options.rounds() {
        for at in turns(round).into_iter().filter(|at| *at < count) {
            // The cluster of `--against` is the base.
            let folder = if count > 1 { SIDES[1 - at] } else { "" };
            let path = out.map(|it| it.path().join(folder).join(format!("{round:03}")));
            let directory = path.map(Directory::at).transpose()?;
            let report = sides[at].measure(
                options,
                directory.as_ref(),
                Some(format!("{started_us}-{round}")),
            )?;
            console.stage(&format!(
                "round {round:<2} {:<21} {}",
                sides[at].name(),
                brief(&report)
            ));
        }
    }
    sides.iter_mut().try_for_each(|it| it.check(options))
}

/// Prints what was measured, also after a failure.
fn conclude(
    verb: &EtcdRun,
    sides: &[Side<'_>],
    out: Option<&Directory>,
    ended: Result<(), Failure>,
) -> Result<(), Failure> {
    let (console, comparison) = (Console::new(verb.output), comparison(sides));
    let mut reports = sides.iter().flat_map(|it| &it.reports);
    let Some(first) = reports.clone().next() else {
        return ended;
    };
    if verb.load.is_one_run() {
        show(console, first);
    } else if let Some(comparison) = &comparison {
        console.stage(&format!("\n{}", comparison.table()));
    } else {
        let verdicts = reports.clone().flat_map(|it| &it.verdict);
        verdicts.for_each(|it| console.stage(&format!("verdict  {}", it.text)));
    }
    if let Some(out) = out {
        console.stage(&format!("report   {}/", out.path().display()));
    }
    if verb.output == Output::Json {
        let incomplete = ended.as_ref().err().map(Failure::title);
        let json = report::json(&verb.load, sides, comparison.as_ref(), incomplete);
        console.result(&format!("{json:#}"))?;
    }
    ended.and(reports.try_for_each(demand_valid))
}

/// `None` unless two sides have finished two rounds.
fn comparison(sides: &[Side<'_>]) -> Option<Comparison> {
    let rounds = sides.get(1)?.reports.iter().zip(&sides[0].reports);
    let whole = rounds.filter(|(a, b)| a.incomplete.is_none() && b.incomplete.is_none());
    let (base, new): (Vec<_>, Vec<_>) = whole.map(|(a, b)| (Saved::of(a), Saved::of(b))).unzip();
    let options = Compare::of(SIDES.map(Into::into), Output::Table);
    (base.len() > 1).then(|| Comparison::new(&base, &new, &options).ok())?
}
