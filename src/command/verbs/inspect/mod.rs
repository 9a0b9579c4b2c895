//! `margay inspect`: shows the content of a data directory while no server uses it. It needs no network and writes
//! nothing: no repair, no lock, no time stamp.
//!
//! ```text
//!   --data ──> data_directory: in use? whose? ──> manifest    the node's identity, the valid files
//!                     │                           log         the written records, batch by batch
//!              read_only_disk: storage's own      verify      what a start would do
//!                     code reads through it
//! ```
//!
//! A directory that a server uses is refused (M110). Manifests and spare segments change in place, and a log grows
//! while it is read. The result could be a state that never existed, and a report that calls a healthy node damaged is
//! worse than none. Use `margay status` for a running node. The check is repeated after everything was read. Times and
//! sizes of the files are compared as well, because the lock of a server in another container is not visible.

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
