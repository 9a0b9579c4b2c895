//! `margay queue`: pushes and processes the items of work queues from a shell. The queues live in a keyspace that runs
//! the built-in state machine `queue`.

mod bulk;
mod context;
mod dead;
mod isolation_lock;
mod job_outcome;
mod lease;
mod lines;
mod list;
mod push;
mod take;
mod work;
mod workers;

use crate::terminal::{Console, Globals, Outcome};
use clap::{Args, Subcommand};

/// Push items to queues, and process them
#[derive(Args, Debug)]
#[command(after_help = "\
An item is taken under a lease, and is gone when it is acknowledged. If the lease ends before,
the item returns. After five tries it is dead, unless the options of its keyspace say otherwise.")]
pub(crate) struct Queue {
    #[command(subcommand)]
    verb: Verb,

    /// A keyspace with the machine `queue`
    #[arg(long, global = true, default_value = "queues")]
    keyspace: String,
}

#[derive(Debug, Subcommand)]
enum Verb {
    Push(push::Push),
    Take(take::Take),
    List(list::List),
    Dead(dead::ShowDead),
    Work(work::Work),
    Retry(bulk::Retry),
    Purge(bulk::Purge),
    Delete(bulk::Delete),
}

impl Queue {
    pub(crate) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let context = context::Context {
            console,
            globals,
            keyspace: &self.keyspace,
        };
        match &self.verb {
            Verb::Push(push) => push.execute(context),
            Verb::Take(take) => take.execute(context),
            Verb::List(list) => list.execute(context),
            Verb::Dead(dead) => dead.execute(context),
            Verb::Work(work) => work.execute(context),
            Verb::Retry(retry) => retry.execute(context),
            Verb::Purge(purge) => purge.execute(context),
            Verb::Delete(delete) => delete.execute(context),
        }
    }
}
