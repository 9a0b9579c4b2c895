//! `margay inspect`: shows the content of a stopped node's data directory. It needs no network and writes nothing: it
//! makes no repairs, and takes no lock. Its subcommands are:
//!
//! * `manifest`: shows the node's identity, and the segment files of each log.
//! * `log`: shows the records of each log, in the order in which they were written.
//! * `verify`: looks for damage, and reports what the node would do if it were started.
//!
//! Each subcommand opens the directory with the module `data_directory`, which checks that it belongs to a node and is
//! not in use. The files are parsed by the server's own storage code, which reads them through `read_only_disk`.
//!
//! A directory that a server is using is refused with error M110. (Use `margay status` for a running node.) A server
//! appends to its logs, and overwrites some files in place. A concurrent read could therefore see a state that never
//! existed, and report a healthy node as damaged.
//!
//! After everything has been read, the directory's lock is checked again. The lock of a server in another container may
//! not be visible, so the sizes and modification times of the files must also be unchanged.

mod data_directory;
mod data_option;
mod file_states;
mod log;
mod log_printer;
mod manifest;
mod manifest_view;
mod read_only_disk;
mod refusal;
mod replicas;
mod table_view;
mod verdict;
mod verify;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};

pub(crate) use replicas::{FoundReplica, StoppedNode};
pub(crate) use verify::GroupValidator;

/// Look into the files of a stopped node; never changes them
#[derive(Args, Debug)]
pub(crate) struct Inspect {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Manifest(manifest::Manifest),
    Log(log::Log),
    Verify(verify::Verify),
}

impl Inspect {
    /// Runs the subcommand. `verify` calls `validate_group` to find out whether this binary can run a group's state
    /// machine.
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        validate_group: &GroupValidator<'_>,
    ) -> Outcome {
        match &self.verb {
            Verb::Manifest(manifest) => manifest.execute(console, globals),
            Verb::Log(log) => log.execute(console, globals),
            Verb::Verify(verify) => verify.execute(console, globals, validate_group),
        }
    }
}
