//! Reads a whole segment (a file of the log) into memory, tolerating read errors.
//!
//! One bad sector should not make the rest of the file unreadable. So if a large read fails, its range is read again in
//! units of `WRITE_UNIT_BYTES`, and the units that still fail are left as zeros.
//!
//! Segment files are reused. A `SegmentName` consists of the file's number and its *generation*, which increases with
//! each reuse. A *spare* is a segment to which the log has written no records in its current generation.

use crate::limits::{SEGMENT_HEADER_BYTES, WRITE_UNIT_BYTES};
use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::error::StorageError;
use crate::storage::format::names::SegmentName;
use crate::storage::format::segment::{SegmentError, SegmentHeader, segment_path};
use std::io;
use std::path::Path;

/// The Linux error number for too many open files in this process.
const EMFILE: i32 = 24;
/// The Linux error number for too many open files in the whole system.
const ENFILE: i32 = 23;

/// The size of one read. It is large enough to use the full bandwidth of a device.
const READ_BYTES: usize = 1 << 20;
const _: () = assert!(READ_BYTES.is_multiple_of(WRITE_UNIT_BYTES));

/// The bytes of a segment. Unreadable parts are zeros.
#[derive(Debug)]
pub(crate) struct SegmentBytes {
    /// The content of the file, padded with zeros to the expected size of a segment.
    pub(crate) bytes: Vec<u8>,
    /// Whether the file could be opened, and has at least the expected size.
    pub(crate) has_full_size: bool,
    /// Whether the whole file could be read.
    pub(crate) is_readable: bool,
    /// Whether the segment's header could be read.
    pub(crate) is_header_readable: bool,
}

impl SegmentBytes {
    /// Returns the segment's header, if it is intact and has the expected log id, number and generation.
    ///
    /// # Errors
    /// Fails if a newer version of Margay wrote the header.
    pub(crate) fn header(
        &self,
        log_id: u32,
        name: SegmentName,
    ) -> Result<Option<SegmentHeader>, StorageError> {
        match SegmentHeader::parse(&self.bytes) {
            Ok(header) => Ok((header.log_id == log_id && header.name == name).then_some(header)),
            Err(cause @ SegmentError::Newer { .. }) => Err(StorageError::Segment {
                segment: name.number,
                cause,
            }),
            Err(_) => Ok(None),
        }
    }

    /// Returns whether the segment's header is readable, and identifies the segment as a spare. The rest of the file
    /// need not be readable: if any data had been written, a new header would have been written with it.
    pub(crate) fn has_readable_spare_header(&self, name: SegmentName) -> bool {
        self.is_header_readable && self.looks_like_spare(name)
    }

    /// Returns whether the segment looks like a spare: its header is blank, or is an intact header of an earlier
    /// generation. Beware that an unreadable header is left as zeros, and so looks blank too.
    pub(crate) fn looks_like_spare(&self, name: SegmentName) -> bool {
        match SegmentHeader::parse(&self.bytes) {
            Ok(header) => header.name.generation < name.generation,
            Err(SegmentError::Blank) => true,
            Err(_) => false,
        }
    }
}

/// Reads a segment. A missing or short file is not an error, because the consequences depend on what the file held.
///
/// # Errors
/// Fails if the file cannot be opened for a reason that concerns this process (see `is_process_error`). The file's
/// content may be intact then, and must not be treated as lost.
pub(crate) async fn read_segment<D: Disk>(
    disk: &D,
    directory: &Path,
    number: u32,
    size_bytes: u64,
) -> Result<SegmentBytes, StorageError> {
    let size = usize::try_from(size_bytes).expect("a segment has at most 2 GiB");
    let mut bytes = vec![0; size.max(SEGMENT_HEADER_BYTES)];
    let path = segment_path(directory, number);
    let file = match disk.open(&path, OpenMode::Existing).await {
        Ok(file) => file,
        Err(error) if is_process_error(&error) => {
            return Err(StorageError::io("open", &path, error));
        }
        Err(_) => {
            return Ok(SegmentBytes {
                bytes,
                has_full_size: false,
                is_readable: false,
                is_header_readable: false,
            });
        }
    };
    let has_full_size = disk
        .size_bytes(&file)
        .await
        .is_ok_and(|size| size >= size_bytes);
    let is_readable = read_into(disk, &file, 0, &mut bytes).await;
    let header = &mut bytes[..SEGMENT_HEADER_BYTES];
    let is_header_readable = is_readable || read_into(disk, &file, 0, header).await;
    Ok(SegmentBytes {
        bytes,
        has_full_size,
        is_readable,
        is_header_readable,
    })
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

/// Fills `into` from offset `start` of the file, in large reads, and leaves zeros where reading fails. Returns whether
/// everything could be read.
pub(crate) async fn read_into<D: Disk>(
    disk: &D,
    file: &D::File,
    start: usize,
    into: &mut [u8],
) -> bool {
    let mut is_complete = true;
    let mut buffer = Block::for_reading(READ_BYTES.min(into.len()));
    for (chunk_number, target) in into.chunks_mut(READ_BYTES).enumerate() {
        let offset = start + chunk_number * READ_BYTES;
        let (result, returned) = disk.read(file, offset as u64, buffer).await;
        buffer = returned;
        match (result, buffer.bytes().get(..target.len())) {
            (Ok(count), Some(read)) if count >= target.len() => target.copy_from_slice(read),
            _ => is_complete &= read_units(disk, file, offset, target).await,
        }
    }
    is_complete
}

/// Fills `into` in reads of `WRITE_UNIT_BYTES`, and leaves zeros where reading fails. Returns whether everything could
/// be read.
async fn read_units<D: Disk>(disk: &D, file: &D::File, offset: usize, into: &mut [u8]) -> bool {
    let mut is_complete = true;
    let mut buffer = Block::for_reading(WRITE_UNIT_BYTES);
    for (unit, target) in into.chunks_mut(WRITE_UNIT_BYTES).enumerate() {
        let at = offset + unit * WRITE_UNIT_BYTES;
        let (result, returned) = disk.read(file, at as u64, buffer).await;
        buffer = returned;
        match (result, buffer.bytes().get(..target.len())) {
            (Ok(count), Some(read)) if count >= target.len() => target.copy_from_slice(read),
            _ => is_complete = false,
        }
    }
    is_complete
}
