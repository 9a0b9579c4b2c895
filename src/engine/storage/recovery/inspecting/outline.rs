//! An outline lists the batches of a log and their places, for tools that look at one batch after the other.
//!
//! ```text
//!   headers of all batches ──chain──> Outline: one place per batch ──window──> one batch after the other, with records
//! ```
//!
//! To build the chain, the headers of all batches are needed at once, but no records. So a log of any size can be shown
//! with a few hundred bytes of memory per batch, plus one segment. Recovery uses the same chain. So a batch that is
//! called kept, damaged, lost or cut here is treated in the same way by a node that starts.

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
use crate::storage::recovery::reading::scan::Extent;
use crate::storage::recovery::reading::scan::{FoundBatch, batch_at, read_witnessed};
use crate::storage::recovery::reading::window::ReadWindow;
use std::path::Path;

/// How recovery treats a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchOutcome {
    /// Part of the log, and completely good.
    Kept,
    /// Part of the log, but something in it is damaged.
    Damaged,
    /// Part of the log, but its header or its directory is damaged. A witness may say where it was.
    Lost,
    /// After the end of the log. It was never acknowledged, so a start discards it.
    Cut,
}

/// A batch of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchOutline {
    /// Sequence of the batch.
    pub sequence: u64,
    /// How recovery treats the batch.
    pub outcome: BatchOutcome,
    /// Place of the batch. `None` if the batch is lost and its place is unknown.
    pub extent: Option<Extent>,
    /// The witness's description of a lost batch, if there is one.
    pub(crate) item: Option<WitnessItem>,
}

/// The batches and segments of a log, without its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// The segments that the manifest lists, in its order.
    pub live: Vec<ScannedSegment>,
    /// The batches in the order of the log, followed by those that are cut off.
    pub batches: Vec<BatchOutline>,
    /// Sequence of the next batch that will be written.
    pub next_sequence: u64,
}

/// The content of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchContents {
    /// The header, if it is good.
    pub header: Option<BatchHeader>,
    /// The records, found with the batch's own directory or with a witness's copy.
    pub records: FoundRecords,
    /// Is the batch's own directory good? If not, and if there is no copy, only the first good records are known.
    pub directory_is_good: bool,
    /// The state of the batch's witness.
    pub witness: WitnessState,
}

/// The state of a batch's witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WitnessState {
    /// The batch has no witness.
    None,
    /// The witness is good, and describes this many batches.
    Good(usize),
    /// The witness is damaged.
    Damaged,
}

impl Outline {
    /// Reads the outline of the log that `manifest` describes.
    ///
    /// # Errors
    /// If a segment has a newer format, or may not be opened. Unreadable data is not an error here.
    pub async fn read<D: Disk>(
        disk: &D,
        directory: &Path,
        manifest: &LogManifest,
    ) -> Result<Self, StorageError> {
        let gathered = gather::scan_segments(disk, directory, manifest, Detail::Headers).await?;
        let chain = chain::follow(gathered.batches, &gathered.live, 1);
        Ok(Self::of(&chain, gathered.live))
    }

    /// Creates the outline of a chain.
    pub fn of(chain: &Chain, live: Vec<ScannedSegment>) -> Self {
        let cut = chain.cut.iter().map(|(sequence, extent)| BatchOutline {
            sequence: *sequence,
            outcome: BatchOutcome::Cut,
            extent: Some(*extent),
            item: None,
        });
        Self {
            live,
            batches: chain.links.iter().map(outline_of).chain(cut).collect(),
            next_sequence: chain.tail.sequence,
        }
    }

    /// The batches that recovery treats in this way.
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
                BatchOutcome::Kept
            } else {
                BatchOutcome::Damaged
            },
            extent: Some(batch.extent()),
            item: None,
        },
        Link::Lost { sequence, item, .. } => BatchOutline {
            sequence: *sequence,
            outcome: BatchOutcome::Lost,
            extent: item.as_ref().map(|item| Extent {
                segment: item.segment,
                offset: item.offset,
                length: item.length,
            }),
            item: item.clone(),
        },
    }
}

impl BatchOutline {
    /// Reads the batch. `None` if its place is unknown.
    pub async fn read<D: Disk>(&self, window: &mut ReadWindow<'_, D>) -> Option<BatchContents> {
        let extent = self.extent?;
        let log_id = window.log_id();
        let bytes = window.bytes(&extent).await;
        let offset = usize::try_from(extent.offset).ok()?;
        let found = batch_at(bytes, offset, log_id, extent.segment)
            .filter(|(found, _)| found.header.sequence == self.sequence);
        let by_witness = self
            .item
            .as_ref()
            .and_then(|item| read_witnessed(bytes, item));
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
