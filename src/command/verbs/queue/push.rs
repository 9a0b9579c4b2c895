//! `margay queue push`: adds items to a queue.

use super::place::{Place, queue_name};
use crate::terminal::{Outcome, Writing, argument_value, counted, refused};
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
  date | margay queue push jobs --file -       an item from a pipe"))]
pub(super) struct Push {
    /// The queue; its first push creates it
    #[arg(value_parser = queue_name)]
    queue: String,

    /// The items
    #[arg(value_name = "ITEM", allow_negative_numbers = true)]
    #[arg(required_unless_present = "file")]
    items: Vec<OsString>,

    /// Read one item from a file; `-` reads standard input
    #[arg(long, value_name = "FILE", conflicts_with = "items")]
    file: Option<PathBuf>,

    /// No worker gets the items until this time has passed
    #[arg(long, value_name = "TIME", value_parser = argument_value::time_or_zero)]
    delay: Option<Duration>,

    #[command(flatten)]
    writing: Writing,
}

/// The result, for programs.
#[derive(Serialize)]
struct Report<'a> {
    keyspace: &'a str,
    queue: &'a str,
    ids: Vec<u64>,
}

impl Push {
    pub(super) fn execute(&self, place: Place<'_>) -> Outcome {
        if self.items.iter().any(|it| it == "-") && !place.globals.has_separator {
            let why =
                "the item `-` is ambiguous: `--file -` reads standard input, `-- -` pushes a dash";
            return Ok(place.console.misused(why));
        }
        let (items, connected) = (self.items()?, place.connect()?);
        let queue = connected.queues.queue(&self.queue);
        let first = queue.push_all(
            items.iter().map(Vec::as_slice),
            self.delay.unwrap_or_default(),
        );
        let first = first.map_err(|error| connected.failure(error))?;
        let report = Report {
            keyspace: place.keyspace,
            queue: &self.queue,
            ids: (first..).take(items.len()).collect(),
        };
        let text = format!("pushed {}", counted(items.len(), "item"));
        place.console.result(&report, |_| text);
        Ok(Exit::Done)
    }

    fn items(&self) -> Result<Vec<Vec<u8>>, Failure> {
        let Some(file) = &self.file else {
            let items = self.items.iter();
            return items.map(|it| self.writing.read("item", it)).collect();
        };
        let item = self.writing.read_path(file)?.ok_or_else(|| {
            refused::because("the item is larger than any command")
                .remedy("store it elsewhere and push its address")
        })?;
        Ok(vec![item])
    }
}
