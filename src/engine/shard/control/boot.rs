//! From a data directory to the parts that its shards start with: manifest, logs, replicas.
//!
//! ```text
//!   prepare, once     node manifest ──> first start? make the logs ──> write this process's life
//!   boot, per shard                                                      └──> recover ──> read checkpoints
//! ```
//!
//! The node promises nothing before the restart batch of a log is durable. `recover` ends with that batch.

use crate::shard::control::nodes::NodeTableCopy;
use crate::shard::stored::recovery::{RecoveredReplicas, ReplicaError};
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use crate::storage::node_manifest::{LogListing, NodeManifest};
use crate::storage::recovery::{self, Peers, RecoveryError, RecoveryOptions};
use crate::storage::segment::log_directory;
use crate::storage::{Disk, Log, LogOptions, StorageError, format_log};
use margay_types::{ProcessLife, ShardId};
use std::io;
use std::path::Path;

/// Why a node cannot start from a data directory.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// The disk or a manifest failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log cannot be recovered by this node alone.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// A replica cannot be read.
    #[error(transparent)]
    Restore(#[from] ReplicaError),
    /// The directory was made for another number of shards. Groups cannot be moved between logs yet.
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

/// The process that a node is prepared for.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// Identifies the process among all processes of this node.
    pub boot_id: ProcessLife,
    /// The number of shards that it runs.
    pub shard_count: u16,
    /// Random, and known only to this node.
    pub secret: u64,
}

/// The input that all shards of a node boot from.
pub struct Node<D: Disk> {
    /// The current manifest of the node.
    pub manifest: NodeManifest,
    /// The files of the manifest. They go to shard 0.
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

/// Opens a formatted data directory for a new life of the process. The first life makes a log for each shard.
///
/// # Errors
/// See [`BootError`]. Everything that was durable stays as it is.
pub async fn prepare<D: Disk>(
    disk: &D,
    data: &Path,
    process: Process,
    options: LogOptions,
) -> Result<Node<D>, BootError> {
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
    files.replace(manifest.encode()).await?;
    Ok(Node { manifest, files })
}

/// Recovers the log of one shard of a prepared node. The files of the manifest go to shard 0 only.
///
/// # Errors
/// See [`BootError`]. Everything that was durable stays as it is.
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
    let found = RecoveredReplicas::read(&recovered.log, recovered.groups, recovery.peers).await?;
    Ok(RecoveredShard {
        log: recovered.log,
        found,
        manifest,
        manifest_files: files,
        nodes,
    })
}

/// The id that the log writes into all its headers. The log's number would identify it as well, but clients could then
/// write data that looks like a part of the log. So the id depends on a secret.
fn log_name(secret: u64, id: u32) -> u32 {
    let drawn = u32::try_from(secret >> 32).expect("32 bits are left");
    drawn.wrapping_add(id)
}

/// Makes the logs. The manifest does not list them yet, so leftovers of an interrupted start have no meaning.
async fn make_logs<D: Disk>(
    disk: &D,
    data: &Path,
    process: Process,
    options: &LogOptions,
) -> Result<(), StorageError> {
    let ids = 0..u32::from(process.shard_count);
    for id in ids.clone() {
        clear(disk, &log_directory(data, id)).await?;
    }
    let needed = u64::from(process.shard_count) * options.ready_bytes();
    require_space(disk, data, needed).await?;
    for id in ids {
        let name = log_name(process.secret, id);
        format_log(disk, &log_directory(data, id), name, options).await?;
    }
    Ok(())
}

/// Makes the directory of a log if it does not exist, and removes everything in it.
async fn clear<D: Disk>(disk: &D, directory: &Path) -> Result<(), StorageError> {
    let failed = |action, path: &Path, error| StorageError::io(action, path, error);
    disk.create_directory(directory)
        .await
        .map_err(|error| failed("create", directory, error))?;
    let left = disk
        .list(directory)
        .await
        .map_err(|error| failed("list", directory, error))?;
    for file in left {
        let path = directory.join(file);
        disk.remove(&path)
            .await
            .map_err(|error| failed("remove", &path, error))?;
    }
    Ok(())
}

/// Refuses to make the logs if the disk is too small for them. A new log allocates most of its space later, while it
/// serves, so a shortage would show only then.
async fn require_space<D: Disk>(disk: &D, data: &Path, needed: u64) -> Result<(), StorageError> {
    let failed = |error| StorageError::io("create the logs in", data, error);
    let free = disk.free_bytes(data).await.map_err(failed)?;
    if free >= needed {
        return Ok(());
    }
    let (needed, free) = (needed >> 20, free >> 20);
    let text = format!("{needed} MiB are needed, and only {free} MiB are free");
    Err(failed(io::Error::new(io::ErrorKind::StorageFull, text)))
}

/// The result of recovery that a shard starts with.
pub struct RecoveredShard<D: Disk> {
    /// The log, ready for appends.
    pub log: Log<D>,
    /// The replicas in the log.
    pub found: RecoveredReplicas,
    /// The current manifest of the node.
    pub manifest: NodeManifest,
    /// The files of the manifest, for shard 0 only.
    pub manifest_files: Option<ManifestFiles<D>>,
    /// The node's copy of the table of nodes.
    pub nodes: NodeTableCopy<D>,
}
