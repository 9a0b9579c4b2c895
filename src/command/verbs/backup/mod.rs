//! `margay backup` and `margay restore`: save keyspaces to a directory or a stream, verify such a backup, and create
//! keyspaces from it. A keyspace consists of Raft groups, and a backup contains the state of each group.
//!
//! `backup create` is implemented in the module `create`, which uses these modules:
//!
//! * `running` saves a running cluster. It calls `consistent_cut` to checkpoint all groups at the same instant, and
//!   `group_saver` to fetch each checkpoint.
//! * `stopped` saves the replicas in the data directory of a stopped node.
//! * `target` writes the backup: a manifest, and two files for each group.
//!
//! `margay restore` is implemented in the module `restore`, which uses these modules:
//!
//! * `plan` selects and verifies the saved states.
//! * `job` restores one keyspace. It calls `group_restore` for each group.
//!
//! The module `saved` reads and verifies the files of one group, for all of these subcommands and for `backup verify`.
//! The module `workers` lets them work on several groups at once.
//!
//! States are streamed, so a command normally has only a few chunks of each of those groups in memory. Two cases need a
//! complete state in memory:
//!
//! * The backup of a stopped node rebuilds each group's state machine, one at a time.
//! * The module `import` builds a state from a snapshot of etcd.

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
#[cfg(feature = "etcd")]
mod import_losses;
mod job;
mod manifest;
mod moment;
mod nodes;
mod pacer;
mod packing;
mod plan;
mod report;
mod request_limit;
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
mod workers;

#[cfg(feature = "etcd")]
pub(super) use import::preview_import;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};
use margay_machine::Registry;
use margay_node::runtime::resource_limits;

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
        // The workers' files and connections may exceed the usual soft limit on open files.
        let _raised = resource_limits::raise_limits();
        match &self.verb {
            Verb::Create(create) => create.execute(console, globals, machines),
            Verb::Verify(verify) => verify.execute(console),
        }
    }

    /// Returns whether the subcommand contacts a running cluster, rather than working only on local files.
    pub(super) const fn asks_cluster(&self) -> bool {
        matches!(&self.verb, Verb::Create(create) if create.asks_cluster())
    }
}
