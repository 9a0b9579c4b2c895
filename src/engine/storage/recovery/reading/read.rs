//! Reads a part of a segment (a file of the log), tolerating read errors.
//!
//! One bad sector should not make its neighbours unreadable. So if a large read fails, its range is read again in
//! units of `WRITE_UNIT_BYTES`, and the units that still fail are returned as zeros.

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::device::block::Block;
use crate::storage::device::disk::Disk;
use std::io;

/// The Linux error number for too many open files in this process.
const EMFILE: i32 = 24;
/// The Linux error number for too many open files in the whole system.
const ENFILE: i32 = 23;

/// The result of `read_tolerantly`.
pub(crate) struct TolerantRead {
    /// The bytes that were read. Unreadable parts are zeros.
    pub(crate) block: Block,
    /// The offset in the file of the first unit that could not be read.
    pub(crate) first_unreadable: Option<usize>,
}

/// Returns whether the error concerns this process or its environment, and not the file's content. Examples are missing
/// permissions, a read-only mount and too many open files.
pub(crate) fn is_process_error(error: &io::Error) -> bool {
    let is_out_of_descriptors = matches!(error.raw_os_error(), Some(ENFILE | EMFILE));
    is_out_of_descriptors
        || matches!(
            error.kind(),
            io::ErrorKind::PermissionDenied
                | io::ErrorKind::ReadOnlyFilesystem
                | io::ErrorKind::OutOfMemory
        )
}

/// Overwrites all of `block` with the file's bytes from offset `start`, and with zeros where reading fails. `file` is
/// `None` if the file could not be opened.
pub(crate) async fn read_tolerantly<D: Disk>(
    disk: &D,
    file: Option<D::File>,
    start: usize,
    mut block: Block,
) -> TolerantRead {
    let Some(file) = file else {
        block.bytes_mut().fill(0);
        return TolerantRead {
            block,
            first_unreadable: Some(start),
        };
    };
    let (result, mut block) = disk.read(&file, start as u64, block).await;
    let first_unreadable = match result {
        Ok(count) if count >= block.written_bytes() => None,
        _ => read_units(disk, &file, start, block.bytes_mut()).await,
    };
    TolerantRead {
        block,
        first_unreadable,
    }
}

/// Fills `into` in reads of `WRITE_UNIT_BYTES`, and with zeros where reading fails. Returns the offset in the file of
/// the first unit that could not be read.
async fn read_units<D: Disk>(
    disk: &D,
    file: &D::File,
    offset: usize,
    into: &mut [u8],
) -> Option<usize> {
    let mut first_unreadable = None;
    let mut buffer = Block::for_reading(WRITE_UNIT_BYTES);
    for (unit, target) in into.chunks_mut(WRITE_UNIT_BYTES).enumerate() {
        let at = offset + unit * WRITE_UNIT_BYTES;
        let (result, returned) = disk.read(file, at as u64, buffer).await;
        buffer = returned;
        match (result, buffer.bytes().get(..target.len())) {
            (Ok(count), Some(read)) if count >= target.len() => target.copy_from_slice(read),
            _ => {
                // The target may still hold the bytes of an earlier read.
                target.fill(0);
                first_unreadable.get_or_insert(at);
            }
        }
    }
    first_unreadable
}
