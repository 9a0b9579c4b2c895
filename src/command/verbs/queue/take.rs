//! `margay queue take`: takes items from a queue, and prints them. It then acknowledges the printed items, which
//! removes them from the queue.
//!
//! On a pipe, an item counts as printed only once the reader has read it, and the next item is not written before
//! that. Otherwise a reader that fails, or that wants only one line as `head -1` does, would lose all buffered items.

use super::context::{Context, parse_queue_name};
use super::lease::Lease;
use crate::terminal::{
    ByteFormat, Delivery, Envelope, Outcome, Output, argument_value, json_line, refused, wait_notes,
};
use clap::{Args, value_parser};
use margay_client::operator::Deadline;
use margay_engine::codes::{Code, Exit, Failure};
use margay_resources::queue::{Item, Receipt};
use serde::Serialize;
use std::io::{IsTerminal, stdout};
use std::time::Duration;

/// The first pause between two checks of whether the reader of a pipe has read an item. Each further pause is twice as
/// long, up to `READ_PAUSE_MAX`.
const READ_PAUSE_MIN: Duration = Duration::from_micros(10);
const READ_PAUSE_MAX: Duration = Duration::from_millis(10);

/// After this time, the items that a slow reader has read are acknowledged before the next one is printed. If the
/// process is killed, few of them then return to the queue.
const ACKNOWLEDGE_INTERVAL: Duration = Duration::from_secs(1);

/// Print the next item, and acknowledge it
#[derive(Args, Debug)]
#[command(after_help = "\
Items go to a pipe or a file as they are, and with --count each is followed by a newline. On a
terminal or with --escaped, each item is a line with escapes, which `push --escaped` reads back.
An item is acknowledged once it is written to a file or a terminal, or read from a pipe or a socket.
If the reader closes that first, the item returns. Use `work` to acknowledge an item only after it
is processed. Without any item, the exit code is 10.")]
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

    /// Items return if the reader needs longer for one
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
        let _waits_for_items = wait_notes::only_in_outages(&connection.client);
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
            let mut lease = Lease::new(queue.clone(), &taker, taken.fence, self.lease);
            let receipts: Vec<Receipt> = taken.receipts().collect();
            let (mut done, _waits_for_reader) = (0, wait_notes::suspend());
            while done < receipts.len() {
                let (count, delivered) =
                    self.deliver_some(context, &mut lease, taken.fence, &taken.items[done..]);
                let (read, unread) = receipts[done..].split_at(count);
                let acknowledged = queue.acknowledge(read.iter().copied()).map_err(to_failure);
                let result = delivered.and(acknowledged);
                if result.is_err() {
                    // If this fails, the unread items return to the queue when the session ends.
                    let _ = queue.put_back(unread.iter().copied());
                }
                result?;
                done += count;
            }
            left -= u32::try_from(done).unwrap_or(left);
            wait = Duration::ZERO;
        }
        if left == count {
            let text = format!("no item is ready in {}", self.queue);
            context.console.note(&text);
            return Ok(Exit::ConditionFalse);
        }
        Ok(Exit::Done)
    }

    /// Prints items and waits for their reader, until `items` or `ACKNOWLEDGE_INTERVAL` ends. Returns how many items
    /// were delivered, and the failure of the next one, if any.
    fn deliver_some(
        &self,
        context: Context<'_>,
        lease: &mut Lease<'_>,
        fence: u64,
        items: &[Item],
    ) -> (usize, Result<(), Failure>) {
        let deadline = Deadline::after(ACKNOWLEDGE_INTERVAL);
        let mut count = 0;
        for item in items {
            let printed = self.print(context, fence, item);
            if let Err(failure) = printed.and_then(|()| self.await_reader(lease)) {
                return (count, Err(failure));
            }
            count += 1;
            if deadline.left().is_none() {
                break;
            }
        }
        (count, Ok(()))
    }

    /// Waits for at most `--lease` until the reader has read what was printed, and keeps the lease meanwhile.
    fn await_reader(&self, lease: &mut Lease<'_>) -> Result<(), Failure> {
        let (deadline, mut pause) = (Deadline::after(self.lease), READ_PAUSE_MIN);
        loop {
            let is_held = lease.extend_if_due();
            match Delivery::of_output() {
                Delivery::Done => return Ok(()),
                Delivery::Unread if is_held && deadline.pause(pause) => {
                    pause = READ_PAUSE_MAX.min(pause * 2)
                }
                Delivery::Unread => {
                    return Err(Failure::new(Code::OutcomeUnknown)
                        .with(
                            "reason",
                            "an item is in the pipe, but was not read before its lease ended",
                        )
                        .remedy("it may be taken again; give a slow reader a longer --lease"));
                }
                Delivery::Abandoned => {
                    return Err(Failure::new(Code::ResultLost)
                        .with("reason", "the reader has closed the pipe")
                        .remedy("take the unread items again: they return to the queue"));
                }
            }
        }
    }

    fn print(&self, context: Context<'_>, fence: u64, item: &Item) -> Result<(), Failure> {
        let bytes = match (context.console.output(), self.count) {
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
                (json_line(&Envelope::new(report)) + "\n").into_bytes()
            }
            (Output::Table, Some(_)) if !stdout().is_terminal() => {
                let mut line = self.byte_format.output_bytes(&item.bytes, false);
                if line.contains(&b'\n') {
                    return Err(refused::because(format!("item {} has several lines", item.id))
                        .remedy("it stays in the queue: take it with --escaped or -o json, or without --count"));
                }
                line.push(b'\n');
                line
            }
            (Output::Table, _) => self
                .byte_format
                .output_bytes(&item.bytes, stdout().is_terminal()),
        };
        context.console.try_print(&bytes)
    }
}
