//! Reads the files of a log, and extracts *facts* from them. A fact is one statement about a Raft group, for example
//! that some entries exist.
//!
//! A *batch* is one write of the log, and is numbered by its *sequence*. Batches are stored in files called *segments*,
//! which the log's *manifest* lists. Recovery takes these steps:
//!
//! 1. `scan_segments` finds all batches on disk.
//! 2. The module `chain` decides which of them belong to the log.
//! 3. `collect_facts` passes the facts from those batches to the module `merge`.
//!
//! Each batch has a *directory* that lists its records. A later batch may hold a copy of that directory in its
//! *witness* record. If both the directory and the copy are unreadable, it is unknown which records were lost. Such a
//! loss is *unidentified*.

use crate::limits::SEGMENT_HEADER_BYTES;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::{LogManifest, SegmentEntry};
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::segment::{SegmentError, SegmentHeader};
use crate::storage::format::witness::WitnessItem;
use crate::storage::recovery::analysis::chain::{Chain, Link, ScannedSegment, SegmentCondition};
use crate::storage::recovery::analysis::merge::FactMerger;
use crate::storage::recovery::reading::fact::FoundAddress;
use crate::storage::recovery::reading::runs::FoundRecords;
use crate::storage::recovery::reading::scan::{FoundBatch, read_witnessed, scan};
use crate::storage::recovery::reading::summary::BatchSummary;
use crate::storage::recovery::reading::window::{Extent, ReadWindow};
use std::collections::BTreeSet;
use std::path::Path;

/// The result of scanning all segments that a log's manifest lists.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScannedLog {
    /// The batches that have an intact header and belong to the current use of their segment, in any order.
    pub(crate) batches: Vec<FoundBatch>,
    /// The segments, in the order of the manifest.
    pub(crate) segments: Vec<ScannedSegment>,
}

/// How much of each batch is kept in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// Keep a summary of the records, as well as the headers. The summary omits bulk data, such as the payloads of
    /// commands.
    Records,
    /// Keep only what is needed to decide whether the batch is part of the log.
    Headers,
}

/// Reads and scans every segment that the manifest lists.
///
/// A segment that begins like a *spare* (an unused segment) is scanned to its end too. The log switches to a spare
/// without writing the manifest, so nothing on disk proves that a spare is unused. If the first writes to it were lost,
/// a batch anywhere in the file may be the only evidence that acknowledged data is missing.
///
/// # Errors
/// Fails if a segment has a newer format, or if this process cannot open it, for example for lack of permission.
/// Unreadable data is not an error. Later steps decide what its loss means.
pub(crate) async fn scan_segments<D: Disk>(
    disk: &D,
    log_dir: &Path,
    manifest: &LogManifest,
    detail: Detail,
) -> Result<ScannedLog, StorageError> {
    let mut scanned = ScannedLog::default();
    let mut window = ReadWindow::new(disk, log_dir, manifest).with_read_ahead();
    for entry in &manifest.segments {
        window.open(entry.name.number).await;
        let has_full_size = window.check_full_size().await;
        let (header, looks_like_spare) = read_header(&mut window, entry.name).await?;
        let mut batches = Vec::new();
        let on_batch = |batch: FoundBatch, records| {
            if is_from_current_use(&batch, header.as_ref()) {
                let summary = match detail {
                    Detail::Records => BatchSummary::from_records(records),
                    Detail::Headers => BatchSummary::default(),
                };
                batches.push(FoundBatch { summary, ..batch });
            }
        };
        scan(&mut window, entry.name, on_batch).await;
        window.process_error().map_or(Ok(()), Err)?;
        drop_directory_copies(&mut batches);
        if let Some(first) = batches.first_mut() {
            mark_if_header_differs(first, entry, header.as_ref());
        }
        let is_written = !batches.is_empty() || header.is_some();
        let condition = match window.first_unreadable() {
            _ if !has_full_size => SegmentCondition::Missing,
            _ if is_written => SegmentCondition::Written,
            None if looks_like_spare => SegmentCondition::Spare,
            None => SegmentCondition::Torn,
            // If any data had been written, a new header would have been written with it. But the header must be
            // readable to show that, because an unreadable header reads as zeros, and so looks blank too.
            Some(offset) if looks_like_spare && offset >= SEGMENT_HEADER_BYTES => {
                SegmentCondition::UnreadableSpare
            }
            Some(_) => SegmentCondition::Unreadable,
        };
        scanned.batches.append(&mut batches);
        scanned.segments.push(ScannedSegment {
            entry: *entry,
            header,
            condition,
        });
    }
    Ok(scanned)
}

/// Reads the header of a segment, and returns two values:
///
/// * The header, if it is intact and has the expected log id, number and *generation* (count of the file's reuses).
/// * Whether the segment looks like a spare: its header is blank, or is an intact header of an earlier generation.
///
/// # Errors
/// Fails if a newer version of Margay wrote the header.
async fn read_header<D: Disk>(
    window: &mut ReadWindow<'_, D>,
    name: SegmentName,
) -> Result<(Option<SegmentHeader>, bool), StorageError> {
    let extent = Extent {
        segment: name,
        offset: 0,
        length: u32::try_from(SEGMENT_HEADER_BYTES).expect("one write unit"),
    };
    match SegmentHeader::parse(window.bytes(&extent).await) {
        Ok(header) => {
            let is_expected = header.log_id == window.log_id() && header.name == name;
            let is_earlier = header.name.generation < name.generation;
            Ok((is_expected.then_some(header), is_earlier))
        }
        Err(cause @ SegmentError::Newer { .. }) => Err(StorageError::Segment {
            segment: name.number,
            cause,
        }),
        Err(cause) => Ok((None, matches!(cause, SegmentError::Blank))),
    }
}

/// Returns whether the batch belongs to the current use of its segment. Segment files are reused without being erased,
/// so a file may also contain older batches.
///
/// `scan` has already compared the file's reuse count, but an old batch can carry the current count. So this function
/// checks the batch's sequence and *recovery epoch* (a number that rises with each restart). Neither may be lower than
/// in the segment's header. Without a header, every batch passes.
fn is_from_current_use(batch: &FoundBatch, header: Option<&SegmentHeader>) -> bool {
    header.is_none_or(|header| {
        batch.header.sequence >= header.first_sequence
            && batch.header.recovery_epoch >= header.recovery_epoch
    })
}

/// Marks the first batch of a segment as damaged if the segment's header is missing or does not match the batch. Does
/// nothing if the manifest lists the segment as full.
///
/// The header is written together with the first batch. So a mismatch means either that this write was torn, or that
/// the header was damaged later. The module `chain` decides which, by checking whether the batch is known to have been
/// durable.
fn mark_if_header_differs(
    first: &mut FoundBatch,
    entry: &SegmentEntry,
    header: Option<&SegmentHeader>,
) {
    let is_at_start = usize::try_from(first.header.offset) == Ok(SEGMENT_HEADER_BYTES);
    let header_matches = header.is_some_and(|header| {
        header.first_sequence == first.header.sequence
            && header.recovery_epoch == first.header.recovery_epoch
            && header.previous_hash == first.header.previous_hash
    });
    if is_at_start && !header_matches && entry.full.is_none() {
        first.is_intact = false;
    }
}

/// Saves memory by dropping each witness's copy of a directory if the original batch is among `batches`, and is intact.
fn drop_directory_copies(batches: &mut [FoundBatch]) {
    let intact = batches.iter().filter(|batch| batch.is_intact);
    let intact: BTreeSet<HeaderHash> = intact.map(|batch| batch.hash).collect();
    let witnesses = batches.iter_mut().filter_map(|it| it.witness.as_mut());
    for item in witnesses.flat_map(|witness| &mut witness.items) {
        if intact.contains(&item.hash) {
            item.directory = Vec::new();
        }
    }
}

/// The facts from all batches of the log, and a summary of the damage.
#[derive(Clone, Debug, Default)]
pub(crate) struct CollectedFacts {
    /// The facts about all groups.
    pub(crate) facts: FactMerger,
    /// The sequences of the batches with unidentified losses.
    pub(crate) unidentified: Vec<u64>,
    /// The number of batches that are lost, or have a damaged directory or damaged records. A damaged witness does not
    /// count. A range of consecutive lost batches may count as one.
    pub(crate) damaged_count: usize,
    /// The numbers of the segments that contain *cancellations*: records that invalidate older records, such as
    /// truncations. Damaged records that a directory describes count too, because they might have been cancellations.
    pub(crate) segments_with_cancellations: BTreeSet<u32>,
}

/// Collects the facts from all batches of the log. This takes the `summary` out of each batch in `chain`. A lost batch
/// that a witness describes is read again, using the witness's copy of its directory.
///
/// # Errors
/// Fails if this process cannot open a segment, for example for lack of permission.
pub(crate) async fn collect_facts<D: Disk>(
    window: &mut ReadWindow<'_, D>,
    chain: &mut Chain,
) -> Result<CollectedFacts, StorageError> {
    let mut collected = CollectedFacts::default();
    for link in &mut chain.links {
        match link {
            Link::Kept(batch) => {
                let is_damaged = !batch.has_directory || !batch.summary.bad.is_empty();
                collected.damaged_count += usize::from(is_damaged);
                if !batch.has_directory {
                    collected.unidentified.push(batch.header.sequence);
                }
                let address = FoundAddress::of_batch(&batch.extent(), batch.header.sequence);
                collected.add_batch(std::mem::take(&mut batch.summary), address);
            }
            Link::Lost { sequence, item, .. } => {
                collected.damaged_count += 1;
                let read = match item {
                    Some(item) => reread_with_witness(window, item).await,
                    None => None,
                };
                match read {
                    Some((address, records)) => {
                        collected.add_batch(BatchSummary::from_records(records), address)
                    }
                    None => collected.unidentified.push(*sequence),
                }
            }
        }
    }
    window.process_error().map_or(Ok(collected), Err)
}

async fn reread_with_witness<D: Disk>(
    window: &mut ReadWindow<'_, D>,
    item: &WitnessItem,
) -> Option<(FoundAddress, FoundRecords)> {
    let extent = Extent {
        segment: item.segment,
        offset: item.offset,
        length: item.length,
    };
    let records = read_witnessed(window.bytes(&extent).await, item)?;
    Some((FoundAddress::of_batch(&extent, item.sequence), records))
}

impl CollectedFacts {
    fn add_batch(&mut self, summary: BatchSummary, batch: FoundAddress) {
        if summary.has_cancellations() {
            self.segments_with_cancellations
                .insert(batch.segment.number);
        }
        for (group, origin, fact) in summary.into_facts(batch) {
            self.facts.add(group, origin, fact);
        }
        self.facts.merge_pending();
    }
}

impl FoundAddress {
    /// Returns the address of the start of a batch.
    fn of_batch(extent: &Extent, sequence: u64) -> Self {
        Self {
            segment: extent.segment,
            offset: extent.offset,
            bytes: 0,
            sequence,
        }
    }
}
