//! `margay queue dead`: shows the dead items of a queue, without changing them. An item is *dead* when it has used up
//! all its delivery attempts (*tries*).

use super::context::{Context, parse_queue_name};
use crate::terminal::{ByteFormat, Outcome, table};
use clap::{Args, value_parser};
use margay_engine::codes::Exit;
use serde::Serialize;

/// Show the dead items of a queue, without taking them
#[derive(Args, Debug)]
#[command(
    after_help = "The longest dead come first. If the queue does not exist, the exit code is 10."
)]
pub(super) struct ShowDead {
    /// The queue
    #[arg(value_parser = parse_queue_name)]
    queue: String,

    /// Show up to N items
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    count: u32,

    #[command(flatten)]
    byte_format: ByteFormat,
}

/// The JSON output of `margay queue dead`.
#[derive(Serialize)]
struct Report<'a> {
    keyspace: &'a str,
    queue: &'a str,
    items: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    id: u64,
    tries: u32,
    item: Option<String>,
    item_hex: Option<String>,
}

impl ShowDead {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        let connection = context.connect()?;
        let dead = connection.queues.queue(&self.queue).dead(self.count);
        let Some(dead) = dead.map_err(|error| connection.failure(error))? else {
            context
                .console
                .note(&format!("there is no queue {}", self.queue));
            return Ok(Exit::ConditionFalse);
        };
        let items = dead.iter().map(|item| {
            let json = self.byte_format.json(&item.bytes);
            Row {
                id: item.id,
                tries: item.tries,
                item: json.text,
                item_hex: json.hex,
            }
        });
        let report = Report {
            keyspace: context.keyspace,
            queue: &self.queue,
            items: items.collect(),
        };
        let rows = || {
            dead.iter().map(|it| {
                vec![
                    it.id.to_string(),
                    it.tries.to_string(),
                    self.byte_format.cell(&it.bytes),
                ]
            })
        };
        context.console.result(&report, |_| match dead.is_empty() {
            true => "no item is dead".to_owned(),
            false => table(&["ID", "TRIES", "ITEM"], rows()),
        });
        Ok(Exit::Done)
    }
}
