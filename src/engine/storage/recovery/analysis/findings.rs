//! What recovery finds in the files of a log, before it changes anything.
//!
//! This is the reading half of recovery: a pure function of the bytes, which writes nothing. So a tool that only
//! inspects the files comes to the same verdicts as a node that starts.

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

/// The log as it was found, and what its groups may do.
#[derive(Debug)]
pub struct Findings {
    /// The segments that the manifest lists, in its order.
    pub live: Vec<ScannedSegment>,
    /// The batches that are the log. Their records were already moved to `groups`.
    pub chain: Chain,
    /// Sequences of the batches with losses that cannot be identified.
    pub unidentified: Vec<u64>,
    /// Number of damaged batches.
    pub(crate) damaged_count: usize,
    /// Numbers of the segments with records that cancel older records.
    pub(crate) cancelling_segments: BTreeSet<u32>,
    /// Every replica in the log, by group.
    pub groups: Vec<RecoveredGroup>,
}

/// Reads and judges the log that `manifest` describes.
///
/// # Errors
/// If a segment has a newer format, or may not be opened. Unreadable data is not an error here: the verdicts on the
/// groups include it.
pub async fn analyze<D: Disk>(
    disk: &D,
    directory: &Path,
    manifest: &LogManifest,
) -> Result<Findings, StorageError> {
    let gathered = gather::scan_segments(disk, directory, manifest, Detail::Records).await?;
    let mut chain = chain::follow(gathered.batches, &gathered.live, 1);
    let mut window = ReadWindow::new(disk, directory, manifest);
    let mut collected = gather::collect_facts(&mut window, &mut chain).await?;
    let unidentified = all_unidentified(&mut collected, &gathered.live, &chain);
    let merged = collected.facts.merge().into_iter();
    let groups = merged
        .map(|(group, merged)| verdict::evaluate_group(group, merged, &unidentified))
        .collect();
    Ok(Findings {
        live: gathered.live,
        chain,
        unidentified,
        damaged_count: collected.damaged_count,
        cancelling_segments: collected.cancelling_segments,
        groups,
    })
}

/// The batches with losses that cannot be identified. If the newest segment may be missing, batches after the end that
/// was found may be lost with it. Then the sequence after that end is included.
fn all_unidentified(
    collected: &mut CollectedFacts,
    live: &[ScannedSegment],
    chain: &Chain,
) -> Vec<u64> {
    let may_be_newest = |segment: &ScannedSegment| {
        let name = segment.entry.name;
        segment.condition == SegmentCondition::Missing
            && segment.entry.full.is_none()
            && !was_left(name, chain)
    };
    let mut unidentified = std::mem::take(&mut collected.unidentified);
    if live.iter().any(may_be_newest) {
        unidentified.push(chain.tail.sequence);
    }
    unidentified
}

/// Did the log continue in another segment after this one? The log never returns to a segment that it left.
fn was_left(segment: SegmentName, chain: &Chain) -> bool {
    let placed = chain.links.iter().filter_map(Link::segment_and_hash);
    let mut from_there = placed.skip_while(|(name, _)| *name != segment);
    from_there.any(|(name, _)| name != segment)
}
