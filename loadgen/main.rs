//! The load generator: puts a cluster under load, checks the responses and measures latencies.
//!
//! The load is either a *closed loop*, in which a client sends its next operation when an earlier one is answered, or
//! an *open loop*, in which operations are sent on a schedule regardless of the responses. The main modules are:
//!
//! ```text
//!   run ──> servers     spawns a cluster or connects to one, and waits until every group has a leader
//!            │
//!           load        threads with one epoll each, which drive client sessions in a closed or an open loop
//!            │  ├─ plan        which operations are sent, and when, derived from the options and a seed
//!            │  ├─ checks      compares each response with the expected one, and finally the replicas
//!            │  └─ latency     how long operations took, and how late the generator itself was
//!            │
//!           reports     the printed text, and `run.json`
//!
//!   studies ──> several runs: sweeps over rates, A/B pairs, comparisons, and Markdown pages with charts
//!
//!   tune ──> A/B pairs of runs that find good server settings for a disk and a load
//!
//!   etcd ──> a load on etcd's API, served by `margay etcd` or by etcd itself
//!
//!   host::floor ──> the latency of the disk and the network without Margay
//! ```
//!
//! The generator keeps these invariants:
//!
//! * On the default state machine, `bench`, it computes the expected response to each command from the commands that it
//!   has sent. In a checked run, the next response therefore reveals a command that was lost, applied twice or
//!   reordered. `checks` has the rules for the other state machines.
//! * In an open loop, latency counts from the scheduled time of an operation, so a stalled cluster cannot hide its
//!   delay by holding up the sends.

mod command_line;
mod etcd;
mod options;
mod run;
mod studies;
mod tune;

mod checks;
mod console;
mod failure;
mod host;
mod latency;
mod load;
mod plan;
mod reports;
mod servers;
mod stop;
mod tls;

use failure::Failure;
use host::floor;
use options::LoadgenCommand;
use std::process::ExitCode;

/// The global allocator. mimalloc is fast for many short-lived buffers that one thread allocates and frees.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let verb = command_line::parse(std::env::args_os().collect());
    let done = verb.and_then(|verb| match &verb {
        LoadgenCommand::Run(options) => match options.sides() {
            Some(sides) => studies::pair::execute(options, &sides),
            None => run::run(options),
        },
        LoadgenCommand::Sweep(options) => studies::sweep::execute(options),
        LoadgenCommand::Tune(options) => tune::execute(options),
        LoadgenCommand::Compare(options) => studies::compare::execute(options),
        LoadgenCommand::Report(options) => studies::page::execute(options),
        LoadgenCommand::Floor(options) => {
            stop::exit_on_signal_as_init();
            floor::execute(options)
        }
        LoadgenCommand::Etcd(options) => etcd::execute(options),
    });
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => report_failure(&failure),
    }
}

fn report_failure(failure: &Failure) -> ExitCode {
    console::print_failure(failure);
    ExitCode::from(failure.exit().number())
}
