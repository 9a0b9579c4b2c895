//! `margay queue list`: prints the number of items in each queue.

use super::context::{Context, parse_queue_name};
use crate::terminal::{ByteFormat, Outcome, rough_size, table};
use clap::Args;
use margay_engine::codes::Exit;
use margay_resources::queue::Summary;
use serde::Serialize;

/// Count the items of one queue, or of all
#[derive(Args, Debug)]
#[command(after_help = "\
WAITING items can be taken now. DELAYED ones were pushed or given back with a delay that is not
over. If the named queue does not exist, the exit code is 10.")]
pub(super) struct List {
    /// The queue [default: all]
    #[arg(value_parser = parse_queue_name)]
    queue: Option<String>,
}

/// The JSON output of `margay queue list`.
#[derive(Serialize)]
struct Report<'a> {
    keyspace: &'a str,
    queues: Vec<Summary>,
}

impl List {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        let connection = context.connect()?;
        let queues = match &self.queue {
            Some(name) => connection.queues.queue(name).summary().map(Vec::from_iter),
            None => connection.queues.list(),
        };
        let report = Report {
            keyspace: context.keyspace,
            queues: queues.map_err(|error| connection.failure(error))?,
        };
        context.console.result(&report, |it| text(&it.queues));
        Ok(match self.queue.is_some() && report.queues.is_empty() {
            true => Exit::ConditionFalse,
            false => Exit::Done,
        })
    }
}

fn text(queues: &[Summary]) -> String {
    if queues.is_empty() {
        return "no queue: the first push creates one".to_owned();
    }
    let rows = queues.iter().map(|queue| {
        vec![
            ByteFormat::default().cell(queue.name.as_bytes()),
            queue.waiting.to_string(),
            queue.delayed.to_string(),
            queue.leased.to_string(),
            queue.dead.to_string(),
            rough_size(queue.bytes),
        ]
    });
    table(
        &["QUEUE", "WAITING", "DELAYED", "LEASED", "DEAD", "SIZE"],
        rows,
    )
}
