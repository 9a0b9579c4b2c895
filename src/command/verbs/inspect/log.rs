//! `margay inspect log`: prints the batches and records of all logs of a node, in the order in which they were written.
//!
//! Each batch is read and printed before the next one, so even a large log needs little memory. Damaged batches, and
//! those that a start would cut, are marked in their place. `inspect verify` says whether they matter.

use super::data_directory::{DataDirectory, LogDirectory};
use super::log_page::{BatchRow, LogHead, Page, RecordRow, Selection};
use super::manifest_view::{neither, unusable};
use super::place::Place;
use super::read_only_disk::run;
use super::refusal::{demand_readable, unreadable};
use crate::terminal::{Console, Globals, Outcome};
use clap::Args;
use margay_engine::codes::{Exit, Failure};
use margay_engine::storage::log_manifest::LogManifest;
use margay_engine::storage::recovery::inspecting::outline::{
    BatchContents, BatchOutcome, BatchOutline, Outline,
};
use margay_engine::storage::recovery::reading::window::ReadWindow;
use std::io::{self, BufWriter, Write, stderr, stdout};

/// Show the log, batch by batch
#[derive(Args, Debug)]
pub(super) struct Log {
    #[command(flatten)]
    place: Place,

    /// Show only the records of this group
    #[arg(long, value_name = "ID")]
    group: Option<u32>,

    /// Begin with this index of the group
    #[arg(long, value_name = "INDEX", requires = "group")]
    from: Option<u64>,

    /// End with this index of the group
    #[arg(long, value_name = "INDEX", requires = "group")]
    to: Option<u64>,
}

/// Why the output ends early.
enum Broken {
    /// The log could not be read.
    Failure(Failure),
    /// The output could not be written.
    Output(io::Error),
}

impl From<Failure> for Broken {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl Log {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let (Some(from), Some(to)) = (self.from, self.to)
            && from > to
        {
            return Ok(console.misused(&format!("--from {from} is greater than --to {to}")));
        }
        let found = self.place.open(console, globals)?;
        match self.print(console, &found) {
            Ok(exit) => Ok(exit),
            Err(Broken::Failure(failure)) => Err(failure),
            // A reader that closed the pipe does not want more.
            Err(Broken::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                Ok(Exit::Done)
            }
            Err(Broken::Output(error)) => {
                // This is printed even with `--quiet`, because a partial output must not look complete.
                let _ = writeln!(stderr(), "margay: standard output: {error}");
                Ok(Exit::Configuration)
            }
        }
    }

    fn print(&self, console: &Console, found: &DataDirectory) -> Result<Exit, Broken> {
        let selection = Selection {
            group: self.group,
            from: self.from,
            to: self.to,
        };
        console.yield_output();
        let mut page = Page::new(BufWriter::new(stdout().lock()), console.output());
        page.begin(found, &selection)?;
        let mut exit = Exit::Done;
        for log in &found.logs {
            match &log.manifest.said {
                Ok(manifest) => print_log(found, log, manifest, &selection, &mut page)?,
                Err(error) => {
                    page.unreadable_log(log.id, &neither(*error))?;
                    console.fail(&unusable(&log.path, Some(log.id), *error));
                    exit = Exit::ConditionFalse;
                }
            }
        }
        page.end()?;
        found.demand_unused()?;
        Ok(exit)
    }
}

fn print_log<W: Write>(
    found: &DataDirectory,
    log: &LogDirectory,
    manifest: &LogManifest,
    selection: &Selection,
    page: &mut Page<W>,
) -> Result<(), Broken> {
    let outline = run(Outline::read(&found.disk, &log.path, manifest));
    demand_readable(&found.disk)?;
    let outline = outline.map_err(|error| unreadable(&log.path, &error))?;
    page.begin_log(&LogHead::new(log, manifest, &outline))?;
    let mut window = ReadWindow::new(&found.disk, &log.path, manifest);
    for place in &outline.batches {
        let read = run(place.read(&mut window));
        let records = read.as_ref().map(|read| rows(place, read));
        let mut records = records.unwrap_or_default();
        records.retain(|record| selection.takes(record));
        // An unreadable record may belong to any group.
        let may_hide = read.as_ref().is_none_or(|read| !read.directory_is_good);
        if selection.takes_all() || !records.is_empty() || may_hide {
            page.batch(&batch(place, read.as_ref()), &records)?;
        }
    }
    page.end_log(outline.next_sequence)?;
    Ok(())
}

fn batch(place: &BatchOutline, read: Option<&BatchContents>) -> BatchRow {
    let header = read.and_then(|read| read.header);
    BatchRow {
        batch: place.sequence,
        segment: place.extent.map(|extent| extent.segment.number),
        offset: place.extent.map(|extent| extent.offset),
        bytes: place.extent.map(|extent| extent.length),
        state: match (place.outcome, read) {
            (BatchOutcome::Kept, _) => "whole",
            (BatchOutcome::Damaged, _) | (BatchOutcome::Lost, Some(_)) => "damaged",
            (BatchOutcome::Lost, None) => "lost",
            (BatchOutcome::Cut, _) => "cut",
        },
        epoch: header.map(|header| header.recovery_epoch),
        durable: header.map(|header| header.durable_sequence),
        reason: reason(place, read),
        witness: read.map(|read| read.witness.into()),
    }
}

/// What is wrong with the batch itself. Damaged records have their own reasons.
fn reason(place: &BatchOutline, read: Option<&BatchContents>) -> Option<&'static str> {
    match (place.outcome, read) {
        (BatchOutcome::Cut, _) => Some("never acknowledged"),
        (_, None) => Some("gone, and its contents are unknown"),
        (_, Some(read)) if read.header.is_none() => {
            Some("its header is damaged, but a later batch lists its records")
        }
        (_, Some(read)) if !read.directory_is_good => Some("its directory is damaged"),
        (_, Some(_)) => None,
    }
}

/// The good and bad records, in the order of their positions.
fn rows(place: &BatchOutline, read: &BatchContents) -> Vec<RecordRow> {
    let base = place.extent.map_or(0, |extent| extent.offset);
    let good = read.records.good.iter();
    let bad = read.records.bad.iter();
    let mut rows: Vec<RecordRow> = good
        .map(|record| RecordRow::good(base, record))
        .chain(bad.map(|bad| RecordRow::bad(base, bad)))
        .collect();
    rows.sort_by_key(|row| row.offset);
    rows
}
