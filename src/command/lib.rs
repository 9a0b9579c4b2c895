//! Implements the command line of a Margay binary: parses the arguments, runs a subcommand, and returns the exit code.
//! In the names of this crate, *verb* means subcommand.
//!
//! The folders are:
//!
//! * `verbs/`: the subcommands, which use the other three folders
//! * `cluster/`: the state of a cluster, combined from the answers of its nodes
//! * `local/`: a node on this host, with its settings, data directory and cores
//! * `terminal/`: input from the user and output to the user
//!
//! Invariants:
//!
//! * If a subcommand returns a `Failure`, this file prints it and turns it into the exit code. A subcommand may instead
//!   print its errors through `Console` and choose the exit code itself. For example, `inspect` continues after an
//!   unreadable log, and `lock` exits with the code of the program that it has run.
//! * If `Console` failed to print a subcommand's result, the process does not report success. The exception is a pipe
//!   that its reader has closed.
//! * A server that has failed exits even if printing its error blocks.

mod arguments;
mod cluster;
mod help;
mod local;
mod terminal;
mod verbs;

use arguments::Arguments;
use clap::CommandFactory;
use local::{interruption, parent};
use margay_engine::codes::{Code, Exit, Failure, program};
use std::ffi::OsString;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;
use terminal::{Console, Outcome, print_error_object, print_message};
use verbs::Verb;

pub use cluster::describe_cluster;
pub use verbs::{PreparedNode, Program};

/// How long a failed server may block on printing its error before the process exits anyway.
const ERROR_PRINT_TIMEOUT: Duration = Duration::from_secs(5);

/// Parses the command line, runs the subcommand, prints its failure if there is one, and returns the exit code. The
/// first argument is the name of the program.
pub fn main(arguments: impl IntoIterator<Item = OsString>, program: Program<'_>) -> Exit {
    let raw_arguments: Vec<OsString> = arguments.into_iter().collect();
    if let Some(name) = raw_arguments.first() {
        program::set_started_as(name);
    }
    let arguments = match Arguments::read(&raw_arguments, program.version) {
        Ok(arguments) => arguments,
        Err(clap_error) => return print_clap_message(&clap_error, &raw_arguments),
    };
    let console = Console::new(&arguments.globals);
    let is_server = arguments.verb.is_server();
    let outcome = execute(&console, arguments, program);
    let outcome = outcome.and_then(|exit| console.require_printed().map(|()| exit));
    match outcome {
        Ok(exit) => exit,
        Err(failure) => {
            let _watchdog = is_server.then(|| start_exit_watchdog(failure.exit()));
            if is_server {
                margay_node::runtime::host::systemd::notify_status(&failure.summary());
            }
            console.print_fatal(&failure);
            failure.exit()
        }
    }
}

/// Starts a thread that exits the process after `ERROR_PRINT_TIMEOUT`, unless the returned sender is dropped first. A
/// failed server must exit even if printing blocks because its output is not being read.
fn start_exit_watchdog(exit: Exit) -> Sender<()> {
    let (cancel_sender, cancel_receiver) = channel();
    let wait = move || {
        if cancel_receiver.recv_timeout(ERROR_PRINT_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            std::process::exit(exit.number().into());
        }
    };
    // If the thread cannot be started, the error is printed without a time limit.
    let _ = thread::Builder::new().spawn(wait);
    cancel_sender
}

/// Applies the global options, and runs the subcommand.
fn execute(console: &Console, arguments: Arguments, program: Program<'_>) -> Outcome {
    let Arguments { mut globals, verb } = arguments;
    interruption::exit_on_signals_as_init();
    if matches!(verb, Verb::Lock(_)) {
        // Standard output belongs to the program that `lock` runs.
        console.reserve_output();
    }
    if let Some(parent) = globals.parent {
        parent::exit_with_parent(parent)?;
    }
    if verb.is_client() {
        globals.tls.apply()?;
    }
    // A subcommand that was asked to wait suspends the notes, once it has reached the cluster.
    if verb.is_client() && !verb.is_server() && !globals.quiet {
        terminal::wait_notes::start();
    }
    // Selecting the cluster may contact it. A server (`etcd` or `gateway`) does that later, because it must first set
    // up its signal handling and bind its address.
    if verb.asks_cluster() && !verb.is_server() {
        cluster::select_cluster(console, &mut globals)?;
    }
    let asks_cluster = verb.asks_cluster();
    let outcome = verb.execute(console, &globals, program, Arguments::command);
    match asks_cluster {
        true => outcome.map_err(|it| cluster::with_full_nodes(it, &globals)),
        false => outcome,
    }
}

/// Prints clap's message and returns the exit code. clap reports `--help` and `--version` as errors too, with the exit
/// code 0.
fn print_clap_message(clap_error: &clap::Error, raw_arguments: &[OsString]) -> Exit {
    // A write error is ignored: if the reader is gone, the text is not needed.
    let mut arguments = raw_arguments.iter().map(|it| it.to_string_lossy());
    if clap_error.use_stderr() && arguments.any(|it| it.contains(char::is_control)) {
        // clap would repeat the argument as it is, and a terminal would obey its escape sequences.
        print_message(clap_error.to_string().trim_end());
    } else {
        let _ = clap_error.print();
    }
    if clap_error.exit_code() == 0 {
        return Exit::Done;
    }
    let text = clap_error.to_string();
    let reason = text.split("\n\nUsage:").next().unwrap_or_default();
    let reason = reason.split("\n\nFor more").next().unwrap_or_default();
    let failure = Failure::new(Code::Misused).with("reason", reason.trim_start_matches("error: "));
    if arguments::requests_json(raw_arguments) {
        print_error_object(&failure);
    }
    failure.exit()
}
