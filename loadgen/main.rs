//! The load generator: puts a cluster under load, checks the responses and measures latencies.
//!
//! The load is a closed loop or an open loop. In a *closed loop*, a client sends its next operation when an earlier one
//! is answered. In an *open loop*, operations are sent on a schedule, regardless of the responses.
//!
//! The module `run` carries out one run, with the help of these modules:
//!
//! * `servers` starts a cluster or connects to one, and waits until each Raft group that gets load has a leader.
//! * `plan` defines options, and derives payloads, keys and send times from them and a seed.
//! * `load` drives the client sessions, on threads with one epoll instance each.
//! * `checks` compares the responses with the expected ones, and at the end compares the replicas with each other.
//! * `latency` records how long operations took, and how late the generator sent them.
//! * `reports` prints the results, and writes `run.json`.
//!
//! The other subcommands are in these modules:
//!
//! * `studies` works with several runs. It measures at rising rates or with more and more shards, merges the runs of
//!   several hosts, makes A/B comparisons, and writes Markdown pages with charts.
//! * `tune` uses A/B comparisons to find good server settings for a disk and a load.
//! * `etcd` puts load on etcd's API, which is served by `margay etcd` or by etcd itself.
//! * `host::floor` measures the latency of the disk and the network without Margay.
//!
//! The generator keeps these invariants:
//!
//! * The default state machine, `bench`, answers a command with a count and a hash of the session's commands. The
//!   generator computes both from the commands that it has sent. If a command is lost, applied twice or reordered, the
//!   next response therefore reveals it. `checks` has the rules for the other state machines.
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
mod table;
mod tls;

use failure::Failure;
use host::floor;
use options::LoadgenCommand;
use std::process::ExitCode;

/// The global allocator. mimalloc is fast for many short-lived buffers that one thread allocates and frees.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let subcommand = command_line::parse(std::env::args_os().collect());
    let result = subcommand.and_then(|subcommand| match &subcommand {
        LoadgenCommand::Run(options) => match options.sides() {
            Some(sides) => studies::pair::execute(options, &sides),
            None => run::run(options),
        },
        LoadgenCommand::Sweep(options) => studies::sweep::execute(options),
        LoadgenCommand::Scale(options) => studies::scale::execute(options),
        LoadgenCommand::Merge(options) => studies::merge::execute(options),
        LoadgenCommand::Tune(options) => tune::execute(options),
        LoadgenCommand::Compare(options) => studies::compare::execute(options),
        LoadgenCommand::Report(options) => studies::page::execute(options),
        LoadgenCommand::Floor(options) => {
            stop::exit_on_signal_as_init();
            floor::execute(options)
        }
        LoadgenCommand::Etcd(options) => etcd::execute(options),
    });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => report_failure(&failure),
    }
}

fn report_failure(failure: &Failure) -> ExitCode {
    console::print_failure(failure);
    ExitCode::from(failure.exit().number())
}
