//! `margay check`: checks the settings, the host or the disk of a node, without starting the node.
//!
//! All three subcommands accept the same settings as `margay run`. They exit with code 10 if the settings, the host or
//! the disk fail the check. If the check cannot be carried out, the exit code depends on the error. For example, it is
//! 3 for an unreadable configuration file.

mod certificates;
mod config;
mod disk;
mod host;
mod report;
mod this_host;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};

/// Check the settings, the host or the disk of a node, without starting it
#[derive(Args, Debug)]
pub(crate) struct Check {
    #[command(subcommand)]
    verb: CheckVerb,
}

/// What to look at.
#[derive(Debug, Subcommand)]
enum CheckVerb {
    Config(config::CheckConfig),
    Host(host::CheckHost),
    Disk(disk::CheckDisk),
}

impl Check {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.verb {
            CheckVerb::Config(check) => Ok(check.execute(console, globals)),
            CheckVerb::Host(check) => check.execute(console, globals),
            CheckVerb::Disk(check) => check.execute(console, globals),
        }
    }
}
