//! Reads a data directory at startup, and produces the state that each shard starts with. That state includes the
//! shard's log, its replicas, and the node's *manifest*: the file that says who the node is and which logs it has.
//!
//! Startup has two stages:
//!
//! 1. `prepare` runs once per process. It reads the manifest, creates the logs if this is the first start, and records
//!    the *boot id*, which identifies this run of the process.
//! 2. `boot` runs once per shard. It reads the table of the cluster's nodes, recovers the log, and reads the replicas'
//!    checkpoints (snapshots).
//!
//! The recovery of a log ends by durably writing a marker of the restart to that log. Until then, the shard grants no
//! vote and acknowledges no entry.

use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::stored::recovery::{RecoveredReplicas, ReplicaError};
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use crate::storage::node_manifest::format_of;
use crate::storage::node_manifest::{LogListing, NodeManifest};
use crate::storage::recovery::{self, Peers, RecoveryError, RecoveryOptions};
use crate::storage::segment::log_directory;
use crate::storage::{Disk, Log, LogOptions, StorageError, format_log};
use margay_types::{BootId, Rules, ShardId};
use std::io;
use std::path::Path;

/// The reason why a node cannot start from its data directory.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// A disk operation failed, or a manifest is unusable.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The recovery of the log failed.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// A replica cannot be read.
    #[error(transparent)]
    Restore(#[from] ReplicaError),
    /// The directory was created for a different number of shards. Groups cannot be moved between the logs of shards.
    #[error(
        "the number of shards is {made_for} in the data directory, but {wanted} in the settings"
    )]
    ShardCount {
        /// The number of shards that the directory was made for.
        made_for: u16,
        /// The number of shards that was requested.
        wanted: u16,
    },
}

/// The properties of the server process that is about to use a data directory.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// The id that distinguishes this run of the process from all other runs on this node.
    pub boot_id: BootId,
    /// The number of shards that the process runs.
    pub shard_count: u16,
    /// A random number that is known only to this node. It makes the headers of new logs unguessable.
    pub secret: u64,
}

/// The result of `prepare`: the node-wide state from which all shards boot.
pub struct PreparedNode<D: Disk> {
    /// The current manifest of the node.
    pub manifest: NodeManifest,
    /// The files that store the manifest. They are passed to shard 0, the only shard that writes them.
    pub files: ManifestFiles<D>,
}

/// The shard to boot, and its data directory.
#[derive(Clone, Copy, Debug)]
pub struct BootTarget<'a> {
    /// The data directory.
    pub data: &'a Path,
    /// The shard to boot.
    pub shard: ShardId,
}

/// Opens a formatted data directory for a new run of the server, and records the run's boot id in the node's manifest.
/// The first run also creates a log for each shard. The manifest gets at least the format of `Rules::FLOOR`, which any
/// record may need. For a member of a cluster, the caller must have the operator's consent to that.
///
/// # Errors
/// Returns a [`BootError`] if the disk fails or is too small, if the manifest is unusable, or if the directory was
/// created for a different number of shards. No durable data is lost.
pub async fn prepare<D: Disk>(
    disk: &D,
    data: &Path,
    process: Process,
    options: LogOptions,
) -> Result<PreparedNode<D>, BootError> {
    let shard_count = process.shard_count;
    for kind in [ManifestKind::Node, ManifestKind::Nodes] {
        recovery::rewrite_manifest(disk, data, kind).await?;
    }
    let (mut files, body) = ManifestFiles::open(disk.clone(), data, ManifestKind::Node).await?;
    let mut manifest = NodeManifest::parse(&body).map_err(|cause| StorageError::Manifest {
        directory: data.to_owned(),
        cause,
    })?;
    if manifest.logs.is_empty() {
        make_logs(disk, data, process, &options).await?;
        let placement_epoch = manifest.placement_epoch;
        let ids = 0..u32::from(shard_count);
        let entries = ids.map(|id| LogListing {
            id,
            placement_epoch,
        });
        manifest.logs.extend(entries);
        manifest.shard_count = shard_count;
    }
    if manifest.shard_count != shard_count {
        return Err(BootError::ShardCount {
            made_for: manifest.shard_count,
            wanted: shard_count,
        });
    }
    manifest.boot_id = process.boot_id;
    files.raise_format(format_of(Rules::FLOOR));
    files.replace(manifest.encode()).await?;
    Ok(PreparedNode { manifest, files })
}

/// Recovers the log and the replicas of one shard, after `prepare` has opened the data directory. `files` must be
/// `Some` only for shard 0, which writes the manifest.
///
/// # Errors
/// Returns a [`BootError`] if the disk fails, or if the log or a replica cannot be recovered. No durable data is lost.
pub async fn boot<D: Disk>(
    disk: &D,
    target: BootTarget<'_>,
    (manifest, files): (NodeManifest, Option<ManifestFiles<D>>),
    options: LogOptions,
) -> Result<RecoveredShard<D>, BootError> {
    let directory = log_directory(target.data, u32::from(target.shard.number()));
    let nodes = NodeTableCopy::read(disk, target.data, manifest.incarnation).await?;
    let recovery = RecoveryOptions {
        log: options,
        boot_id: manifest.boot_id,
        peers: if nodes.has_peers(&manifest) {
            Peers::Some
        } else {
            Peers::None
        },
    };
    let recovered = recovery::recover(disk.clone(), &directory, &recovery).await?;
    let replicas =
        RecoveredReplicas::read(&recovered.log, recovered.groups, recovery.peers).await?;
    Ok(RecoveredShard {
        log: recovered.log,
        replicas,
        manifest,
        manifest_files: files,
        nodes,
    })
}

/// Returns the tag with which log number `id` marks its headers. The tag depends on a secret, so that clients cannot
/// guess it. Otherwise a client could store data that looks like a header of the log.
fn log_tag(secret: u64, id: u32) -> u32 {
    let random_bits = u32::try_from(secret >> 32).expect("32 bits are left");
    random_bits.wrapping_add(id)
}

/// Creates an empty log for each shard. The manifest does not list the logs yet, so any files that an interrupted first
/// start has left behind can be deleted.
async fn make_logs<D: Disk>(
    disk: &D,
    data: &Path,
    process: Process,
    options: &LogOptions,
) -> Result<(), StorageError> {
    let ids = 0..u32::from(process.shard_count);
    for id in ids.clone() {
        make_empty_directory(disk, &log_directory(data, id)).await?;
    }
    let needed = u64::from(process.shard_count) * options.empty_log_bytes();
    require_space(disk, data, needed).await?;
    for id in ids {
        let tag = log_tag(process.secret, id);
        format_log(disk, &log_directory(data, id), tag, options).await?;
    }
    Ok(())
}

/// Creates the directory of a log if it does not exist, and removes all files in it. The directory may be the mount
/// point of a drive, so the folder `lost+found` of its file system is left alone.
async fn make_empty_directory<D: Disk>(disk: &D, directory: &Path) -> Result<(), StorageError> {
    let to_error = |action, path: &Path, error| StorageError::io(action, path, error);
    disk.create_directory(directory)
        .await
        .map_err(|error| to_error("create", directory, error))?;
    let leftovers = disk
        .list(directory)
        .await
        .map_err(|error| to_error("list", directory, error))?;
    for file in leftovers.into_iter().filter(|it| it != "lost+found") {
        let path = directory.join(file);
        disk.remove(&path)
            .await
            .map_err(|error| to_error("remove", &path, error))?;
    }
    Ok(())
}

/// Fails if the disk has fewer than `needed` free bytes. A new log allocates most of its space gradually. Without this
/// check, a disk that is too small would be noticed only when the node already serves requests.
async fn require_space<D: Disk>(disk: &D, data: &Path, needed: u64) -> Result<(), StorageError> {
    let to_error = |error| StorageError::io("create the logs in", data, error);
    let free = disk.free_bytes(data).await.map_err(to_error)?;
    if free >= needed {
        return Ok(());
    }
    let (needed, free) = (needed >> 20, free >> 20);
    let text = format!("{needed} MiB are needed, and only {free} MiB are free");
    Err(to_error(io::Error::new(io::ErrorKind::StorageFull, text)))
}

/// The state with which one shard starts, as read from the data directory.
pub struct RecoveredShard<D: Disk> {
    /// The log, ready for appends.
    pub log: Log<D>,
    /// The replicas that were found in the log.
    pub replicas: RecoveredReplicas,
    /// The current manifest of the node.
    pub manifest: NodeManifest,
    /// The files that store the manifest. `None` on all shards but shard 0.
    pub manifest_files: Option<ManifestFiles<D>>,
    /// The node's own copy of the table that lists the cluster's nodes.
    pub nodes: NodeTableCopy<D>,
}
