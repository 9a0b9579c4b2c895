//! Reads whole segments in large pieces, and continues after pieces that cannot be read.

use crate::limits::{SEGMENT_HEADER_BYTES, WRITE_UNIT_BYTES};
use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::error::StorageError;
use crate::storage::format::names::SegmentName;
use crate::storage::format::segment::{SegmentError, SegmentHeader, segment_path};
use std::io;
use std::path::Path;

/// Error numbers of the kernel when the process, or the whole machine, has too many open files.
const EMFILE: i32 = 24;
const ENFILE: i32 = 23;

/// Bytes of one read while scanning. This is enough to use the full bandwidth of a device.
const READ_BYTES: usize = 1 << 20;
const _: () = assert!(READ_BYTES.is_multiple_of(WRITE_UNIT_BYTES));

/// The bytes of a segment. Unreadable parts are zeros.
#[derive(Debug)]
pub(crate) struct SegmentBytes {
    /// The content of the file, always with the full size.
    pub(crate) bytes: Vec<u8>,
    /// Does the file exist, with at least the expected size?
    pub(crate) exists: bool,
    /// Could the whole file be read?
    pub(crate) is_readable: bool,
    /// Could the segment's header be read?
    pub(crate) is_header_readable: bool,
}

impl SegmentBytes {
    /// The header, if it has the expected log id, number and generation.
    ///
    /// # Errors
    /// If a newer version wrote the header.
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

    /// Like [`Self::reads_as_spare`], for a segment whose rest cannot be read. The header is written together with the
    /// first batch, so it is enough to look at the header.
    pub(crate) fn begins_as_spare(&self, name: SegmentName) -> bool {
        self.is_header_readable && self.reads_as_spare(name)
    }

    /// Does the segment look unused in this generation? That is the case if it is blank or has an intact header of an
    /// earlier generation.
    pub(crate) fn reads_as_spare(&self, name: SegmentName) -> bool {
        match SegmentHeader::parse(&self.bytes) {
            Ok(header) => header.name.generation < name.generation,
            Err(SegmentError::Blank) => true,
            Err(_) => false,
        }
    }
}

/// Reads a segment. A missing or short file is not an error here. What the file held decides.
///
/// # Errors
/// If the file exists but we may not open it. That says nothing about its content, which must not be treated as lost.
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
                exists: false,
                is_readable: false,
                is_header_readable: false,
            });
        }
    };
    let exists = disk
        .size_bytes(&file)
        .await
        .is_ok_and(|size| size >= size_bytes);
    let is_readable = read_into(disk, &file, 0, &mut bytes).await;
    let header = &mut bytes[..SEGMENT_HEADER_BYTES];
    let is_header_readable = is_readable || read_into(disk, &file, 0, header).await;
    Ok(SegmentBytes {
        bytes,
        exists,
        is_readable,
        is_header_readable,
    })
}

/// Does the error concern this process and not the file? Examples are permissions, a read-only mount and too many open
/// files.
pub(crate) fn is_process_error(error: &io::Error) -> bool {
    let is_used_up = matches!(error.raw_os_error(), Some(ENFILE | EMFILE));
    is_used_up
        || matches!(
            error.kind(),
            io::ErrorKind::PermissionDenied
                | io::ErrorKind::ReadOnlyFilesystem
                | io::ErrorKind::OutOfMemory
        )
}

/// Reads from offset `start` on in large pieces, and leaves zeros where that fails. Returns whether everything could be
/// read.
pub(crate) async fn read_into<D: Disk>(
    disk: &D,
    file: &D::File,
    start: usize,
    into: &mut [u8],
) -> bool {
    let mut is_complete = true;
    let mut buffer = Block::for_reading(READ_BYTES.min(into.len()));
    for (piece, target) in into.chunks_mut(READ_BYTES).enumerate() {
        let offset = start + piece * READ_BYTES;
        let (result, returned) = disk.read(file, offset as u64, buffer).await;
        buffer = returned;
        match (result, buffer.bytes().get(..target.len())) {
            (Ok(count), Some(read)) if count >= target.len() => target.copy_from_slice(read),
            _ => is_complete &= read_units(disk, file, offset, target).await,
        }
    }
    is_complete
}

/// Reads a piece one write unit at a time, and leaves zeros where that fails. Returns whether everything could be read.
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
