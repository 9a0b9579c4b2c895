//! `margay inspect log`: prints the batches and records of each log of a node, in the order in which they were written.
//! A *batch* is one durable write to a log. Several Raft groups share a log, so a batch may contain records of any of
//! them.
//!
//! The headers of all batches are read first. The records are then read and printed one batch at a time, so that the
//! log need not fit in memory. The output marks damaged batches. It also marks the unacknowledged batches at the end of
//! a log as `cut`, because the node would discard them when it starts. To learn whether the damage affects any group,
//! use `inspect verify`.

use super::data_directory::{DataDirectory, LogDirectory};
use super::data_option::DataOption;
use super::log_printer::{BatchRow, LogHead, LogPrinter, RecordRow, Selection};
use super::manifest_view::{manifest_failure, no_usable_copy_text};
use super::read_only_disk::poll_once;
use super::refusal::{require_readable, storage_failure};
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
    data_option: DataOption,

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

/// The reason why the output ends early.
enum PrintError {
    /// The log could not be read.
    Failure(Failure),
    /// The output could not be written.
    Output(io::Error),
}

impl From<Failure> for PrintError {
    fn from(failure: Failure) -> Self {
        Self::Failure(failure)
    }
}

impl From<io::Error> for PrintError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

impl Log {
    pub(super) fn execute(&self, console: &Console, globals: &Globals) -> Outcome {
        if let (Some(from), Some(to)) = (self.from, self.to)
            && from > to
        {
            return Ok(console.usage_error(&format!("--from {from} is greater than --to {to}")));
        }
        let data_dir = self.data_option.open(console, globals)?;
        match self.print(console, &data_dir) {
            Ok(exit) => Ok(exit),
            Err(PrintError::Failure(failure)) => Err(failure),
            // A closed pipe is not an error: the reader, such as `head`, wants no more output.
            Err(PrintError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                Ok(Exit::Done)
            }
            Err(PrintError::Output(error)) => {
                // This is printed even with `--quiet`, because a partial output must not look complete.
                let _ = writeln!(stderr(), "margay: standard output: {error}");
                Ok(Exit::Configuration)
            }
        }
    }

    /// Prints all logs. A log whose manifest is unusable is reported and skipped, and makes the exit code nonzero.
    fn print(&self, console: &Console, data_dir: &DataDirectory) -> Result<Exit, PrintError> {
        let selection = Selection {
            group: self.group,
            from: self.from,
            to: self.to,
        };
        console.reserve_output();
        let mut printer = LogPrinter::new(BufWriter::new(stdout().lock()), console.output());
        printer.begin(data_dir, &selection)?;
        let mut exit = Exit::Done;
        for log in &data_dir.logs {
            match &log.manifest.content {
                Ok(manifest) => print_log(data_dir, log, manifest, &selection, &mut printer)?,
                Err(error) => {
                    printer.unreadable_log(log.id, &no_usable_copy_text(*error))?;
                    console.print_failure(&manifest_failure(&log.path, Some(log.id), *error));
                    exit = Exit::ConditionFalse;
                }
            }
        }
        printer.end()?;
        data_dir.require_unused()?;
        Ok(exit)
    }
}

/// Prints the batches of one log that match `selection`.
fn print_log<W: Write>(
    data_dir: &DataDirectory,
    log: &LogDirectory,
    manifest: &LogManifest,
    selection: &Selection,
    printer: &mut LogPrinter<W>,
) -> Result<(), PrintError> {
    let outline = poll_once(Outline::read(&data_dir.disk, &log.path, manifest));
    require_readable(&data_dir.disk)?;
    let outline = outline.map_err(|error| storage_failure(&log.path, &error))?;
    printer.begin_log(&LogHead::new(log, manifest, &outline))?;
    let mut window = ReadWindow::new(&data_dir.disk, &log.path, manifest);
    for batch in &outline.batches {
        let contents = poll_once(batch.read(&mut window));
        let records = contents
            .as_ref()
            .map(|contents| record_rows(batch, contents));
        let mut records = records.unwrap_or_default();
        records.retain(|record| selection.includes(record));
        // If the batch's list of records (its *directory*) is unreadable, the batch may contain records of any group.
        // Show such a batch regardless of the selection.
        let may_hide_records = contents
            .as_ref()
            .is_none_or(|contents| !contents.directory_is_good);
        if selection.includes_all() || !records.is_empty() || may_hide_records {
            printer.batch(&batch_row(batch, contents.as_ref()), &records)?;
        }
    }
    printer.end_log(outline.next_sequence)?;
    Ok(())
}

/// Returns the row for a batch. `contents` is `None` if the batch is lost and its contents are unknown.
fn batch_row(batch: &BatchOutline, contents: Option<&BatchContents>) -> BatchRow {
    let header = contents.and_then(|contents| contents.header);
    BatchRow {
        batch: batch.sequence,
        segment: batch.extent.map(|extent| extent.segment.number),
        offset: batch.extent.map(|extent| extent.offset),
        bytes: batch.extent.map(|extent| extent.length),
        state: match (batch.outcome, contents) {
            (BatchOutcome::Intact, _) => "whole",
            (BatchOutcome::Damaged, _) | (BatchOutcome::Lost, Some(_)) => "damaged",
            (BatchOutcome::Lost, None) => "lost",
            (BatchOutcome::CutOff, _) => "cut",
        },
        epoch: header.map(|header| header.recovery_epoch),
        durable: header.map(|header| header.durable_sequence),
        reason: reason(batch, contents),
        witness: contents.map(|contents| contents.witness.into()),
    }
}

/// Returns the explanation for a batch that is cut or lost, or whose header or directory (its list of records) is
/// damaged. Damaged records and a damaged witness are reported separately.
fn reason(batch: &BatchOutline, contents: Option<&BatchContents>) -> Option<&'static str> {
    match (batch.outcome, contents) {
        (BatchOutcome::CutOff, _) => Some("never acknowledged"),
        (_, None) => Some("gone, and its contents are unknown"),
        (_, Some(contents)) if contents.header.is_none() => {
            Some("its header is damaged, but a later batch lists its records")
        }
        (_, Some(contents)) if !contents.directory_is_good => Some("its directory is damaged"),
        (_, Some(_)) => None,
    }
}

/// Returns the rows for the intact and the damaged records of a batch, ordered by offset.
fn record_rows(batch: &BatchOutline, contents: &BatchContents) -> Vec<RecordRow> {
    let batch_offset = batch.extent.map_or(0, |extent| extent.offset);
    let good = contents.records.good.iter();
    let bad = contents.records.bad.iter();
    let mut rows: Vec<RecordRow> = good
        .map(|record| RecordRow::intact(batch_offset, record))
        .chain(bad.map(|bad| RecordRow::damaged(batch_offset, bad)))
        .collect();
    rows.sort_by_key(|row| row.offset);
    rows
}
