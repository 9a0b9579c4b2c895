//! Reads a part of a segment (a file of the log), tolerating read errors.
//!
//! One bad sector should not make its neighbours unreadable. So if a large read fails, its range is read again in
//! units of `WRITE_UNIT_BYTES`, and the units that still fail are returned as zeros.

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::device::block::Block;
use crate::storage::device::disk::Disk;
use crate::storage::device::retried_read::{is_shortage, read_with_retries};
use std::io;

/// The result of `read_tolerantly`.
pub(crate) struct TolerantRead {
    /// The bytes that were read. Unreadable parts are zeros.
    pub(crate) block: Block,
    /// The offset in the file of the first unit that could not be read.
    pub(crate) first_unreadable: Option<usize>,
    /// The error of a read that has failed for lack of memory. The unreadable parts may then be intact.
    pub(crate) shortage: Option<io::Error>,
}

/// Overwrites all of `block` with the file's bytes from offset `start`, and with zeros where reading fails. `file` is
/// `None` if the file could not be opened.
pub(crate) async fn read_tolerantly<D: Disk>(
    disk: &D,
    file: Option<D::File>,
    start: usize,
    block: Block,
) -> TolerantRead {
    let Some(file) = file else {
        return TolerantRead::of_nothing(block, start, None);
    };
    let (result, mut block) = read_with_retries(disk, &file, start as u64, block).await;
    let first_unreadable = match result {
        Ok(count) if count >= block.written_bytes() => Ok(None),
        Err(error) if is_shortage(&error) => Err(error),
        _ => read_units(disk, &file, start, block.bytes_mut()).await,
    };
    match first_unreadable {
        Ok(first_unreadable) => TolerantRead {
            block,
            first_unreadable,
            shortage: None,
        },
        Err(error) => TolerantRead::of_nothing(block, start, Some(error)),
    }
}

impl TolerantRead {
    fn of_nothing(mut block: Block, start: usize, shortage: Option<io::Error>) -> Self {
        block.bytes_mut().fill(0);
        Self {
            block,
            first_unreadable: Some(start),
            shortage,
        }
    }
}

/// Fills `into` in reads of `WRITE_UNIT_BYTES`, and with zeros where reading fails. Returns the offset in the file of
/// the first unit that could not be read. Fails if a read lacks memory.
async fn read_units<D: Disk>(
    disk: &D,
    file: &D::File,
    offset: usize,
    into: &mut [u8],
) -> io::Result<Option<usize>> {
    let mut first_unreadable = None;
    let mut buffer = Block::for_reading(WRITE_UNIT_BYTES);
    for (unit, target) in into.chunks_mut(WRITE_UNIT_BYTES).enumerate() {
        let at = offset + unit * WRITE_UNIT_BYTES;
        let (result, returned) = read_with_retries(disk, file, at as u64, buffer).await;
        buffer = returned;
        match (result, buffer.bytes().get(..target.len())) {
            (Ok(count), Some(read)) if count >= target.len() => target.copy_from_slice(read),
            (Err(error), _) if is_shortage(&error) => return Err(error),
            _ => {
                // The target may still hold the bytes of an earlier read.
                target.fill(0);
                first_unreadable.get_or_insert(at);
            }
        }
    }
    Ok(first_unreadable)
}
