//! `margay queue`: work queues from a shell, in keyspaces with the machine `queue`.

mod crew;
mod dead;
mod floor;
mod lease;
mod lines;
mod list;
mod place;
mod push;
mod take;
mod tend;
mod work;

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
    Dead(dead::Dead),
    Work(work::Work),
    Retry(tend::Retry),
    Purge(tend::Purge),
    Delete(tend::Delete),
}

impl Queue {
    pub(crate) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        let place = place::Place {
            console,
            globals,
            keyspace: &self.keyspace,
        };
        match &self.verb {
            Verb::Push(push) => push.execute(place),
            Verb::Take(take) => take.execute(place),
            Verb::List(list) => list.execute(place),
            Verb::Dead(dead) => dead.execute(place),
            Verb::Work(work) => work.execute(place),
            Verb::Retry(retry) => retry.execute(place),
            Verb::Purge(purge) => purge.execute(place),
            Verb::Delete(delete) => delete.execute(place),
        }
    }
}
