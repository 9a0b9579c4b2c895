//! `margay kv`: reads and writes keys and values from a shell.
//!
//! The subcommands work on a *keyspace* (a named set of Raft groups) that runs one of two built-in state machines:
//!
//! * `map` keeps only the current values. Its keys may be spread over several groups.
//! * `kv` also keeps old revisions, as etcd does. It has one group.
//!
//! Each subcommand has its own module. They share these modules:
//!
//! * `store` connects to the keyspace, and finds the group of a key.
//! * `key` defines the arguments that name a keyspace and a key.
//! * `read_options` chooses the replica to read from, and how fresh the answer must be.
//! * `kv_group` implements the operations for the machine `kv`.

mod compact;
mod delete;
mod get;
mod key;
mod kv_group;
mod list;
mod put;
mod read_options;
mod store;
mod watch;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};

/// Read, write and watch keys and values
#[derive(Args, Debug)]
#[command(after_help = "\
These commands work with keyspaces whose machine is `map` or `kv`.

Keys and values are bytes. You type them as they are, or with --hex as hexadecimal digits.
`list` and `watch` print them with escapes, which --escaped reads back.
Each write gives the key a new version. With `--if-version N`, `put` and `delete` change a key
only if its value is still the one that you have read.")]
pub(crate) struct Kv {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Get(get::Get),
    Put(put::Put),
    Delete(delete::Delete),
    List(list::List),
    Watch(watch::Watch),
    Compact(compact::Compact),
}

impl Kv {
    pub(crate) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        match &self.verb {
            Verb::Get(get) => get.execute(console, globals),
            Verb::Put(put) => put.execute(console, globals),
            Verb::Delete(delete) => delete.execute(console, globals),
            Verb::Watch(watch) => watch.execute(console, globals),
            Verb::List(list) => list.execute(console, globals),
            Verb::Compact(compact) => compact.execute(console, globals),
        }
    }
}
