//! Finds every batch with an intact header in one segment. A *batch* is one write of the log, and a *segment* is one of
//! the log's files.
//!
//! Damage can be anywhere, so the scan trusts only checksums. It looks for a batch at every multiple of
//! `WRITE_UNIT_BYTES` that is not inside an intact batch. The result can include torn batches, and leftovers of earlier
//! process runs. The module `chain` later decides which batches belong to the log.
//!
//! A batch has these parts after its header:
//!
//! * its records;
//! * a *directory*, which lists the records;
//! * optionally a *witness*, which describes earlier batches and contains copies of their directories.

use crate::limits;
use crate::storage::format::batch::{BATCH_HEADER_BYTES, BatchHeader, BatchView};
use crate::storage::format::directory::Directory;
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::witness::{Witness, WitnessItem};
use crate::storage::recovery::reading::runs::{FoundRecords, read_prefix, read_runs};
use crate::storage::recovery::reading::summary::BatchSummary;

/// A range of bytes in a segment (a file of the log), usually those of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The segment that contains the range.
    pub segment: SegmentName,
    /// The offset of the range in the segment.
    pub offset: u32,
    /// The length of the range in bytes. For a batch, this includes its padding.
    pub length: u32,
}

/// A batch with an intact header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FoundBatch {
    /// The header of the batch.
    pub(crate) header: BatchHeader,
    /// The hash of the header. The next batch's header must contain this hash.
    pub(crate) hash: HeaderHash,
    /// The witness. `None` if the batch has none, or a damaged one.
    pub(crate) witness: Option<Witness>,
    /// Whether the directory, all records and the witness (if any) are intact.
    pub(crate) is_intact: bool,
    /// Whether the directory is intact. If not, `batch_at` finds only the records before the first damaged record.
    pub(crate) has_directory: bool,
    /// The records of the batch, in compact form. `scan` and `batch_at` leave this field empty, for their caller to
    /// fill in.
    pub(crate) summary: BatchSummary,
}

impl FoundBatch {
    /// Returns the offset in the segment at which the next batch starts.
    pub(crate) fn end(&self) -> u32 {
        self.header.offset + self.header.length
    }

    /// Returns the location of the batch.
    pub(crate) fn extent(&self) -> Extent {
        Extent {
            segment: self.header.segment,
            offset: self.header.offset,
            length: self.header.length,
        }
    }
}

/// Returns all batches in `segment` that have an intact header, with their records, ordered by offset. `bytes` is the
/// whole file, with zeros for unreadable parts.
pub(crate) fn scan(
    bytes: &[u8],
    log_id: u32,
    segment: SegmentName,
) -> impl Iterator<Item = (FoundBatch, FoundRecords)> {
    // Skip the segment's own header.
    let mut at = limits::WRITE_UNIT_BYTES;
    let next = move || {
        let rest = bytes.get(at..);
        let rest = rest.filter(|rest| rest.len() >= BATCH_HEADER_BYTES)?;
        let batch = batch_at(rest, at, log_id, segment);
        at += match &batch {
            Some((batch, _)) if batch.is_intact => batch.header.length as usize,
            Some(_) | None => limits::WRITE_UNIT_BYTES,
        };
        Some(batch)
    };
    std::iter::from_fn(next).flatten()
}

/// Parses the batch at the start of `bytes`, with its records. Returns `None` unless its header is intact, and names
/// this log, this segment and the offset `at`.
pub(crate) fn batch_at(
    bytes: &[u8],
    at: usize,
    log_id: u32,
    segment: SegmentName,
) -> Option<(FoundBatch, FoundRecords)> {
    let view = BatchView::parse(bytes).ok()?;
    let header = *view.header();
    let matches_location = header.log_id == log_id
        && header.segment == segment
        && usize::try_from(header.offset).ok() == Some(at);
    if !matches_location {
        return None;
    }
    let (witness, witness_is_good) = match view.witness() {
        Ok(witness) => (witness, true),
        Err(_) => (None, false),
    };
    let directory = view.directory().ok();
    let records = match &directory {
        Some(directory) => read_runs(view.bytes(), directory),
        None => FoundRecords {
            good: read_prefix(
                view.bytes(),
                BATCH_HEADER_BYTES,
                header.directory_offset as usize,
            ),
            bad: Vec::new(),
        },
    };
    let has_directory = directory.is_some();
    let batch = FoundBatch {
        header,
        hash: view.hash(),
        witness,
        is_intact: witness_is_good && has_directory && records.bad.is_empty(),
        has_directory,
        summary: BatchSummary::default(),
    };
    Some((batch, records))
}

/// Reads the records of a damaged batch, using the copy of its directory in a later batch's witness. Returns `None` if
/// that copy cannot be parsed.
pub(crate) fn read_witnessed(batch: &[u8], item: &WitnessItem) -> Option<FoundRecords> {
    let directory = Directory::parse(&item.directory, item.sequence).ok()?;
    Some(read_runs(batch, &directory))
}
