//! Slowly removes the file of a surplus *spare*. A spare is an empty, preallocated *segment* (file of the log). The
//! file is already *unlisted*: the manifest, the log's list of segments, no longer names it.
//!
//! With the mount option `discard`, the file system passes freed space on to the device, and durable writes wait
//! meanwhile. Removing a large file at once would therefore stall the log. So the space is freed in small pieces, by
//! punching holes with pauses in between. There is no hurry as long as the disk has plenty of space.
//!
//! The first piece contains the file's header. So an interrupted removal leaves an unlisted file that starts with
//! zeros, and so does an interrupted creation. After a restart, the log removes such files, and leaves other unlisted
//! files alone. If a crash undoes the first hole, the file still has its header and is not removed. It stays until a
//! new segment with the same number replaces it.

use crate::limits::{REMOVE_STEP_BYTES, SEGMENT_HEADER_BYTES, SURPLUS_DIVISOR};
use crate::storage::device::block::{Block, is_all_zeros};
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::format::segment::{segment_number, segment_path};
use std::io;
use std::path::Path;
use std::time::Duration;

/// A segment that is being removed.
#[derive(Debug)]
pub(crate) struct SurplusSegment<F> {
    number: u32,
    file: F,
    /// The number of bytes at the start of the file whose space has been freed.
    freed_bytes: u64,
}

/// Returns whether the surplus spares are so large, relative to the free disk space, that their removal should be sped
/// up.
pub(crate) fn is_space_needed(surplus_bytes: u64, free_bytes: u64) -> bool {
    surplus_bytes > free_bytes / SURPLUS_DIVISOR
}

/// Waits until the pauses that other shards have booked for their removals are over, and books `pause`. The shards
/// of a node thus remove files no faster together than one shard does alone. The caller must sleep for `pause` itself.
///
/// With many shards, the wait can be long. It ends early if `is_urgent` returns `true`, which is checked at intervals
/// of `pause`. Nothing is booked if the removal is urgent from the start.
pub(crate) async fn wait_for_turn(disk: &impl Disk, pause: Duration, is_urgent: impl Fn() -> bool) {
    if is_urgent() || pause.is_zero() {
        return;
    }
    let mut remaining = disk.background().book_removal(pause);
    while !remaining.is_zero() && !is_urgent() && disk.pause(remaining.min(pause)).await.is_ok() {
        remaining = remaining.saturating_sub(pause);
    }
}

impl<F> SurplusSegment<F> {
    pub(crate) fn new(number: u32, file: F) -> Self {
        Self {
            number,
            file,
            freed_bytes: 0,
        }
    }

    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    /// Finds a segment file that is not listed and starts with zeros. Files that cannot be read are skipped.
    pub(crate) async fn find_orphan<D: Disk<File = F>>(
        disk: &D,
        directory: &Path,
        is_listed: impl Fn(u32) -> bool,
    ) -> Option<Self> {
        let names = disk.list(directory).await.ok()?;
        let numbers = names.iter().filter_map(|name| segment_number(name));
        for number in numbers.filter(|number| !is_listed(*number)) {
            let path = segment_path(directory, number);
            let Ok(file) = disk.open(&path, OpenMode::Existing).await else {
                continue;
            };
            let header = Block::for_reading(SEGMENT_HEADER_BYTES);
            let (read, header) = disk.read(&file, 0, header).await;
            if read.is_ok_and(|length| is_all_zeros(&header.bytes()[..length])) {
                return Some(Self::new(number, file));
            }
        }
        None
    }

    /// Frees the next piece of the file, and pauses. Returns `true` if another piece should follow, and `false` if the
    /// caller should remove the file now.
    pub(crate) async fn shrink<D: Disk<File = F>>(
        &mut self,
        disk: &D,
        size_bytes: u64,
        pause: Duration,
    ) -> bool {
        let piece_bytes = (size_bytes - self.freed_bytes).min(REMOVE_STEP_BYTES);
        let punched = disk
            .punch_hole(&self.file, self.freed_bytes, piece_bytes)
            .await;
        self.freed_bytes += piece_bytes;
        // If the file system cannot punch holes, removing the file frees the space instead.
        punched.is_ok() && disk.pause(pause).await.is_ok() && self.freed_bytes < size_bytes
    }

    /// Removes the file, including any space that has not been freed yet.
    pub(crate) async fn remove<D: Disk<File = F>>(
        self,
        disk: &D,
        directory: &Path,
    ) -> io::Result<()> {
        let path = segment_path(directory, self.number);
        // Close the file before unlinking it. If the close came last, it would free the remaining space, and would
        // block this thread meanwhile.
        drop(self);
        disk.remove(&path).await
    }
}
