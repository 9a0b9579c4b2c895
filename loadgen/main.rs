//! The load generator: puts a cluster under load, checks every answer and measures latencies.
//!
//! ```text
//!   run ──> servers     the cluster: spawned as processes, or joined; ready when every group has a leader
//!            │
//!           load        threads with one epoll each: sessions in a closed or an open loop
//!            │  ├─ plan        which operations are sent, and when, from a seed
//!            │  ├─ checks      compares each answer with the expected one; at the end, the replicas with each other
//!            │  └─ latency     how long operations took, and how late the generator itself was
//!            │
//!           reports     text for each stage, and `run.json`
//!
//!   studies ──> several runs: sweeps over rates, pairs of servers, comparisons, and pages with pictures
//!
//!   tune ──> pairs of runs that find the settings for a disk and a load
//!
//!   etcd ──> a load on etcd's API, of a door or of etcd itself
//!
//!   host::floor ──> the latency of the disk and the network without Margay
//! ```
//!
//! The generator computes the expected answer of each command from the commands that it has sent. So the next answer
//! reveals a command that was lost, applied twice or swapped.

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
use options::Verb;
use std::process::ExitCode;

/// Fast for many short-lived buffers that one thread allocates and frees.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let verb = command_line::parse(std::env::args_os().collect());
    let done = verb.and_then(|verb| match &verb {
        Verb::Run(options) => match options.sides() {
            Some(sides) => studies::pair::execute(options, &sides),
            None => run::run(options),
        },
        Verb::Sweep(options) => studies::sweep::execute(options),
        Verb::Tune(options) => tune::execute(options),
        Verb::Compare(options) => studies::compare::execute(options),
        Verb::Report(options) => studies::page::execute(options),
        Verb::Floor(options) => {
            stop::exit_on_signal_as_init();
            floor::execute(options)
        }
        Verb::Etcd(options) => etcd::execute(options),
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
