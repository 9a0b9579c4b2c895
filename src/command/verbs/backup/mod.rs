//! `margay backup` and `margay restore`: save keyspaces to a directory or a stream, verify such a backup, and create
//! keyspaces from it. The main modules work together as follows:
//!
//! ```text
//!   create ──> running: fetches from the leaders ──┬──> target ──> DIR: manifest, two files per group
//!          └─> stopped: reads a node's files ──────┘
//!
//!   running ──> consistent_cut: checkpoints all groups at the same instant, using shards and capacity
//!           └─> group_saver: fetches one group after the other
//!
//!   restore ──> plan: selects and checks the states ──> job: one keyspace ──> group_restore: one group
//! ```
//!
//! The module `saved` reads and checks the files of one group, for `create`, `verify` and `restore` alike.
//!
//! States are streamed, so the command normally has only one piece of a state in memory. There are two exceptions:
//!
//! * The backup of a stopped node runs the state machines, one at a time.
//! * The module `import` builds a complete state from a snapshot of etcd.

mod capacity;
mod cluster_data;
mod consistent_cut;
mod create;
mod era_floor;
mod files;
mod folder;
mod group_restore;
mod group_saver;
#[cfg(feature = "etcd")]
mod import;
#[cfg(not(feature = "etcd"))]
#[path = "import_absent.rs"]
mod import;
mod job;
mod manifest;
mod nodes;
mod pacer;
mod packing;
mod plan;
mod report;
mod restore;
mod retention;
mod running;
mod saved;
mod shards;
mod source;
mod stopped;
mod stream;
mod target;
mod verify;

#[cfg(feature = "etcd")]
pub(super) use import::try_import;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};
use margay_machine::Registry;

pub(crate) use restore::Restore;

/// Save keyspaces to a directory, and check such a backup
#[derive(Args, Debug)]
pub(crate) struct Backup {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Create(create::Create),
    Verify(verify::Verify),
}

impl Backup {
    pub(super) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        machines: &Registry,
    ) -> Outcome {
        match &self.verb {
            Verb::Create(create) => create.execute(console, globals, machines),
            Verb::Verify(verify) => verify.execute(console),
        }
    }

    /// Returns whether the subcommand contacts the nodes of `--endpoints`.
    pub(super) const fn asks_cluster(&self) -> bool {
        matches!(&self.verb, Verb::Create(create) if create.asks_cluster())
    }
}
