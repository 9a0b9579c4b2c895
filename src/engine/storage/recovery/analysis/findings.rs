//! Analyses the files of a log without changing them.
//!
//! This is the read-only half of recovery. Its result depends only on the bytes on disk, so a tool that inspects the
//! files reaches the same verdicts as a node that starts.
//!
//! The log consists of *batches* (durable writes, numbered by their *sequence*), which are stored in files called
//! *segments*. A loss is *unidentified* if recovery cannot determine which records a damaged batch contained, so that
//! any group may be affected.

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

/// The result of analysing a log: its segments and batches, and the state and verdict of each replica.
#[derive(Debug)]
pub struct Findings {
    /// The segments that the log's manifest (its list of segments) names, in that order.
    pub live: Vec<ScannedSegment>,
    /// The batches that belong to the log. Their records have been moved to `groups`.
    pub chain: Chain,
    /// The sequences of the damaged batches whose lost records could not be identified. A range of lost batches appears
    /// as its last sequence. If the end of the log may be missing, the sequence after that end is included too.
    pub unidentified: Vec<u64>,
    /// The number of damaged batches. A range of consecutive lost batches may count as one.
    pub(crate) damaged_count: usize,
    /// The numbers of the segments that contain records which cancel older records, such as truncations, or damaged
    /// records that might have done so.
    pub(crate) cancelling_segments: BTreeSet<u32>,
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

/// Returns the sequences of all batches with unidentified losses. If a missing segment may have been the newest, the
/// log may have continued beyond the end that was found. The result then also includes the first sequence after that
/// end.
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

/// Returns whether the log continued in another segment after `segment`. The log never returns to a segment that it has
/// left.
fn was_left(segment: SegmentName, chain: &Chain) -> bool {
    let placed = chain.links.iter().filter_map(Link::segment_and_hash);
    let mut from_there = placed.skip_while(|(name, _)| *name != segment);
    from_there.any(|(name, _)| name != segment)
}
