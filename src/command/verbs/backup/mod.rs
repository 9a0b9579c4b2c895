//! `margay backup` and `margay restore`.
//!
//! ```text
//!   running   leaders ───────┐                                                    ┌─> plan: what, and may it be?
//!                            ├─> target ──> DIR: manifest, files ──> saved: checks ┤
//!   stopped   a node's files ┘                                                    └─> filling ──> new groups
//!
//!   running ──> moment: all leaders hold at once ── shards, room ──> saving: one group after the other
//! ```
//!
//! The command holds one piece of a state at a time. Only the backup of a stopped node runs machines, one after the
//! other, and `import` builds a whole state from a snapshot of etcd.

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

    /// Whether it asks the nodes of `--endpoints`.
    pub(super) const fn asks_cluster(&self) -> bool {
        matches!(&self.verb, Verb::Create(create) if create.asks_cluster())
    }
}
