//! Analyses the files of a log without changing them, and decides whether each replica in the log is intact.
//!
//! This is the read-only half of recovery. Its result depends only on the bytes on disk, so an inspection tool reaches
//! the same conclusions as a starting node.
//!
//! The log consists of *batches*, each of which is one durable write and is numbered by its *sequence*. Batches are
//! stored in files called *segments*, which the log's *manifest* lists. A loss is *unidentified* if recovery cannot
//! determine which records a damaged batch contained. Such a loss may affect any Raft group in the log.

use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::LogManifest;
use crate::storage::format::names::SegmentName;
use crate::storage::recovery::analysis::chain;
use crate::storage::recovery::analysis::chain::{Chain, Link, ScannedSegment, SegmentCondition};
use crate::storage::recovery::analysis::gather;
use crate::storage::recovery::analysis::gather::{CollectedFacts, Detail};
use crate::storage::recovery::analysis::verdict;
use crate::storage::recovery::analysis::verdict::RecoveredGroup;
use crate::storage::recovery::reading::window::ReadWindow;
use std::collections::BTreeSet;
use std::path::Path;

/// The result of analysing a log: its segments, its batches, and the state and health of each replica.
#[derive(Debug)]
pub struct Findings {
    /// The segments that the manifest lists, in the manifest's order.
    pub segments: Vec<ScannedSegment>,
    /// The batches that belong to the log. The information from their records is in `groups`, not here.
    pub chain: Chain,
    /// The sequences of the batches with unidentified losses. A range of lost batches is represented by its last
    /// sequence. If the newest segment may be missing, the list also has the sequence that follows the last batch of
    /// `chain`.
    pub unidentified: Vec<u64>,
    /// The number of batches that are lost, or have a damaged directory or damaged records. A damaged witness does not
    /// count. A range of consecutive lost batches may count as one.
    pub(crate) damaged_count: usize,
    /// The numbers of the segments that contain *cancellations*: records that invalidate older records, such as
    /// truncations. Damaged records that a batch's directory (its list of records) describes count too, because they
    /// might have been cancellations.
    pub(crate) segments_with_cancellations: BTreeSet<u32>,
    /// Every replica in the log, by group.
    pub groups: Vec<RecoveredGroup>,
}

/// Reads the log that `manifest` describes, and decides for each replica whether it is intact.
///
/// # Errors
/// Fails if a segment has a newer format, or if this process cannot open it, for example for lack of permission.
/// Unreadable data is not an error, but is reflected in the status of the affected groups.
pub async fn analyze<D: Disk>(
    disk: &D,
    directory: &Path,
    manifest: &LogManifest,
) -> Result<Findings, StorageError> {
    let gathered = gather::scan_segments(disk, directory, manifest, Detail::Records).await?;
    let mut chain = chain::build(gathered.batches, &gathered.segments, 1);
    let mut window = ReadWindow::new(disk, directory, manifest);
    let mut collected = gather::collect_facts(&mut window, &mut chain).await?;
    let unidentified = all_unidentified(&mut collected, &gathered.segments, &chain);
    let merged = collected.facts.merge().into_iter();
    let groups = merged
        .map(|(group, merged)| verdict::evaluate_group(group, merged, &unidentified))
        .collect();
    Ok(Findings {
        segments: gathered.segments,
        chain,
        unidentified,
        damaged_count: collected.damaged_count,
        segments_with_cancellations: collected.segments_with_cancellations,
        groups,
    })
}

/// Returns the sequences of all batches with unidentified losses, and removes them from `collected`.
///
/// If a missing segment may have been the newest, it may have held batches after the end of `chain`. The sequence of
/// the first such batch is then included too.
fn all_unidentified(
    collected: &mut CollectedFacts,
    segments: &[ScannedSegment],
    chain: &Chain,
) -> Vec<u64> {
    let may_be_newest = |segment: &ScannedSegment| {
        let name = segment.entry.name;
        segment.condition == SegmentCondition::Missing
            && segment.entry.full.is_none()
            && !has_later_segment(name, chain)
    };
    let mut unidentified = std::mem::take(&mut collected.unidentified);
    if segments.iter().any(may_be_newest) {
        unidentified.push(chain.tail.sequence);
    }
    unidentified
}

/// Returns whether `chain` has a batch in `segment`, and a later batch in another segment. If so, `segment` is not the
/// newest, because the log never returns to an earlier segment.
fn has_later_segment(segment: SegmentName, chain: &Chain) -> bool {
    let locations = chain.links.iter().filter_map(Link::segment_and_hash);
    let mut from_there = locations.skip_while(|(name, _)| *name != segment);
    from_there.any(|(name, _)| name != segment)
}
