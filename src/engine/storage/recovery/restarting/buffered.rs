//! Rewrites data that recovery may have read only from the page cache, to make sure that it is on disk.
//!
//! After a failed fsync, the kernel may keep pages in the cache and mark them as clean, although the disk lacks them.
//! Recovery would then see data that is not durable. If the node built on that data, a power failure could destroy
//! later acknowledged writes too. So the same bytes are written again, and synced. With direct I/O, these functions do
//! nothing.

use crate::limits::SEGMENT_HEADER_BYTES;
use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, FileAccess};
use crate::storage::error::StorageError;
use crate::storage::format::segment::segment_path;
use crate::storage::manifest::{self, ManifestCopy, ManifestKind};
use crate::storage::recovery::analysis::chain::{Chain, Link};
use crate::storage::recovery::reading::read::read_into;
use crate::storage::recovery::reading::scan::{FoundBatch, batch_at};
use crate::storage::recovery::restarting::files::LogFiles;
use margay_types::mutant::{self, Mutant};
use std::io;
use std::path::Path;

fn is_needed(disk: &impl Disk) -> bool {
    disk.access() == FileAccess::Buffered && !mutant::is(Mutant::CacheTrusted)
}

/// Rewrites the intact copies of a manifest (a small metadata file that is stored twice), one at a time. The caller
/// must ensure that nothing else is writing them.
pub(crate) async fn rewrite_manifest<D: Disk>(
    disk: &D,
    directory: &Path,
    kind: ManifestKind,
) -> Result<(), StorageError> {
    if !is_needed(disk) {
        return Ok(());
    }
    for path in manifest::paths(directory, kind) {
        let bytes = manifest::read_file(disk, &path, kind.file_bytes()).await?;
        if let Some(bytes) = bytes.filter(|it| ManifestCopy::parse(kind, it).is_ok()) {
            let written = manifest::write_file(disk, &path, &bytes).await;
            written.map_err(|error| StorageError::io("write", &path, error))?;
        }
    }
    Ok(())
}

/// Rewrites the last batches (writes) of the log, in log order. Each batch's header says up to which batch the log was
/// durable when it was written. Only the intact batches after the highest such point are rewritten.
pub(super) async fn rewrite_tail<D: Disk>(
    log: &LogFiles<D>,
    chain: &Chain,
) -> Result<(), StorageError> {
    if !is_needed(&log.disk) {
        return Ok(());
    }
    let kept = || chain.links.iter().filter_map(Link::kept);
    let covered = kept().map(|it| it.header.durable_sequence).max();
    for batch in kept().filter(|it| it.is_intact && Some(it.header.sequence) > covered) {
        rewrite_batch(log, batch).await?;
    }
    Ok(())
}

async fn rewrite_batch<D: Disk>(log: &LogFiles<D>, batch: &FoundBatch) -> Result<(), StorageError> {
    let (segment, offset) = (batch.header.segment, batch.header.offset as usize);
    // The header of a segment was written with its first batch.
    let start = if offset == SEGMENT_HEADER_BYTES {
        0
    } else {
        offset
    };
    let mut bytes = vec![0; batch.end() as usize - start];
    let file = log.open(segment.number).await?;
    let is_read = read_into(&log.disk, &file, start, &mut bytes).await;
    let again = bytes.get(offset - start..);
    let again = again.and_then(|it| batch_at(it, offset, log.manifest.log_id, segment));
    if !is_read || !again.is_some_and(|(it, _)| it.is_intact && it.hash == batch.hash) {
        let error = io::Error::other("the page cache showed a batch that the disk lacks");
        let path = segment_path(&log.directory, segment.number);
        return Err(StorageError::io("read", &path, error));
    }
    log.write(
        segment.number,
        start as u64,
        Block::copy_of(&bytes).as_slice(),
    )
    .await
}
