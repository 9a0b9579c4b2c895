//! Writes the output of `inspect log`, either as a table or as a single JSON object.
//!
//! A log consists of *batches*, each of which is one durable write of several records. A log can be too large to format
//! in memory, so the output is written one batch at a time. The table therefore has fixed column widths, and the JSON
//! lists are opened and closed by hand.
//!
//! A caller of `LogPrinter` calls `begin` first and `end` last. In between, for each log, it calls either
//! `unreadable_log` or this sequence: `begin_log`, `batch` for each batch, `end_log`.
//!
//! Each row of the table is self-contained, so that `grep` can find a group, a batch or damaged records.

use super::data_directory::{DataDirectory, LogDirectory};
use super::manifest_view::{SegmentView, counted, or_dash, segment_name, segment_table};
use super::verdict::segments;
use crate::terminal::rough_size;
use crate::terminal::{Envelope, Output};
use margay_engine::admin::recovery::format_entries;
use margay_engine::storage::directory::RunClass;
use margay_engine::storage::log_manifest::LogManifest;
use margay_engine::storage::record::RecordKind;
use margay_engine::storage::recovery::inspecting::outline::{Outline, WitnessState};
use margay_engine::storage::recovery::reading::runs::{BadRecords, Content, FoundRecord};
use margay_types::{GroupId, Index};
use serde::Serialize;
use serde_json::to_string;
use std::io::{self, Write};

/// The fields of the top-level JSON object that precede its list of logs.
#[derive(Serialize)]
struct Head<'a> {
    directory: String,
    #[serde(flatten)]
    selection: &'a Selection,
}

/// The JSON object for a log that cannot be read.
#[derive(Serialize)]
struct UnreadableLog<'a> {
    log: u32,
    error: &'a str,
    /// Always empty. It gives this object a list of batches, like that of a readable log.
    batches: [u8; 0],
}

/// The filter from `--group`, `--from` and `--to` that selects the records to show.
#[derive(Serialize)]
pub(super) struct Selection {
    pub(super) group: Option<u32>,
    pub(super) from: Option<u64>,
    pub(super) to: Option<u64>,
}

impl Selection {
    /// Returns whether the records of all groups are shown.
    pub(super) fn includes_all(&self) -> bool {
        self.group.is_none()
    }

    /// Returns whether the record is shown.
    pub(super) fn includes(&self, record: &RecordRow) -> bool {
        let matches_group = self.group.is_none_or(|group| record.group == Some(group));
        let is_at_or_after_from = self.from.is_none_or(|from| record.last_index >= from);
        let is_at_or_before_to = self.to.is_none_or(|to| record.index <= to);
        matches_group && is_at_or_after_from && is_at_or_before_to
    }
}

/// The fields of a log's JSON object that precede its list of batches.
#[derive(Serialize)]
pub(super) struct LogHead {
    log: u32,
    directory: String,
    segment_bytes: u64,
    segments: Vec<SegmentView>,
}

impl LogHead {
    pub(super) fn new(log: &LogDirectory, manifest: &LogManifest, outline: &Outline) -> Self {
        Self {
            log: log.id,
            directory: log.path.display().to_string(),
            segment_bytes: manifest.segment_bytes,
            segments: segments(outline),
        }
    }
}

/// The fields of a batch, without its records.
#[derive(Serialize)]
pub(super) struct BatchRow {
    /// The sequence number of the batch. If the row stands for several lost batches, this is the number of the last.
    pub(super) batch: u64,
    /// The number of the segment (log file) that contains the batch.
    pub(super) segment: Option<u32>,
    pub(super) offset: Option<u32>,
    pub(super) bytes: Option<u32>,
    /// One of `whole` (intact), `damaged`, `lost`, or `cut` (never acknowledged, and discarded when the node starts).
    pub(super) state: &'static str,
    /// The recovery epoch, which identifies the process run that wrote the batch. It rises with each restart of the
    /// node.
    pub(super) epoch: Option<u64>,
    /// The highest sequence number up to which all batches were known to be durable when this batch was written.
    pub(super) durable: Option<u64>,
    /// The explanation for a batch that is cut or lost, or whose header or list of records is damaged. Null for any
    /// other batch, even if its `state` is `damaged`.
    pub(super) reason: Option<&'static str>,
    pub(super) witness: Option<WitnessView>,
}

/// The state of a batch's *witness*. A witness is a record that describes earlier durable batches, so that their
/// records can be identified even if those batches are damaged.
#[derive(Serialize)]
pub(super) struct WitnessView {
    /// The number of batches that the witness describes.
    of_batches: usize,
    is_damaged: bool,
}

impl From<WitnessState> for WitnessView {
    fn from(state: WitnessState) -> Self {
        let (of_batches, is_damaged) = match state {
            WitnessState::None => (0, false),
            WitnessState::Good(count) => (count, false),
            WitnessState::Damaged => (0, true),
        };
        Self {
            of_batches,
            is_damaged,
        }
    }
}

/// One intact record, or a run of adjacent damaged records.
#[derive(Serialize)]
pub(super) struct RecordRow {
    pub(super) offset: u32,
    /// The kind of the record. Null for damaged records, for which only `class` is known.
    kind: Option<&'static str>,
    /// A coarser category than `kind`. For example, one class covers plain commands, session changes and ticks.
    class: &'static str,
    /// The group of the record. Null for a record that belongs to the log itself rather than to a group.
    group: Option<u32>,
    term: u32,
    index: u64,
    last_index: u64,
    bytes: Option<u32>,
    log_time_ns: Option<u64>,
    /// `ok` or `damaged`.
    checksum: &'static str,
    detail: String,
    /// The indexes of the intact log entries in a *relocation record*, which holds entries copied from an older
    /// segment. Empty for other records.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    copies: Vec<Index>,
}

impl RecordRow {
    /// Creates the row for an intact record. `batch_offset` is the offset of the batch in its segment.
    pub(super) fn intact(batch_offset: u32, record: &FoundRecord) -> Self {
        let fields = &record.fields;
        let class = RunClass::of(fields.kind);
        let copies = copies(&record.content);
        Self {
            offset: batch_offset.saturating_add(record.offset),
            kind: Some(fields.kind.name()),
            class: class.name(),
            group: group(fields.group),
            term: fields.term.number(),
            index: copies.iter().min().unwrap_or(&fields.index).number(),
            last_index: copies.iter().max().unwrap_or(&fields.index).number(),
            bytes: Some(record.bytes),
            log_time_ns: matches!(fields.kind, RecordKind::Entry(_)).then_some(fields.time),
            checksum: "ok",
            detail: detail(&record.content),
            copies,
        }
    }

    /// Creates the row for a run of damaged records. `batch_offset` is the offset of the batch in its segment.
    pub(super) fn damaged(batch_offset: u32, bad: &BadRecords) -> Self {
        Self {
            offset: batch_offset.saturating_add(bad.offset),
            kind: None,
            class: bad.class.name(),
            group: group(bad.group),
            term: bad.term.number(),
            index: bad.first.number(),
            last_index: bad.last.number(),
            bytes: None,
            log_time_ns: None,
            checksum: "damaged",
            detail: format!("cannot be read; of class {}", bad.class.name()),
            copies: Vec::new(),
        }
    }

    /// Formats the index of the row, or its inclusive range of indexes.
    fn indexes(&self) -> String {
        if self.index == self.last_index {
            self.index.to_string()
        } else {
            format!("{}..{}", self.index, self.last_index)
        }
    }
}

/// Returns the number of a record's group, or `None` if the record belongs to the log itself.
fn group(id: GroupId) -> Option<u32> {
    (id != GroupId::LOG).then(|| id.number())
}

/// Returns the indexes of the intact entries in a relocation record. Returns an empty list for other records.
fn copies(content: &Content) -> Vec<Index> {
    let Content::Relocated(copies) = content else {
        return Vec::new();
    };
    copies.iter().map(|it| it.id.index).collect()
}

/// Returns the text of a record's `DETAIL` column. The text is empty for some kinds of record, such as log entries.
fn detail(content: &Content) -> String {
    match content {
        Content::Created(created) => format!(
            "replica {} of machine {}, incarnation {}",
            created.replica, created.machine, created.incarnation
        ),
        Content::HardState(hard_state) => {
            let vote = match hard_state.voted_for {
                Some(replica) => format!("voted for replica {replica}"),
                None => "no vote".to_owned(),
            };
            match hard_state.standing.is_intact() {
                true => vote,
                false => format!("{vote}, {}", hard_state.standing.name()),
            }
        }
        Content::Recollections(_) => "what the other members promised".to_owned(),
        Content::Accepted => "an operator has accepted the loss of data".to_owned(),
        Content::Recovered(number) => format!("recovery {number} of the group"),
        Content::Head(head) => format!(
            "replica {}, last entry of term {}, checkpoint {}",
            head.replica, head.last.term, head.checkpoint
        ),
        Content::Truncation => "entries from here on are gone".to_owned(),
        Content::Chunk(chunk) => format!("chunk {}", chunk.number),
        Content::Pointer(pointer) => format!(
            "{} of {}, entries freed up to {}",
            counted(pointer.chunk_count as usize, "chunk", "chunks"),
            rough_size(pointer.stream_bytes),
            pointer.floor.index
        ),
        Content::Relocated(found) if found.is_empty() => "no intact entry".to_owned(),
        Content::Relocated(_) => format!("kept {}", format_entries(&copies(content))),
        Content::Entry(_)
        | Content::Keeping(_)
        | Content::Configuration(_)
        | Content::Removed
        | Content::Other => String::new(),
    }
}

/// Writes the logs to `out`, as a table or as JSON.
pub(super) struct LogPrinter<W: Write> {
    out: W,
    output_format: Output,
    /// The number of logs written so far. Counted only for JSON.
    logs_written: usize,
    /// The number of batches of the current log written so far.
    batches: usize,
}

impl<W: Write> LogPrinter<W> {
    pub(super) fn new(out: W, output_format: Output) -> Self {
        Self {
            out,
            output_format,
            logs_written: 0,
            batches: 0,
        }
    }

    pub(super) fn begin(&mut self, found: &DataDirectory, selection: &Selection) -> io::Result<()> {
        match self.output_format {
            Output::Table => {
                writeln!(self.out, "{}", found.title())?;
                let mut notes = found.notes().into_iter();
                notes.try_for_each(|note| writeln!(self.out, "{note}"))
            }
            Output::Json => {
                let head = Head {
                    directory: found.path.display().to_string(),
                    selection,
                };
                self.open_object(&to_string(&Envelope::new(head))?)?;
                write!(self.out, "\"logs\":[")
            }
        }
    }

    pub(super) fn begin_log(&mut self, head: &LogHead) -> io::Result<()> {
        self.batches = 0;
        match self.output_format {
            Output::Table => {
                let count = counted(head.segments.len(), "segment", "segments");
                let size = rough_size(head.segment_bytes);
                let LogHead { log, directory, .. } = head;
                writeln!(self.out, "\nlog {log}   {directory}   {count} of {size}")?;
                writeln!(self.out, "{}\n", segment_table(&head.segments))?;
                self.write_row([
                    "SEGMENT", "OFFSET", "BATCH", "RECORD", "GROUP", "TERM", "INDEX", "BYTES",
                    "STATE", "DETAIL",
                ])
            }
            Output::Json => {
                self.write_log_separator()?;
                self.open_object(&to_string(head)?)?;
                write!(self.out, "\"batches\":[")
            }
        }
    }

    pub(super) fn batch(&mut self, batch: &BatchRow, records: &[RecordRow]) -> io::Result<()> {
        let comma = if self.batches == 0 { "" } else { "," };
        self.batches += 1;
        match self.output_format {
            Output::Table => self.write_batch_rows(batch, records),
            Output::Json => {
                writeln!(self.out, "{comma}")?;
                self.open_object(&to_string(batch)?)?;
                write!(self.out, "\"records\":{}}}", to_string(records)?)
            }
        }
    }

    /// Ends the output of a log. `next_batch` is the sequence number that the log's next batch would get.
    pub(super) fn end_log(&mut self, next_batch: u64) -> io::Result<()> {
        match self.output_format {
            Output::Table => {
                if self.batches == 0 {
                    writeln!(self.out, "no batch to show")?;
                }
                writeln!(self.out, "the next batch is {next_batch}")
            }
            Output::Json => write!(self.out, "],\"next_batch\":{next_batch}}}"),
        }
    }

    pub(super) fn unreadable_log(&mut self, log: u32, error: &str) -> io::Result<()> {
        match self.output_format {
            Output::Table => writeln!(self.out, "\nlog {log}   {error}"),
            Output::Json => {
                self.write_log_separator()?;
                let batches = [0_u8; 0];
                let log = UnreadableLog {
                    log,
                    error,
                    batches,
                };
                write!(self.out, "{}", to_string(&log)?)
            }
        }
    }

    pub(super) fn end(&mut self) -> io::Result<()> {
        match self.output_format {
            Output::Table => {}
            Output::Json => writeln!(self.out, "]}}")?,
        }
        self.out.flush()
    }

    fn write_log_separator(&mut self) -> io::Result<()> {
        let comma = if self.logs_written == 0 { "" } else { "," };
        self.logs_written += 1;
        writeln!(self.out, "{comma}")
    }

    /// Writes an encoded JSON object without its closing brace, so that a list can be appended as a further field.
    fn open_object(&mut self, object: &str) -> io::Result<()> {
        let open = object.strip_suffix('}');
        let open = open.expect("an object with keys ends with a brace");
        write!(self.out, "{open},")
    }

    fn write_batch_rows(&mut self, batch: &BatchRow, records: &[RecordRow]) -> io::Result<()> {
        let segment = batch.segment.map(segment_name);
        let segment = or_dash(segment);
        let sequence = batch.batch.to_string();
        let (offset, bytes) = (or_dash(batch.offset), or_dash(batch.bytes));
        self.write_row([
            &segment,
            &offset,
            &sequence,
            "batch",
            "-",
            "-",
            "-",
            &bytes,
            batch.state,
            &batch.detail(records.len()),
        ])?;
        for record in records {
            self.write_row([
                &segment,
                &record.offset.to_string(),
                &sequence,
                record.kind.unwrap_or("?"),
                &or_dash(record.group),
                &record.term.to_string(),
                &record.indexes(),
                &or_dash(record.bytes),
                record.checksum,
                &record.detail,
            ])?;
        }
        Ok(())
    }

    fn write_row(&mut self, cells: [&str; 10]) -> io::Result<()> {
        let [
            segment,
            offset,
            batch,
            record,
            group,
            term,
            index,
            bytes,
            state,
            detail,
        ] = cells;
        let row = format!(
            "{segment:<8}  {offset:>10}  {batch:>8}  {record:<18}  {group:>6}  {term:>6}  \
             {index:>10}  {bytes:>8}  {state:<8}  {detail}"
        );
        writeln!(self.out, "{}", row.trim_end())
    }
}

impl BatchRow {
    /// Returns the text of the batch's `DETAIL` column. `shown_records` is the number of its records that are printed.
    fn detail(&self, shown_records: usize) -> String {
        let mut detail: Vec<String> = self.reason.iter().map(ToString::to_string).collect();
        detail.extend(self.epoch.map(|epoch| format!("epoch {epoch}")));
        detail.extend(self.durable.map(|durable| format!("durable {durable}")));
        detail.push(counted(shown_records, "record", "records"));
        match &self.witness {
            Some(witness) if witness.is_damaged => detail.push("its witness is damaged".to_owned()),
            Some(witness) if witness.of_batches > 0 => {
                let batches = counted(witness.of_batches, "batch", "batches");
                detail.push(format!("tells of {batches}"));
            }
            Some(_) | None => {}
        }
        detail.join(", ")
    }
}
