//! Prepares a simulated node for serving: formats its virtual disk, and recovers the logs of its shards at each start.

use crate::disk::virtual_disk::VirtualDisk;
use margay_engine::shard::{BootError, BootTarget, Process, RecoveredShard, boot, prepare};
use margay_engine::storage::manifest::{ManifestCopy, ManifestKind};
use margay_engine::storage::node_manifest::NodeManifest;
use margay_engine::storage::{Block, Disk, LogOptions, OpenMode};
use margay_types::{Incarnation, ShardId};
use std::io;
use std::path::{Path, PathBuf};

/// Returns the path of the data directory on a node's virtual disk.
fn data_directory() -> PathBuf {
    PathBuf::from("data")
}

/// Boots a node: first reads and updates its manifest (the file with the node's identity and the list of its logs), and
/// then recovers the log of each shard.
pub(crate) async fn boot_node(
    disk: &VirtualDisk,
    process: Process,
    options: LogOptions,
) -> Result<Vec<RecoveredShard<VirtualDisk>>, BootError> {
    let data = data_directory();
    let node = prepare(disk, &data, process, options).await?;
    let (manifest, mut files) = (node.manifest, Some(node.files));
    let mut recovered = Vec::new();
    for shard in (0..process.shard_count).map(ShardId::new) {
        let location = BootTarget { data: &data, shard };
        let disk = disk.for_shard(shard);
        let manifest = (manifest.clone(), files.take());
        recovered.push(boot(&disk, location, manifest, options).await?);
    }
    Ok(recovered)
}

/// Formats a data directory on `disk`, for a node that belongs to no cluster yet. Writes both copies of the manifest,
/// which holds the node's identity, `incarnation`.
///
/// # Errors
/// Fails if an operation of the disk fails.
pub async fn format_data_directory<D: Disk>(disk: D, incarnation: Incarnation) -> io::Result<()> {
    let copy = ManifestCopy {
        counter: 1,
        body: NodeManifest::blank(incarnation).encode(),
    };
    let bytes = copy.encode(ManifestKind::Node);
    disk.create_directory(&data_directory()).await?;
    for name in ["manifest.a", "manifest.b"] {
        let file = disk
            .open(&data_directory().join(name), OpenMode::New)
            .await?;
        disk.allocate(&file, bytes.len() as u64).await?;
        disk.write(&file, 0, Block::copy_of(&bytes).as_slice())
            .await?;
        disk.sync(&file).await?;
    }
    disk.sync_directory(&data_directory()).await?;
    disk.sync_directory(Path::new("")).await
}
