//! Rewrites data that recovery may have read only from the page cache, to make sure that it is on disk.
//!
//! After a failed fsync, the kernel may keep pages in the cache and mark them as clean, although the disk lacks them.
//! Recovery would then see data that is not durable. If the node appended to the log after that data, a power failure
//! could destroy the new, acknowledged writes too. So this module writes the same bytes again, and syncs them. With
//! direct I/O, it rewrites nothing.

use crate::limits::SEGMENT_HEADER_BYTES;
use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, FileAccess};
use crate::storage::error::StorageError;
use crate::storage::format::segment::segment_path;
use crate::storage::manifest::{self, ManifestCopy, ManifestKind};
use crate::storage::recovery::analysis::chain::{Chain, Link};
use crate::storage::recovery::reading::read::read_tolerantly;
use crate::storage::recovery::reading::scan::{FoundBatch, batch_at};
use crate::storage::recovery::restarting::files::LogFiles;
use margay_types::mutant::{self, Mutant};
use std::io;
use std::path::Path;

/// Returns whether files are read through the page cache. Tests can switch on the deliberate bug `Mutant::CacheTrusted`
/// to skip the rewriting.
fn needs_rewrite(disk: &impl Disk) -> bool {
    disk.access() == FileAccess::Buffered && !mutant::is(Mutant::CacheTrusted)
}

/// Rewrites a manifest, which is a small metadata file that is stored in two copies. The copies are written one at a
/// time, and a damaged copy is skipped. The caller must ensure that nothing else is writing them.
pub(crate) async fn rewrite_manifest<D: Disk>(
    disk: &D,
    directory: &Path,
    kind: ManifestKind,
) -> Result<(), StorageError> {
    if !needs_rewrite(disk) {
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

/// Rewrites the last batches (writes) of the log, in log order. `chain` lists the batches that recovery has found.
///
/// Each batch's header names the last batch that was durable when it was written. Batches that are known in this way to
/// be durable are skipped, and so are damaged batches.
pub(super) async fn rewrite_tail<D: Disk>(
    log: &LogFiles<D>,
    chain: &Chain,
) -> Result<(), StorageError> {
    if !needs_rewrite(&log.disk) {
        return Ok(());
    }
    let found_batches = || chain.links.iter().filter_map(Link::kept);
    let last_durable = found_batches().map(|it| it.header.durable_sequence).max();
    for batch in
        found_batches().filter(|it| it.is_intact && Some(it.header.sequence) > last_durable)
    {
        rewrite_batch(log, batch).await?;
    }
    Ok(())
}

/// Reads `batch` again, and writes the same bytes back durably. Fails if the batch has changed or become unreadable
/// since recovery first read it.
async fn rewrite_batch<D: Disk>(log: &LogFiles<D>, batch: &FoundBatch) -> Result<(), StorageError> {
    let (segment, offset) = (batch.header.segment, batch.header.offset as usize);
    // The header of a segment (log file) is written together with its first batch, so rewrite both.
    let start = if offset == SEGMENT_HEADER_BYTES {
        0
    } else {
        offset
    };
    let buffer = Block::for_reading(batch.end() as usize - start);
    let file = log.open(segment.number).await?;
    let read = read_tolerantly(&log.disk, Some(file), start, buffer).await;
    let is_fully_read = read.first_unreadable.is_none();
    let reread = read.block.bytes().get(offset - start..);
    let reread = reread.and_then(|it| batch_at(it, offset, log.manifest.log_id, segment));
    if !is_fully_read || !reread.is_some_and(|(it, _)| it.is_intact && it.hash == batch.hash) {
        let lacks = || io::Error::other("the page cache showed a batch that the disk lacks");
        let error = read.shortage.unwrap_or_else(lacks);
        let path = segment_path(&log.directory, segment.number);
        return Err(StorageError::io("read", &path, error));
    }
    log.write(segment.number, start as u64, read.block.as_slice())
        .await
}
