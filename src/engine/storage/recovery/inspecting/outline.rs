//! Lists the batches of a log and their locations, for tools that inspect one batch at a time.
//!
//! A *batch* is one write of the log, stored in a file called a *segment*. It consists of:
//!
//! * a header and records;
//! * a *directory*, which lists the records;
//! * optionally a *witness*, which describes earlier batches and contains copies of their directories.
//!
//! The records of a large log may not fit into memory. So an `Outline` holds only the location of each batch, and
//! `BatchOutline::read` reads the records on demand. This takes a few hundred bytes of memory per batch, plus one
//! segment.
//!
//! The outline is built from a `Chain`, the list of the batches that belong to the log. Recovery builds its `Chain`
//! with the same code, so `BatchOutcome` shows how a starting node would treat each batch.

use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::batch::BatchHeader;
use crate::storage::format::log_manifest::LogManifest;
use crate::storage::format::witness::WitnessItem;
use crate::storage::recovery::analysis::chain;
use crate::storage::recovery::analysis::chain::{Chain, Link, ScannedSegment};
use crate::storage::recovery::analysis::gather;
use crate::storage::recovery::analysis::gather::Detail;
use crate::storage::recovery::reading::runs::FoundRecords;
use crate::storage::recovery::reading::scan::{FoundBatch, batch_at, read_witnessed};
use crate::storage::recovery::reading::window::{Extent, ReadWindow};
use std::path::Path;

/// How recovery treats a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchOutcome {
    /// The batch is part of the log, and intact.
    Intact,
    /// The batch is part of the log, but some part of it is damaged. The first batch of a segment can also have this
    /// outcome if only the segment's header is damaged.
    Damaged,
    /// The batch is part of the log, but its header is unreadable. A later batch's witness may describe it. This
    /// outcome also applies if only the directory is damaged, and a witness has a copy.
    Lost,
    /// The batch lies after the end of the log. Nothing proves that it was durable, so recovery discards it as never
    /// acknowledged.
    CutOff,
}

/// The location of one batch (one write of the log), and how recovery treats it. A single value may also stand for
/// several consecutive lost batches whose locations are unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchOutline {
    /// The sequence number of the batch. For several lost batches, that of the last.
    pub sequence: u64,
    /// How recovery treats the batch.
    pub outcome: BatchOutcome,
    /// The location of the batch. `None` if the batch is lost and its location is unknown.
    pub extent: Option<Extent>,
    /// The witness's description of a lost batch, if there is one.
    pub(crate) witness_item: Option<WitnessItem>,
}

/// The batches and segments of a log, without its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// The segments that the log's manifest (its metadata file) lists, in the manifest's order.
    pub segments: Vec<ScannedSegment>,
    /// The batches in the order of the log, followed by those that are cut off.
    pub batches: Vec<BatchOutline>,
    /// The sequence number of the next batch that will be written.
    pub next_sequence: u64,
}

/// The content of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchContents {
    /// The header, if it is intact.
    pub header: Option<BatchHeader>,
    /// The records. They are located with the batch's own directory or, if that is damaged, with a later batch's copy
    /// of it.
    pub records: FoundRecords,
    /// Whether the batch's own directory is intact. If it is not, and there is no copy, `records` holds only the
    /// records before the first damaged record.
    pub directory_is_good: bool,
    /// The state of the batch's witness.
    pub witness: WitnessState,
}

/// The state of a batch's witness, which is the record that describes earlier durable batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WitnessState {
    /// The batch has no witness, or the batch's header is unreadable.
    None,
    /// The witness is intact, and describes this many batches.
    Good(usize),
    /// The witness is damaged.
    Damaged,
}

impl Outline {
    /// Reads the outline of the log that `manifest` describes.
    ///
    /// # Errors
    /// Fails if a segment has a newer format, or if this process cannot open it, for example for lack of permission.
    /// Unreadable data is not an error.
    pub async fn read<D: Disk>(
        disk: &D,
        log_dir: &Path,
        manifest: &LogManifest,
    ) -> Result<Self, StorageError> {
        let gathered = gather::scan_segments(disk, log_dir, manifest, Detail::Headers).await?;
        let chain = chain::build(gathered.batches, &gathered.segments, 1);
        Ok(Self::from_chain(&chain, gathered.segments))
    }

    /// Creates the outline from the batches in `chain` and the log's segments.
    pub fn from_chain(chain: &Chain, segments: Vec<ScannedSegment>) -> Self {
        let cut = chain.cut_off.iter().map(|(sequence, extent)| BatchOutline {
            sequence: *sequence,
            outcome: BatchOutcome::CutOff,
            extent: Some(*extent),
            witness_item: None,
        });
        Self {
            segments,
            batches: chain.links.iter().map(outline_of).chain(cut).collect(),
            next_sequence: chain.tail.sequence,
        }
    }

    /// Returns the batches that have the given outcome.
    pub fn with_outcome(&self, outcome: BatchOutcome) -> impl Iterator<Item = &BatchOutline> {
        self.batches
            .iter()
            .filter(move |batch| batch.outcome == outcome)
    }
}

fn outline_of(link: &Link) -> BatchOutline {
    match link {
        Link::Kept(batch) => BatchOutline {
            sequence: batch.header.sequence,
            outcome: if batch.is_intact {
                BatchOutcome::Intact
            } else {
                BatchOutcome::Damaged
            },
            extent: Some(batch.extent()),
            witness_item: None,
        },
        Link::Lost {
            sequence,
            item: witness_item,
            ..
        } => BatchOutline {
            sequence: *sequence,
            outcome: BatchOutcome::Lost,
            extent: witness_item.as_ref().map(|witness_item| Extent {
                segment: witness_item.segment,
                offset: witness_item.offset,
                length: witness_item.length,
            }),
            witness_item: witness_item.clone(),
        },
    }
}

impl BatchOutline {
    /// Reads the contents of the batch. Returns `None` if its location is unknown.
    pub async fn read<D: Disk>(&self, window: &mut ReadWindow<'_, D>) -> Option<BatchContents> {
        let extent = self.extent?;
        let log_id = window.log_id();
        let bytes = window.bytes(&extent).await;
        let offset = usize::try_from(extent.offset).ok()?;
        let found = batch_at(bytes, offset, log_id, extent.segment)
            .filter(|(found, _)| found.header.sequence == self.sequence);
        let by_witness = self
            .witness_item
            .as_ref()
            .and_then(|witness_item| read_witnessed(bytes, witness_item));
        Some(BatchContents::new(found, by_witness))
    }
}

impl BatchContents {
    fn new(found: Option<(FoundBatch, FoundRecords)>, by_witness: Option<FoundRecords>) -> Self {
        let Some((found, records)) = found else {
            return Self {
                header: None,
                records: by_witness.unwrap_or_default(),
                directory_is_good: false,
                witness: WitnessState::None,
            };
        };
        let witness = match (&found.witness, found.header.witness_length) {
            (Some(witness), _) => WitnessState::Good(witness.items.len()),
            (None, 0) => WitnessState::None,
            (None, _) => WitnessState::Damaged,
        };
        Self {
            header: Some(found.header),
            records: match found.has_directory {
                true => records,
                false => by_witness.unwrap_or(records),
            },
            directory_is_good: found.has_directory,
            witness,
        }
    }
}

#[cfg(test)]
#[path = "outline_tests.rs"]
mod tests;
