//! The command line of a binary that contains Margay.
//!
//! ```text
//!   arguments ──> verbs ──> exit code          verbs/      one file or folder for each verb
//!                   │
//!                   ├──> cluster/   the state of a cluster, combined from the answers of its nodes
//!                   ├──> local/     a node on this machine: settings, data directory, cores
//!                   └──> terminal/  input from and output to the user
//! ```
//!
//! A verb returns its result as a value. Only this file prints failures and turns them into exit codes.

mod arguments;
mod cluster;
mod local;
mod terminal;
mod verbs;

use crate::codes::{Exit, program};
use arguments::Arguments;
use local::parent;
use std::ffi::OsString;
use terminal::{Console, Outcome};

pub use verbs::decisions;
pub(crate) use verbs::{Program, Start};

/// Runs the command line. The first argument is the name of the program.
pub(crate) fn main(arguments: impl IntoIterator<Item = OsString>, program: Program<'_>) -> Exit {
    let mut arguments = arguments.into_iter().peekable();
    if let Some(name) = arguments.peek() {
        program::remember(name);
    }
    let arguments = match Arguments::read(arguments) {
        Ok(arguments) => arguments,
        Err(refusal) => return refuse(&refusal),
    };
    let console = Console::new(&arguments.globals);
    let outcome = execute(&console, arguments, program);
    let outcome = outcome.and_then(|exit| console.demand_printed().map(|()| exit));
    match outcome {
        Ok(exit) => exit,
        Err(failure) => {
            console.fail(&failure);
            failure.exit()
        }
    }
}

fn execute(console: &Console, arguments: Arguments, program: Program<'_>) -> Outcome {
    let Arguments { mut globals, verb } = arguments;
    if let Some(parent) = globals.parent {
        parent::end_with(parent)?;
    }
    if verb.asks_cluster() {
        cluster::choose(console, &mut globals)?;
    }
    verb.execute(console, &globals, program)
}

/// Prints the help, the version, or what is wrong with the arguments.
fn refuse(refusal: &clap::Error) -> Exit {
    // If the reader is gone, nothing needs to be printed.
    let _ = refusal.print();
    if refusal.exit_code() == 0 {
        Exit::Done
    } else {
        Exit::Usage
    }
}
