//! `margay inspect`: shows the content of a stopped node's data directory. It needs no network and writes nothing: it
//! makes no repairs, and takes no lock.
//!
//! ```text
//!   --data ──> data_directory ──┬──> manifest   the node's identity, and the segment files of each log
//!                               ├──> log        the records, batch by batch
//!                               └──> verify     what a start of the node would do
//! ```
//!
//! `data_directory` checks that the directory belongs to a node and is not in use. The files are parsed by the server's
//! own storage code, which reads them through `read_only_disk`.
//!
//! A directory that a server is using is refused (M110); `margay status` shows a running node. A server changes
//! manifests and spare segments in place, and appends to its logs. A concurrent read could therefore see a state that
//! never existed, and report a healthy node as damaged, which is worse than no report.
//!
//! The check for a server is repeated after everything has been read. The sizes and modification times of the files are
//! compared too, because the lock of a server in another container is not visible.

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
