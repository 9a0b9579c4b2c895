//! Recovery reads the log that a crashed process left, and decides what every group may do.
//!
//! ```text
//!   manifest ──> live segments ──read──> bytes ──scan──> batches with good headers, dead and alive
//!                                                             │ chain: find those that are the log
//!                                                             v
//!   groups <──verdict── merged groups <──merge── facts <──── batches of the log: torn tail cut, damage identified
//!                                                             │ restart
//!                                                             v
//!                        kept segments synced · manifest · restart batch durable ──> Log
//! ```
//!
//! Everything between reading and restarting is a pure function of the bytes. So the result depends neither on the
//! order of scanning nor on an earlier recovery that was interrupted.
//!
//! The modules, each of which uses only those below it:
//!
//! ```text
//!   restarting   continues the log, and repairs       inspecting   what tools show of it
//!   judging      which batches are the log, and what each group may do
//!   reading      bytes, batches, records
//! ```
//!
//! A single node decides only what is certain without its peers. If a group lost anything that it may have promised, it
//! is reported and does not serve, and none of its data is freed. All other groups serve. If only entries are missing,
//! those of others repair it.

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
use restarting::group::contents_of;
use restarting::restart::RestartOutcome;
use std::collections::BTreeSet;
use std::path::Path;

/// A summary of the recovery for the operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Number of batches that are part of the log.
    pub batch_count: usize,
    /// Number of batches of the last life that were never acknowledged and were cut off.
    pub cut_count: usize,
    /// Number of damaged batches.
    pub damaged_count: usize,
    /// Number of batches with losses that cannot be identified. If a replica should be in this log but is not found,
    /// its `created` record may have been in one of them. That replica is lost, and must not be created again.
    pub unidentified_count: usize,
    /// Sequence of the restart batch.
    pub restart_sequence: u64,
    /// Recovery epoch of this process life.
    pub recovery_epoch: u64,
}

/// A recovered log, and what its groups may do.
#[derive(Debug)]
pub struct RecoveredLog<D: Disk> {
    /// The log, ready for reads and writes.
    pub log: Log<D>,
    /// Every replica in this log, by group.
    pub groups: Vec<RecoveredGroup>,
    /// A summary for the operator.
    pub report: RecoveryReport,
}

/// Recovers the log in `directory` and starts a new life of it. When this returns, the restart batch is durable. Only
/// from then on may the shard promise anything.
///
/// # Errors
/// If the manifest is lost, the disk fails, or a cluster of one lost acknowledged data.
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

async fn contents<D: Disk>(
    files: LogFiles<D>,
    outcome: RestartOutcome,
    cancelling_segments: &BTreeSet<u32>,
    groups: &mut [RecoveredGroup],
) -> Result<LogContents<D>, StorageError> {
    // It is not known what a damaged group needs, so none of these segments is freed until it is repaired.
    let is_held = groups
        .iter()
        .any(|group| group.status != GroupStatus::Serves);
    // Beside a segment whose batches are unknown, a freed segment would look lost, too.
    let is_damaged = outcome.roles.has_unidentified_loss;
    let segments = outcome
        .roles
        .open_used(&files, is_held, cancelling_segments)
        .await?;
    let spares = outcome.roles.open_spares(&files).await?;
    let groups: Vec<GroupContents> = groups.iter_mut().filter_map(contents_of).collect();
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
        is_damaged,
        groups,
    })
}
