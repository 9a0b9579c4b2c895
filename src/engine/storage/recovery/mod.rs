//! Recovers a shard's log when a node starts, and decides which of its replicas may serve.
//!
//! A crash can tear the last writes, and a disk can damage older data. Recovery must discard torn writes, which were
//! never acknowledged. But it must notice any loss of acknowledged data, because Raft is unsafe if a replica forgets a
//! vote or an entry.
//!
//! The log consists of *batches*, each of which is one write to disk. They are stored in files called *segments*, which
//! the log's *manifest* lists. Recovery ends by writing a *restart batch*, which marks where the writes of earlier
//! process runs end.
//!
//! ```text
//!   manifest ──> segments ──read──> bytes ──scan──> all batches with intact headers, including stale ones
//!      ┌──────────────────────────────────────────────┘
//!      v chain: select those that belong to the log, cut off the torn tail, identify damage
//!   the log ──> decoded records ──merge──> state of each group ──> verdict on whether each replica may serve
//!      │ restart
//!      v
//!   segments synced · manifest updated · restart batch durable ──> Log
//! ```
//!
//! `reading` turns bytes into batches and records. `analysis` builds on it, and decides which batches belong to the log
//! and which replicas are damaged. Two modules use that result: `restarting` continues the log and repairs replicas,
//! and `inspecting` serves offline tools.
//!
//! Invariants:
//!
//! * Everything between reading and restarting is a pure function of the bytes. So the result depends neither on the
//!   order of scanning, nor on an earlier recovery that was interrupted.
//! * A replica that may have lost a vote or an acknowledged entry is reported and does not serve, and none of its data
//!   is freed. If it lacks only entries, other members can supply them. All other replicas serve.
//! * The verdicts use only what is certain without asking other nodes.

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
    /// The number of batches that were cut off the end of the log. They were never acknowledged.
    pub cut_count: usize,
    /// The number of damaged or lost batches. A range of consecutive lost batches may count as one.
    pub damaged_count: usize,
    /// The number of damaged batches, or ranges of batches, whose lost records could not be identified.
    ///
    /// If a replica should be in this log but is not found, the record of its creation may have been in such a batch.
    /// That replica is lost, and must not be created again.
    pub unidentified_count: usize,
    /// The sequence number of the restart batch, the first batch that this run of the process wrote.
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
    rewrite_manifest(&disk, directory, ManifestKind::Log).await?;
    let (files, body) = ManifestFiles::open(disk.clone(), directory, ManifestKind::Log).await?;
    let manifest = LogManifest::parse(&body).map_err(|cause| StorageError::Manifest {
        directory: directory.to_owned(),
        cause,
    })?;
    let Findings {
        live,
        chain,
        unidentified,
        damaged_count,
        cancelling_segments,
        mut groups,
    } = analyze(&disk, directory, &manifest).await?;
    refuse_damage_without_peers(directory, &groups, options.peers)?;
    let mut files = LogFiles {
        disk,
        directory: directory.to_owned(),
        files,
        manifest,
    };
    let outcome = files.restart(&chain, &live, options).await?;
    let report = RecoveryReport {
        batch_count: chain.links.len(),
        cut_count: chain.cut.len(),
        damaged_count,
        unidentified_count: unidentified.len(),
        restart_sequence: outcome.batch.item.sequence,
        recovery_epoch: outcome.recovery_epoch,
    };
    let disk = files.disk.clone();
    let contents = contents(files, outcome, &cancelling_segments, &mut groups).await?;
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

/// Opens the segments and builds the contents of the recovered log. `cancelling_segments` names the segments with
/// records that may cancel older records, such as truncations.
async fn contents<D: Disk>(
    files: LogFiles<D>,
    outcome: RestartOutcome,
    cancelling_segments: &BTreeSet<u32>,
    groups: &mut [RecoveredGroup],
) -> Result<LogContents<D>, StorageError> {
    // It is unknown which records a damaged replica needs, so no segment that is in use may be freed until it is
    // repaired.
    let is_held = groups
        .iter()
        .any(|group| group.status != GroupStatus::Serves);
    // If a segment is lost and it is unknown which batches it held, the log must free segments oldest first. Freeing a
    // segment out of order would leave a gap that the next recovery could mistake for lost batches.
    let has_unidentified_loss = outcome.roles.has_unidentified_loss;
    let segments = outcome
        .roles
        .open_used(&files, is_held, cancelling_segments)
        .await?;
    let spares = outcome.roles.open_spares(&files).await?;
    let groups: Vec<GroupContents> = groups.iter_mut().filter_map(take_contents).collect();
    Ok(LogContents {
        log_id: files.manifest.log_id,
        directory: files.directory,
        segment_bytes: files.manifest.segment_bytes,
        manifest: files.files,
        recovery_epoch: outcome.recovery_epoch,
        covered_sequence: outcome.batch.item.sequence - 1,
        restart: outcome.batch.item,
        segments,
        held: outcome.roles.held,
        spares,
        has_unidentified_loss,
        groups,
    })
}
