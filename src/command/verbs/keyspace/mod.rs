//! `margay keyspace`: dispatches the subcommands that manage keyspaces. A keyspace is a named set of Raft groups that
//! run the same state machine.

mod alter;
mod cores;
mod create;
mod delete;
mod described_options;
mod holders;
mod list;
mod options;
mod options_update;
mod report;
mod sealing;
mod show;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};
use margay_json::Catalog;

#[cfg(feature = "etcd")]
pub(super) use options_update::alter_options;
pub(super) use options_update::{alter_restored, check_options};

/// Create, list, show, alter and delete keyspaces, where programs keep their data
#[derive(Args, Debug)]
pub(crate) struct Keyspace {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Create(create::Create),
    List(list::List),
    Show(show::Show),
    Alter(alter::Alter),
    Delete(delete::Delete),
}

impl Keyspace {
    pub(crate) fn execute(
        &self,
        console: &Console,
        globals: &Globals,
        catalog: &Catalog,
    ) -> Outcome {
        match &self.verb {
            Verb::Create(create) => create.execute(console, globals, catalog),
            Verb::List(list) => list.execute(console, globals),
            Verb::Show(show) => show.execute(console, globals, catalog),
            Verb::Alter(alter) => alter.execute(console, globals, catalog),
            Verb::Delete(delete) => delete.execute(console, globals),
        }
    }
}
