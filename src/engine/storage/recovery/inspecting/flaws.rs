//! Lists every damaged place in a log, so that an operator can find it on the disk.
//!
//! Recovery determines what a *group* lost. This module determines where. A flaw need not harm any group: a damaged
//! witness describes batches that may be whole, and records below a checkpoint are not needed. Data that was never
//! acknowledged (a cut tail, or the torn first write of a segment) is not a flaw.

use crate::storage::device::disk::Disk;
use crate::storage::format::names::SegmentName;
use crate::storage::recovery::analysis::chain::{ScannedSegment, SegmentCondition};
use crate::storage::recovery::inspecting::outline::{
    BatchContents, BatchOutcome, BatchOutline, Outline, WitnessState,
};
use crate::storage::recovery::reading::runs::BadRecords;
use crate::storage::recovery::reading::window::ReadWindow;
use std::collections::BTreeSet;

/// What is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlawKind {
    /// A segment is missing or too short.
    SegmentMissing,
    /// A segment cannot be read completely.
    SegmentUnreadable,
    /// The header of a segment that holds batches.
    SegmentHeader,
    /// A whole batch. No witness describes what it held.
    BatchGone,
    /// The header of a batch. A witness describes its records.
    BatchHeader,
    /// The directory of a batch.
    Directory,
    /// Some records of a batch.
    Records(BadRecords),
    /// The witness of a batch. The batches that it describes are not affected.
    Witness,
}

/// A damaged place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flaw {
    /// What is damaged.
    pub kind: FlawKind,
    /// Sequence of the batch. `None` if a whole segment is damaged.
    pub sequence: Option<u64>,
    /// Segment and offset. `None` if the place of a lost batch is not known.
    pub at: Option<(SegmentName, u32)>,
}

/// All flaws of a log. Those of segments come first, then those of batches in the order of the log.
pub async fn flaws<D: Disk>(outline: &Outline, window: &mut ReadWindow<'_, D>) -> Vec<Flaw> {
    let holding: BTreeSet<SegmentName> = outline
        .batches
        .iter()
        .filter(|batch| batch.outcome != BatchOutcome::Cut)
        .filter_map(|batch| Some(batch.extent?.segment))
        .collect();
    let segments = outline.live.iter();
    let mut flaws: Vec<Flaw> = segments
        .filter_map(|segment| flaw_of_segment(segment, holding.contains(&segment.entry.name)))
        .collect();
    for batch in &outline.batches {
        match batch.outcome {
            BatchOutcome::Kept | BatchOutcome::Cut => {}
            BatchOutcome::Damaged | BatchOutcome::Lost => {
                let read = batch.read(window).await;
                flaws.extend(flaws_of_batch(batch, read));
            }
        }
    }
    flaws
}

fn flaw_of_segment(segment: &ScannedSegment, holds_batches: bool) -> Option<Flaw> {
    let kind = match segment.condition {
        SegmentCondition::Missing => FlawKind::SegmentMissing,
        SegmentCondition::Unreadable | SegmentCondition::UnreadableSpare => {
            FlawKind::SegmentUnreadable
        }
        SegmentCondition::Torn if segment.entry.full.is_some() => FlawKind::SegmentHeader,
        SegmentCondition::Written if segment.header.is_none() && holds_batches => {
            FlawKind::SegmentHeader
        }
        SegmentCondition::Written | SegmentCondition::Spare | SegmentCondition::Torn => {
            return None;
        }
    };
    Some(Flaw {
        kind,
        sequence: None,
        at: Some((segment.entry.name, 0)),
    })
}

fn flaws_of_batch(batch: &BatchOutline, read: Option<BatchContents>) -> Vec<Flaw> {
    let flaw = |kind, offset: u32| Flaw {
        kind,
        sequence: Some(batch.sequence),
        at: batch
            .extent
            .map(|extent| (extent.segment, extent.offset.saturating_add(offset))),
    };
    let Some(read) = read else {
        return vec![flaw(FlawKind::BatchGone, 0)];
    };
    let mut flaws = Vec::new();
    match read.header {
        None => flaws.push(flaw(FlawKind::BatchHeader, 0)),
        Some(header) if !read.directory_is_good => {
            flaws.push(flaw(FlawKind::Directory, header.directory_offset));
        }
        Some(_) => {}
    }
    let bad = read.records.bad.iter();
    flaws.extend(bad.map(|bad| flaw(FlawKind::Records(*bad), bad.offset)));
    if let (WitnessState::Damaged, Some(header)) = (read.witness, read.header) {
        flaws.push(flaw(FlawKind::Witness, header.witness_offset));
    }
    flaws
}
