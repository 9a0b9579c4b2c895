//! Recovers a log when a node starts, and decides which of the Raft replicas in it may serve. Each *shard* (one core of
//! a node) has one log for all its replicas.
//!
//! A crash can tear the last writes, and a disk can damage older data. Recovery must discard torn writes, which were
//! never acknowledged. But it must notice the loss of acknowledged data, because Raft is unsafe if a replica forgets a
//! vote or an entry. A damaged write counts as torn unless a later write to the log or its manifest proves that it was
//! durable.
//!
//! The log consists of *batches*, each of which is one write to disk. They are stored in files called *segments*, which
//! the log's *manifest* lists. Recovery has three steps, each with its own module:
//!
//! 1. `reading` finds the batches in the segments, and decodes their records.
//! 2. `analysis` selects the batches that belong to the log. It replays their records, and decides which replicas are
//!    damaged.
//! 3. `restarting` syncs the segments and updates the manifest. It then writes a *restart batch*, which marks where the
//!    writes of earlier process runs end.
//!
//! `restarting` also repairs damaged replicas. `inspecting` reuses the first two steps for offline tools.
//!
//! Invariants:
//!
//! * The analysis is a pure function of the bytes on disk, and asks no other node. Its result depends neither on the
//!   order of scanning, nor on an earlier recovery that was interrupted.
//! * A replica that is found to be damaged may have lost a vote or an acknowledged entry. It does not serve, and none
//!   of its data is freed while it stays damaged. If it lacks only entries, other members can supply them.
//! * Intact replicas serve even if others are damaged. The exception is a node without peers, where any damaged replica
//!   makes recovery fail.

pub mod analysis;
pub mod inspecting;
pub mod reading;
mod restarting;

pub use analysis::log_damage::{Hole, LogDamage};
pub use analysis::merge::FoundCheckpoint;
pub use analysis::verdict::{Damage, GroupStatus, RecoveredGroup, TermRun};
pub use reading::fact::{FoundAddress, Origin};
pub use reading::scrub::is_intact;
pub(crate) use restarting::buffered::rewrite_manifest;
pub use restarting::options::{Peers, RecoveryError, RecoveryOptions};

use crate::storage::contents::{GroupContents, LogContents};
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::LogManifest;
use crate::storage::log::Log;
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use analysis::findings::{Findings, analyze};
use margay_types::GroupId;
use restarting::files::LogFiles;
use restarting::group::take_contents;
use restarting::restart::RestartOutcome;
use std::collections::BTreeSet;
use std::path::Path;

/// A summary of the recovery for the operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The number of batches that are part of the log. A range of consecutive lost batches may count as one.
    pub batch_count: usize,
    /// The number of batches that were cut off the end of the log. Nothing proves that they were durable, so they count
    /// as torn writes.
    pub cut_count: usize,
    /// The number of damaged or lost batches. A range of consecutive lost batches may count as one.
    pub damaged_count: usize,
    /// The number of damaged batches whose lost records could not be identified. A range of consecutive lost batches
    /// may count as one. The count is one higher if a missing segment may have been the newest.
    ///
    /// If this is not zero, a replica that is absent from the log may have existed, because the record of its creation
    /// may be among the lost records. Such a replica must be treated as lost, and must not be created again.
    pub unidentified_count: usize,
    /// The sequence number of the restart batch, the first batch that this run of the process appended.
    pub restart_sequence: u64,
    /// The recovery epoch of this run of the process. Each recovery raises the epoch, and each batch records it.
    pub recovery_epoch: u64,
}

/// A recovered log, with the state and the status of each of its replicas.
#[derive(Debug)]
pub struct RecoveredLog<D: Disk> {
    /// The log, ready for reads and writes.
    pub log: Log<D>,
    /// Every replica in this log, by group.
    pub groups: Vec<RecoveredGroup>,
    /// A summary for the operator.
    pub report: RecoveryReport,
}

/// Recovers the log in `directory`, and opens it for writing in a new recovery epoch. When this returns, the restart
/// batch, which marks the end of the earlier writes, is durable. Only then may the shard vote or acknowledge entries.
///
/// # Errors
/// Fails if the manifest is lost, a format is too new, the disk fails, or there is no space for the restart batch. Also
/// fails if a replica is damaged and `options` says that there are no peers to repair it.
pub async fn recover<D: Disk>(
    disk: D,
    directory: &Path,
    options: &RecoveryOptions,
) -> Result<RecoveredLog<D>, RecoveryError> {
    // With buffered I/O, the manifest might exist only in the page cache. Writing it again makes it durable.
    rewrite_manifest(&disk, directory, ManifestKind::Log).await?;
    let (manifest_files, body) =
        ManifestFiles::open(disk.clone(), directory, ManifestKind::Log).await?;
    let manifest = LogManifest::parse(&body).map_err(|cause| StorageError::Manifest {
        directory: directory.to_owned(),
        cause,
    })?;
    let Findings {
        segments: listed_segments,
        chain,
        unidentified,
        damaged_count,
        segments_with_cancellations,
        mut groups,
    } = Box::pin(analyze(&disk, directory, &manifest)).await?;
    refuse_damage_without_peers(directory, &groups, options.peers)?;
    let mut files = LogFiles {
        disk,
        directory: directory.to_owned(),
        manifest_files,
        manifest,
    };
    let outcome = Box::pin(files.restart(&chain, &listed_segments, options)).await?;
    let report = RecoveryReport {
        batch_count: chain.links.len(),
        cut_count: chain.cut_off.len(),
        damaged_count,
        unidentified_count: unidentified.len(),
        restart_sequence: outcome.batch.item.sequence,
        recovery_epoch: outcome.recovery_epoch,
    };
    let disk = files.disk.clone();
    let contents = contents(files, outcome, &segments_with_cancellations, &mut groups).await?;
    Ok(RecoveredLog {
        log: Log::with_contents(disk, options.log, contents),
        groups,
        report,
    })
}

fn refuse_damage_without_peers(
    directory: &Path,
    groups: &[RecoveredGroup],
    peers: Peers,
) -> Result<(), RecoveryError> {
    let damaged = groups
        .iter()
        .filter(|group| group.status != GroupStatus::Serves);
    let damaged: Vec<(GroupId, GroupStatus)> = damaged
        .map(|group| (group.group, group.status.clone()))
        .collect();
    match peers {
        Peers::None if !damaged.is_empty() => Err(RecoveryError::AloneAndDamaged {
            directory: directory.to_owned(),
            groups: damaged,
        }),
        Peers::None | Peers::Some => Ok(()),
    }
}

/// Opens the segments and builds the contents of the recovered log. `segments_with_cancellations` has the numbers of
/// the segments with records that may invalidate older records, such as truncations.
async fn contents<D: Disk>(
    files: LogFiles<D>,
    outcome: RestartOutcome,
    segments_with_cancellations: &BTreeSet<u32>,
    groups: &mut [RecoveredGroup],
) -> Result<LogContents<D>, StorageError> {
    // It is unknown which records a damaged replica needs, so no segment that is in use may be freed while a replica is
    // damaged.
    let must_keep_segments = groups
        .iter()
        .any(|group| group.status != GroupStatus::Serves);
    // This is set if a segment is lost, and it is unknown which batches it held. The next recovery might then blame any
    // gap in the batch numbers on the lost segment, and report a loss. Freeing the oldest segment leaves no gap, so the
    // log may free only that one.
    let has_unidentified_loss = outcome.roles.has_unidentified_loss;
    let segments = outcome
        .roles
        .open_used(&files, must_keep_segments, segments_with_cancellations)
        .await?;
    let spares = outcome.roles.open_spares(&files).await?;
    let groups: Vec<GroupContents> = groups.iter_mut().filter_map(take_contents).collect();
    Ok(LogContents {
        log_id: files.manifest.log_id,
        directory: files.directory,
        segment_bytes: files.manifest.segment_bytes,
        manifest: files.manifest_files,
        recovery_epoch: outcome.recovery_epoch,
        covered_sequence: outcome.batch.item.sequence - 1,
        restart_batch: outcome.batch.item,
        segments,
        // The segments with the role *held* are the lost ones. This is unrelated to `must_keep_segments`.
        lost_segments: outcome.roles.held,
        spares,
        has_unidentified_loss,
        groups,
    })
}
