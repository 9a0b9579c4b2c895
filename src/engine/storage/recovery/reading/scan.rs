//! Finds every batch with a good header in one segment, whether or not it is part of the log.
//!
//! A scan trusts only checksums. It looks for a batch at every write unit that is not inside a good batch. So it also
//! finds torn batches, batches after a damaged one, and remains of earlier lives and generations. `chain` later decides
//! which of them are the log, for all segments together. That is why the order of scanning does not matter.

use crate::limits;
use crate::storage::format::batch::{BATCH_HEADER_BYTES, BatchHeader, BatchView};
use crate::storage::format::directory::Directory;
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::witness::{Witness, WitnessItem};
use crate::storage::recovery::reading::runs::{FoundRecords, read_prefix, read_runs};
use crate::storage::recovery::reading::summary::BatchSummary;

/// The bytes of a batch in its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The segment that contains the batch.
    pub segment: SegmentName,
    /// Offset of the batch's header in the segment.
    pub offset: u32,
    /// Bytes of the batch, including padding.
    pub length: u32,
}

/// A batch with a good header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FoundBatch {
    /// The header of the batch.
    pub(crate) header: BatchHeader,
    /// Hash of the header, which the next batch must chain to.
    pub(crate) hash: HeaderHash,
    /// The witness. `None` if the batch has none, or a damaged one.
    pub(crate) witness: Option<Witness>,
    /// Is everything in the batch good?
    pub(crate) is_intact: bool,
    /// Is the directory good? If not, only the good records before the first bad one are known.
    pub(crate) has_directory: bool,
    /// The records of the batch, in compact form.
    pub(crate) summary: BatchSummary,
}

impl FoundBatch {
    /// Offset in the segment at which the next batch starts.
    pub(crate) fn end(&self) -> u32 {
        self.header.offset + self.header.length
    }

    /// Place of the batch.
    pub(crate) fn extent(&self) -> Extent {
        Extent {
            segment: self.header.segment,
            offset: self.header.offset,
            length: self.header.length,
        }
    }
}

/// Returns all batches with a good header at a write unit of `segment`, in order. `bytes` is the whole file, with zeros
/// for unreadable parts.
pub(crate) fn scan(
    bytes: &[u8],
    log_id: u32,
    segment: SegmentName,
) -> impl Iterator<Item = (FoundBatch, FoundRecords)> {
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

/// Reads the batch at the start of `bytes` with its records. `None` unless its header is good and names exactly this
/// place.
pub(crate) fn batch_at(
    bytes: &[u8],
    at: usize,
    log_id: u32,
    segment: SegmentName,
) -> Option<(FoundBatch, FoundRecords)> {
    let view = BatchView::parse(bytes).ok()?;
    let header = *view.header();
    let is_here = header.log_id == log_id
        && header.segment == segment
        && usize::try_from(header.offset).ok() == Some(at);
    if !is_here {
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

/// Reads the records of a covered, damaged batch with the help of the directory in a witness.
pub(crate) fn read_witnessed(batch: &[u8], item: &WitnessItem) -> Option<FoundRecords> {
    let directory = Directory::parse(&item.directory, item.sequence).ok()?;
    Some(read_runs(batch, &directory))
}
