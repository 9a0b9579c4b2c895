//! A spare that is no longer listed, and whose room goes back to the file system piece by piece.
//!
//! With the mount option `discard` the file system passes freed space on to the device, and durable writes wait
//! meanwhile. Spares are left over after every burst, and nobody waits for their room as long as the disk has plenty.
//! So it is given back slowly.
//!
//! The first piece has the header. So a removal that a stop interrupts leaves a file that is unlisted and starts blank,
//! as an interrupted filling does. The next process life removes such files, and leaves other unlisted ones alone.
//! If a crash spares the header, the file stays until a new segment gets its number.

use crate::limits::{REMOVE_BYTES, REMOVE_PAUSES, SEGMENT_HEADER_BYTES, SURPLUS_SHARE};
use crate::storage::device::block::{Block, is_blank};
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
    /// The part at the start of the file that takes no room any more.
    freed_bytes: u64,
}

/// Is the room of surplus spares so much of what the disk has left that others may miss it?
pub(crate) fn is_space_needed(surplus_bytes: u64, free_bytes: u64) -> bool {
    surplus_bytes > free_bytes / SURPLUS_SHARE
}

/// The pause after each piece, given the one between the pieces of a filling.
pub(crate) fn pause_of(fill_pause: Duration, is_expedited: bool) -> Duration {
    match is_expedited {
        true => fill_pause / REMOVE_PAUSES,
        false => fill_pause * REMOVE_PAUSES,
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

    /// Finds a segment that is not listed and starts blank. What cannot be read stays.
    pub(crate) async fn find<D: Disk<File = F>>(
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
            if read.is_ok_and(|length| is_blank(&header.bytes()[..length])) {
                return Some(Self::new(number, file));
            }
        }
        None
    }

    /// Gives back one piece, and pauses. Returns whether to go on with another one.
    pub(crate) async fn shrink<D: Disk<File = F>>(
        &mut self,
        disk: &D,
        size_bytes: u64,
        pause: Duration,
    ) -> bool {
        let piece_bytes = (size_bytes - self.freed_bytes).min(REMOVE_BYTES);
        let punched = disk
            .punch_hole(&self.file, self.freed_bytes, piece_bytes)
            .await;
        self.freed_bytes += piece_bytes;
        // A file system that lacks this operation frees the room at the removal.
        punched.is_ok() && disk.pause(pause).await.is_ok() && self.freed_bytes < size_bytes
    }

    /// Removes the file, with whatever is left of it.
    pub(crate) async fn remove<D: Disk<File = F>>(
        self,
        disk: &D,
        directory: &Path,
    ) -> io::Result<()> {
        let path = segment_path(directory, self.number);
        // Whoever closes a removed file last frees what is left of it. That must not be the shard's thread.
        drop(self);
        disk.remove(&path).await
    }
}
