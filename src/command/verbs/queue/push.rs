//! `margay queue push`: adds items to a queue.

use super::context::{Context, parse_queue_name};
use super::lines::Lines;
use crate::terminal::{ByteFormat, Outcome, argument_value, counted, refused};
use clap::Args;
use margay_engine::codes::{Exit, Failure, program};
use serde::Serialize;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// Add items to a queue, all or none
#[derive(Args, Debug)]
#[command(after_help = program::short_commands("\
Examples:
  margay queue push jobs one two three
  margay queue push jobs later --delay 10m
  date | margay queue push jobs --file -       an item from a pipe
  ls | margay queue push jobs --lines          an item for each line"))]
pub(super) struct Push {
    /// The queue; its first push creates it
    #[arg(value_parser = parse_queue_name)]
    queue: String,

    /// The items
    #[arg(value_name = "ITEM", allow_negative_numbers = true)]
    #[arg(required_unless_present_any = ["file", "lines"])]
    items: Vec<OsString>,

    /// Read one item from a file; `-` reads standard input
    #[arg(long, value_name = "FILE", conflicts_with = "items")]
    file: Option<PathBuf>,

    /// Each line of --file or standard input is an item; they go in batches
    #[arg(long, conflicts_with = "items")]
    lines: bool,

    /// No worker gets the items until this time has passed
    #[arg(long, value_name = "TIME", value_parser = argument_value::time_or_zero)]
    delay: Option<Duration>,

    #[command(flatten)]
    byte_format: ByteFormat,
}

/// The JSON output of `margay queue push`.
#[derive(Serialize)]
struct Report<'a> {
    keyspace: &'a str,
    queue: &'a str,
    ids: Vec<u64>,
}

impl Push {
    pub(super) fn execute(&self, context: Context<'_>) -> Outcome {
        if self.items.iter().any(|it| it == "-") && !context.globals.has_separator {
            let why =
                "the item `-` is ambiguous: `--file -` reads standard input, `-- -` pushes a dash";
            return Ok(context.console.usage_error(why));
        }
        let mut lines = self
            .lines
            .then(|| Lines::open(self.file.as_deref(), self.byte_format))
            .transpose()?;
        let mut batch = lines
            .as_mut()
            .map_or_else(|| self.items(), Lines::next_batch)?;
        let (connection, mut ids) = (context.connect()?, Vec::new());
        let queue = connection.queues.queue(&self.queue);
        while !batch.is_empty() {
            let first_id = queue.push_all(
                batch.iter().map(Vec::as_slice),
                self.delay.unwrap_or_default(),
            );
            let first_id = first_id.map_err(|error| {
                with_pushed_lines(ids.len(), batch.len(), connection.failure(error))
            })?;
            ids.extend((first_id..).take(batch.len()));
            batch = lines
                .as_mut()
                .map_or(Ok(Vec::new()), Lines::next_batch)
                .map_err(|it| with_pushed_lines(ids.len(), 0, it))?;
        }
        let report = Report {
            keyspace: context.keyspace,
            queue: &self.queue,
            ids,
        };
        let text = format!("pushed {}", counted(report.ids.len(), "item"));
        context.console.result(&report, |_| text);
        Ok(Exit::Done)
    }

    /// Returns the items when `--lines` is not given: the arguments, or the contents of `--file` as one item.
    fn items(&self) -> Result<Vec<Vec<u8>>, Failure> {
        let Some(file) = &self.file else {
            let items = self.items.iter();
            return items.map(|it| self.byte_format.read("item", it)).collect();
        };
        let item = self.byte_format.read_path(file)?.ok_or_else(|| {
            refused::because("the item is larger than any command")
                .remedy("store it elsewhere and push its address")
        })?;
        Ok(vec![item])
    }
}

/// Rewrites the fact `changed` of a failure, to say how many lines the earlier batches have `pushed`. The original
/// failure describes only the failed batch, and so may claim that nothing has changed. If the outcome of that batch is
/// unknown, the fact also names its `sent` lines, because a repetition could push them twice.
fn with_pushed_lines(pushed: usize, sent: usize, failure: Failure) -> Failure {
    if pushed == 0 {
        return failure;
    }
    let mut changed = format!("lines 1 to {pushed} were pushed: leave them out of a repetition");
    if failure.exit() == Exit::OutcomeUnknown {
        let (first, last) = (pushed + 1, pushed + sent);
        changed = format!("{changed}; lines {first} to {last} may have been pushed too");
    }
    let facts = failure.facts().filter(|(key, _)| *key != "changed");
    let amended = facts.fold(Failure::new(failure.code()), |all, (key, it)| {
        all.with(key, it)
    });
    let amended = amended.with("changed", changed);
    failure
        .remedies()
        .fold(amended, |all, it| all.with("do", it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use margay_engine::codes::Code;

    #[test]
    fn only_a_batch_with_an_unknown_outcome_may_have_been_pushed() {
        let names_the_batch = |code| {
            let failure = with_pushed_lines(1_024, 10, Failure::new(code));
            let mut facts = failure.facts();
            facts.any(|(_, it)| it.contains("lines 1025 to 1034 may have been pushed"))
        };
        assert!(names_the_batch(Code::OutcomeUnknown));
        assert!(!names_the_batch(Code::TimedOut));
    }
}
