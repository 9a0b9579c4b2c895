//! *Scrubs* a segment (a file of the log): reads and verifies it while the log is running.
//!
//! A disk can corrupt stored data silently. If a scrub finds the damage early, the running replicas still have their
//! state in memory, and can write it to the log again. The module `log::damaged_segments` handles the damaged segments.

use crate::limits::SEGMENT_HEADER_BYTES;
use crate::storage::background::IoClass;
use crate::storage::device::disk::Disk;
use crate::storage::format::log_manifest::LogManifest;
use crate::storage::format::segment::SegmentHeader;
use crate::storage::log::damaged_segments::ScrubTarget;
use crate::storage::recovery::reading::scan::read_batch;
use crate::storage::recovery::reading::window::{Extent, ReadWindow};

/// The minimum number of bytes that a scrub verifies between two waits for the allowance for background I/O.
const BYTES_BETWEEN_PAUSES: u32 = 256 << 10;

/// Returns whether the segment's header and all of its batches (durable writes) are intact. A failed read or a missing
/// file counts as damage.
///
/// Returns `None` if the check could not be completed. Either this process lacks the permission or the resources to
/// open the segment, or a pause was cancelled during shutdown.
pub async fn is_intact<D: Disk>(disk: &D, target: &ScrubTarget) -> Option<bool> {
    // `ReadWindow` takes a manifest, but needs only the log's id and segment size from it.
    let manifest = LogManifest {
        log_id: target.log_id,
        segment_bytes: target.segment_bytes,
        segments: Vec::new(),
    };
    let mut window = ReadWindow::new(disk, &target.directory, &manifest);
    let mut offset = u32::try_from(SEGMENT_HEADER_BYTES).ok()?;
    let header = Extent {
        segment: target.name,
        offset: 0,
        length: offset,
    };
    if !SegmentHeader::parse(window.bytes(&header).await).is_ok_and(|it| it.name == target.name) {
        return window.process_error().is_none().then_some(false);
    }
    let mut last_pause_offset = offset;
    for sequence in target.first_sequence..=target.last_sequence {
        let found = read_batch(&mut window, target.name, offset as usize).await;
        let found = found.filter(|(batch, _)| batch.is_intact && batch.header.sequence == sequence);
        let Some((batch, _)) = found else {
            return window.process_error().is_none().then_some(false);
        };
        offset = batch.end();
        if offset - last_pause_offset >= BYTES_BETWEEN_PAUSES {
            let bytes = (offset - last_pause_offset) as usize;
            disk.pace(IoClass::Maintenance, bytes, || false)
                .await
                .ok()?;
            last_pause_offset = offset;
        }
    }
    Some(true)
}
