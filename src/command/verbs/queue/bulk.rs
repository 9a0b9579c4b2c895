//! `margay queue retry`, `purge` and `delete`: the subcommands that act on many items of a queue at once. An item is
//! *dead* when it has used up all its delivery attempts (*tries*).

use super::context::{Connection, Context, parse_queue_name};
use crate::terminal::{Outcome, counted};
use clap::Args;
use margay_client::sync::Queue;
use margay_engine::codes::{Code, Exit, Failure};
use margay_resources::queue::Summary;
use serde::Serialize;

/// Return the dead items of a queue to it, with their tries reset
#[derive(Args, Debug)]
pub(super) struct Retry {
    /// The queue
    #[arg(value_parser = parse_queue_name)]
    queue: String,
}

/// Remove the waiting and delayed items of a queue, or its dead ones
#[derive(Args, Debug)]
pub(super) struct Purge {
    /// The queue
    #[arg(value_parser = parse_queue_name)]
    queue: String,

    /// Remove the dead items instead
    #[arg(long)]
    dead: bool,

    /// Do it; without this, only say what would be lost
    #[arg(short, long)]
    yes: bool,
}

/// Remove a queue with all its items, also the leased ones
#[derive(Args, Debug)]
pub(super) struct Delete {
    /// The queue
    #[arg(value_parser = parse_queue_name)]
    queue: String,

    /// Do it; without this, only say what would be lost
    #[arg(short, long)]
    yes: bool,
}

/// The JSON output of `queue retry`, `purge` and `delete`.
#[derive(Serialize)]
struct Report<'a> {
    keyspace: &'a str,
    queue: &'a str,
    /// Whether the queue existed before the command.
    existed: bool,
    /// The number of items that were removed or, for `retry`, returned to the queue.
    item_count: u64,
}

impl Retry {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        let connection = context.connect()?;
        let count = connection.queues.queue(&self.queue).retry();
        let count = count.map_err(|error| connection.failure(error))?;
        report(context, &self.queue, "returned", count);
        Ok(count.map_or(Exit::ConditionFalse, |_| Exit::Done))
    }
}

impl Purge {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        let connection = context.connect()?;
        let queue = connection.queues.queue(&self.queue);
        let count = match (self.yes, self.dead) {
            (false, false) => {
                refuse_unconfirmed(&connection, &queue, |it| it.waiting + it.delayed)?
            }
            (false, true) => refuse_unconfirmed(&connection, &queue, |it| it.dead)?,
            (true, false) => queue.purge().map_err(|error| connection.failure(error))?,
            (true, true) => queue
                .purge_dead()
                .map_err(|error| connection.failure(error))?,
        };
        report(context, &self.queue, "removed", count);
        Ok(count.map_or(Exit::ConditionFalse, |_| Exit::Done))
    }
}

impl Delete {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        let connection = context.connect()?;
        let queue = connection.queues.queue(&self.queue);
        let count = match self.yes {
            false => refuse_unconfirmed(&connection, &queue, |it| {
                it.waiting + it.delayed + it.leased + it.dead
            })?,
            true => queue.delete().map_err(|error| connection.failure(error))?,
        };
        report(context, &self.queue, "deleted the queue with", count);
        Ok(Exit::Done)
    }
}

/// Refuses a removal that lacks `--yes`. The failure states how many items would be removed, as computed by
/// `count_affected`. Succeeds only if the queue does not exist, and then returns `None`.
fn refuse_unconfirmed(
    connection: &Connection<'_>,
    queue: &Queue,
    count_affected: fn(&Summary) -> u64,
) -> Result<Option<u64>, Failure> {
    let summary = queue.summary().map_err(|error| connection.failure(error))?;
    summary.map_or(Ok(None), |summary| {
        Err(Failure::new(Code::Unconfirmed)
            .with("queue", queue.name())
            .with("would remove", count_text(count_affected(&summary)))
            .remedy("repeat with --yes"))
    })
}

fn count_text(count: u64) -> String {
    counted(usize::try_from(count).unwrap_or(usize::MAX), "item")
}

/// Prints the result. `verb` is the verb of the message, such as "removed". `count` is `None` if the queue did not
/// exist.
fn report(context: Context<'_>, queue: &str, verb: &str, count: Option<u64>) {
    let report = Report {
        keyspace: context.keyspace,
        queue,
        existed: count.is_some(),
        item_count: count.unwrap_or(0),
    };
    context.console.result(&report, |_| match count {
        Some(count) => format!("{verb} {}", count_text(count)),
        None => format!("there is no queue {queue}: nothing was changed"),
    });
}
