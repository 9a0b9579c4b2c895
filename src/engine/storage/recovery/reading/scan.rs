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
use crate::storage::device::disk::Disk;
use crate::storage::format::batch::{BATCH_HEADER_BYTES, BatchHeader, BatchView};
use crate::storage::format::directory::Directory;
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::witness::{Witness, WitnessItem};
use crate::storage::recovery::reading::runs::{FoundRecords, read_prefix, read_runs};
use crate::storage::recovery::reading::summary::BatchSummary;
use crate::storage::recovery::reading::window::{Extent, ReadWindow};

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

/// Passes each batch in `segment` that has an intact header to `on_batch`, with its records, in the order of their
/// offsets. Reads the segment to its end.
pub(crate) async fn scan<D: Disk>(
    window: &mut ReadWindow<'_, D>,
    segment: SegmentName,
    mut on_batch: impl FnMut(FoundBatch, FoundRecords),
) {
    let mut at = limits::SEGMENT_HEADER_BYTES;
    while at < window.segment_bytes() {
        let found = read_batch(window, segment, at).await;
        at += match &found {
            Some((batch, _)) if batch.is_intact => batch.header.length as usize,
            Some(_) | None => limits::WRITE_UNIT_BYTES,
        };
        if let Some((batch, records)) = found {
            on_batch(batch, records);
        }
    }
}

/// Reads the batch at offset `at` of `segment`, and parses it like `batch_at`.
pub(crate) async fn read_batch<D: Disk>(
    window: &mut ReadWindow<'_, D>,
    segment: SegmentName,
    at: usize,
) -> Option<(FoundBatch, FoundRecords)> {
    let log_id = window.log_id();
    let mut extent = Extent {
        segment,
        offset: u32::try_from(at).ok()?,
        length: u32::try_from(BATCH_HEADER_BYTES).ok()?,
    };
    let (header, _) = BatchHeader::parse(window.bytes(&extent).await).ok()?;
    // A reused file is full of batches of its earlier use. Do not fetch their bytes, which may mean copying them.
    if header.segment != segment {
        return None;
    }
    extent.length = header.length;
    batch_at(window.bytes(&extent).await, at, log_id, segment)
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
