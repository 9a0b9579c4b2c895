//! Lists the *flaws* (damaged locations) of a log, so that an operator can find them on the disk.
//!
//! Recovery reports which data each Raft group has lost. This module instead reports where the damage is: in which
//! *segment* (file) and which *batch* (disk write). A batch consists of:
//!
//! * a header and records;
//! * a *directory*, which lists the records;
//! * optionally a *witness*, which describes earlier batches.
//!
//! Some flaws are harmless. For example, a witness is not needed while the batches that it describes are intact.
//!
//! Data that recovery treats as torn and never acknowledged is not listed. Examples are a torn batch at the end of the
//! log, and the torn first write of a segment.

use crate::storage::device::disk::Disk;
use crate::storage::format::names::SegmentName;
use crate::storage::recovery::analysis::chain::{ScannedSegment, SegmentCondition};
use crate::storage::recovery::inspecting::outline::{
    BatchContents, BatchOutcome, BatchOutline, Outline, WitnessState,
};
use crate::storage::recovery::reading::runs::BadRecords;
use crate::storage::recovery::reading::window::ReadWindow;
use std::collections::BTreeSet;

/// The part of a log that is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlawKind {
    /// A segment is missing or too short.
    SegmentMissing,
    /// Parts of a segment cannot be read, and the rest holds no batches.
    SegmentUnreadable,
    /// The header of a segment is damaged, and the segment holds or held batches of the log.
    SegmentHeader,
    /// One or more consecutive batches are lost, and no later batch describes their contents.
    BatchLost,
    /// The header of a batch is damaged, but a later batch's witness describes its records.
    BatchHeader,
    /// The directory of a batch (the list of its records) is damaged.
    Directory,
    /// Some records of a batch are damaged.
    Records(BadRecords),
    /// The witness of a batch (its description of earlier batches) is damaged. Those earlier batches are not affected.
    Witness,
}

/// One damaged location in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flaw {
    /// The part of the log that is damaged.
    pub kind: FlawKind,
    /// The sequence number of the damaged batch. For `FlawKind::BatchLost`, it is the number of the last lost batch.
    /// `None` for a flaw of a whole segment or of a segment's header.
    pub sequence: Option<u64>,
    /// The segment and the offset of the damage. `None` if the location of a lost batch is unknown.
    pub at: Option<(SegmentName, u32)>,
}

/// Returns the flaws of a log: first those of segments, then those of batches in log order.
pub async fn flaws<D: Disk>(outline: &Outline, window: &mut ReadWindow<'_, D>) -> Vec<Flaw> {
    let segments_with_batches: BTreeSet<SegmentName> = outline
        .batches
        .iter()
        .filter(|batch| batch.outcome != BatchOutcome::CutOff)
        .filter_map(|batch| Some(batch.extent?.segment))
        .collect();
    let segments = outline.segments.iter();
    let mut flaws: Vec<Flaw> = segments
        .filter_map(|segment| {
            flaw_of_segment(segment, segments_with_batches.contains(&segment.entry.name))
        })
        .collect();
    for batch in &outline.batches {
        match batch.outcome {
            BatchOutcome::Intact | BatchOutcome::CutOff => {}
            BatchOutcome::Damaged | BatchOutcome::Lost => {
                let contents = batch.read(window).await;
                flaws.extend(flaws_of_batch(batch, contents));
            }
        }
    }
    flaws
}

/// Returns the flaw of the segment's file or header, if any. A bad header counts only if the segment is known to have
/// held batches of the log. Otherwise it may result from a torn first write.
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

fn flaws_of_batch(batch: &BatchOutline, contents: Option<BatchContents>) -> Vec<Flaw> {
    let flaw = |kind, offset: u32| Flaw {
        kind,
        sequence: Some(batch.sequence),
        at: batch
            .extent
            .map(|extent| (extent.segment, extent.offset.saturating_add(offset))),
    };
    let Some(contents) = contents else {
        return vec![flaw(FlawKind::BatchLost, 0)];
    };
    let mut flaws = Vec::new();
    match contents.header {
        None => flaws.push(flaw(FlawKind::BatchHeader, 0)),
        Some(header) if !contents.directory_is_good => {
            flaws.push(flaw(FlawKind::Directory, header.directory_offset));
        }
        Some(_) => {}
    }
    let bad = contents.records.bad.iter();
    flaws.extend(bad.map(|bad| flaw(FlawKind::Records(*bad), bad.offset)));
    if let (WitnessState::Damaged, Some(header)) = (contents.witness, contents.header) {
        flaws.push(flaw(FlawKind::Witness, header.witness_offset));
    }
    flaws
}
