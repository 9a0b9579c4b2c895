//! `margay queue take`: takes items from a queue, and prints them. It then acknowledges the printed items, which
//! removes them from the queue.

use super::context::{Context, parse_queue_name};
use crate::terminal::{ByteFormat, Envelope, Outcome, Output, argument_value};
use clap::{Args, value_parser};
use margay_engine::codes::{Exit, Failure};
use margay_resources::queue::{Item, Receipt};
use serde::Serialize;
use std::io::{IsTerminal, stdout};
use std::time::Duration;

/// Print the next item, and acknowledge it
#[derive(Args, Debug)]
#[command(after_help = "\
One item is printed as it is. With --count, each is a line with escapes, which --escaped reads back.
An item is acknowledged once it is written, even if nobody reads it: use `work` if none may be lost.
Without any item, the exit code is 10.")]
pub(super) struct Take {
    /// The queue
    #[arg(value_parser = parse_queue_name)]
    queue: String,

    /// Take up to N items: those that are ready
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    count: Option<u32>,

    /// Wait this long for the first item [default: not at all]
    #[arg(long, value_name = "TIME", value_parser = argument_value::time_or_zero)]
    wait: Option<Duration>,

    /// Items return if they are not printed within this time
    #[arg(long, value_name = "TIME", value_parser = argument_value::time, default_value = "30s")]
    lease: Duration,

    /// Take dead items
    #[arg(long)]
    dead: bool,

    #[command(flatten)]
    byte_format: ByteFormat,
}

/// One line of the JSON output, which describes one item.
#[derive(Serialize)]
struct Report<'a> {
    keyspace: &'a str,
    queue: &'a str,
    id: u64,
    /// The fencing token of the lease under which the item was taken.
    fence: u64,
    /// The number of tries that the item has used, including this one.
    tries: u32,
    item: Option<String>,
    item_hex: Option<String>,
}

impl Take {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        let connection = context.connect()?;
        let to_failure = |error| connection.failure(error);
        let queue = connection.queues.queue(&self.queue);
        let mut taker = match self.dead {
            true => queue.taker_of_dead(),
            false => queue.taker(),
        };
        let (count, mut wait) = (self.count.unwrap_or(1), self.wait.unwrap_or_default());
        let mut left = count;
        while left > 0
            && let Some(taken) = taker.take(left, self.lease, wait).map_err(to_failure)?
        {
            let (mut printed, mut items) = (0, taken.items.iter());
            let print_result = items.try_for_each(|item| {
                self.print(context, taken.fence, item)?;
                (printed, left) = (printed + 1, left - 1);
                Ok(())
            });
            let receipts: Vec<Receipt> = taken.receipts().collect();
            let (printed_receipts, unprinted) = receipts.split_at(printed);
            let acknowledged = queue.acknowledge(printed_receipts.iter().copied());
            if !unprinted.is_empty() {
                // If this fails, the unprinted items return to the queue when the session ends.
                let _ = queue.put_back(unprinted.iter().copied());
            }
            print_result.and(acknowledged.map_err(to_failure))?;
            wait = Duration::ZERO;
        }
        if left == count {
            let text = format!("no item is ready in {}", self.queue);
            context.console.note(&text);
            return Ok(Exit::ConditionFalse);
        }
        Ok(Exit::Done)
    }

    fn print(&self, context: Context<'_>, fence: u64, item: &Item) -> Result<(), Failure> {
        let (mut bytes, is_line) = match (context.console.output(), self.count) {
            (Output::Json, _) => {
                let json = self.byte_format.json(&item.bytes);
                let report = Report {
                    keyspace: context.keyspace,
                    queue: &self.queue,
                    id: item.id,
                    fence,
                    tries: item.tries,
                    item: json.text,
                    item_hex: json.hex,
                };
                let object = serde_json::to_vec(&Envelope::new(report));
                (object.expect("reports have keys of text"), true)
            }
            (Output::Table, Some(_)) => (self.byte_format.line(&item.bytes).into_bytes(), true),
            (Output::Table, None) => (
                self.byte_format.output_bytes(&item.bytes),
                stdout().is_terminal(),
            ),
        };
        bytes.extend(is_line.then_some(b'\n'));
        context.console.try_print(&bytes)
    }
}
