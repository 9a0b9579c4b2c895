//! The verb `loadgen etcd`: puts load on whatever speaks etcd's API, be it a door of Margay or etcd itself.
//!
//! ```text
//!   side ── fills the keys ── round ── round ── reads them back ──> report
//!                               │
//!                             calls ── http2 (hpack), messages      one thread, about a microsecond a call
//!                               └───── jobs ── ledger               what `--check` demands of the answers
//! ```
//!
//! Two sides take turns, so that a noisy host disturbs both alike. Only keys below `loadgen/` are touched.

mod calls;
mod hpack;
mod http2;
mod jobs;
mod keys;
mod ledger;
mod messages;

mod report;
mod round;

use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::options::Output;
use crate::plan::etcd::{Etcd, Op};
use crate::stop::Stop;
use calls::Calls;
use jobs::Job;
use ledger::Ledger;

use report::{Report, Side};

pub(crate) fn execute(options: &Etcd, output: Output) -> Result<(), Failure> {
    let (console, stop) = (Console::new(output), Stop::on_signals()?);
    let sides = [&options.endpoints, &options.against]
        .into_iter()
        .filter(|it| !it.is_empty());
    let mut sides: Vec<(Side, Ledger)> = sides
        .map(|it| (Side::new(it), Ledger::new(options)))
        .collect();
    for (side, ledger) in sides.iter_mut().filter(|_| options.op != Op::Lease) {
        console.stage(&format!(
            "fill     {} keys at {}",
            options.keys,
            side.name()
        ));
        Calls::connect(options, &side.endpoints, ledger, &stop)?
            .run_all((0..options.keys).map(Job::Put))?;
    }
    for round in 1..=options.rounds() {
        // Neither side always comes after the other's writes.
        let count = sides.len();
        for at in (0..count).map(|at| (at + usize::from(round) + 1) % count) {
            let (side, ledger) = &mut sides[at];
            let measured =
                round::measure(Calls::connect(options, &side.endpoints, ledger, &stop)?)?;
            console.stage(&report::line(round, side, &measured));
            side.rounds.push(measured);
        }
    }
    for (side, ledger) in sides.iter_mut().filter(|_| options.check) {
        let written = ledger.written();
        Calls::connect(options, &side.endpoints, ledger, &stop)?
            .run_all(written.into_iter().map(Job::ReadBack))?;
        side.checked = Some(ledger.checked_count());
    }
    let report = Report::new(options, sides.into_iter().map(|it| it.0).collect());
    console.stage(&report.text());
    if output == Output::Json {
        console
            .result(&serde_json::to_string_pretty(&report).expect("it has only plain values"))?;
    }
    match report.flaw() {
        Some(flaw) => Err(Failure::new(Exit::Invalid, "the run is invalid").with("reason", flaw)),
        None => Ok(()),
    }
}
