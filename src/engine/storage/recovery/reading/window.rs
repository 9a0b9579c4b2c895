//! Reads batches (the log's durable writes) from the log's files, which are called segments. The reads go through the
//! *window*, a buffer that holds a few mebibytes of one segment.
//!
//! Callers mostly read batches in log order. So each disk read also fetches the bytes after the requested batch, and
//! the window moves only when a requested batch is not completely inside it.
//!
//! ```text
//!   segment  ├──────────────┼═══════ window ════════┼──────────────────┤
//!                           ^ requested batch
//! ```

use crate::limits::BATCH_BYTES_MAX;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::LogManifest;
use crate::storage::format::segment::segment_path;
use crate::storage::recovery::reading::read::{is_process_error, read_into};
use crate::storage::recovery::reading::scan::Extent;
use std::io;
use std::path::Path;

/// The size of the window. It holds the largest possible batch, or many small batches.
const WINDOW_BYTES: usize = 2 * BATCH_BYTES_MAX;

/// A buffered reader for the segment files of a log.
pub struct ReadWindow<'a, D: Disk> {
    disk: &'a D,
    directory: &'a Path,
    manifest: &'a LogManifest,
    /// The number of the current segment, and its file. The inner `None` means that the file could not be opened.
    file: Option<(u32, Option<D::File>)>,
    /// The offset in the segment at which the window starts.
    start: usize,
    /// The content of the window.
    bytes: Vec<u8>,
    open_error: Option<StorageError>,
}

impl<'a, D: Disk> ReadWindow<'a, D> {
    /// Creates a window without reading anything.
    pub fn new(disk: &'a D, directory: &'a Path, manifest: &'a LogManifest) -> Self {
        Self {
            disk,
            directory,
            manifest,
            file: None,
            start: 0,
            bytes: Vec::new(),
            open_error: None,
        }
    }

    /// Returns the error if a segment could not be opened because this process lacks permission or resources. Such a
    /// segment reads as zeros. The caller must not treat it as lost, because the file may be intact.
    pub(crate) fn open_error(&self) -> Option<StorageError> {
        self.open_error.clone()
    }

    pub(crate) fn log_id(&self) -> u32 {
        self.manifest.log_id
    }

    /// Reads the byte range `extent` of a segment. Unreadable parts are returned as zeros. The result is shorter than
    /// requested if the range reaches beyond the end of the segment.
    pub async fn bytes(&mut self, extent: &Extent) -> &[u8] {
        let (Ok(offset), Ok(length)) = (
            usize::try_from(extent.offset),
            usize::try_from(extent.length),
        ) else {
            return &[];
        };
        let is_in_window = self.file.as_ref().is_some_and(|(number, _)| {
            *number == extent.segment.number
                && self.start <= offset
                && offset + length <= self.start + self.bytes.len()
        });
        if !is_in_window {
            self.move_to(extent.segment.number, offset, length).await;
        }
        let from = offset - self.start;
        let end = (from + length).min(self.bytes.len());
        self.bytes.get(from..end).unwrap_or_default()
    }

    /// Refills the window from `offset` in segment `number`. The window gets at least `length` bytes, unless the
    /// segment ends earlier.
    async fn move_to(&mut self, number: u32, offset: usize, length: usize) {
        if self
            .file
            .as_ref()
            .is_none_or(|(current, _)| *current != number)
        {
            let path = segment_path(self.directory, number);
            let opened = self.disk.open(&path, OpenMode::Existing).await;
            if let Err(error) = &opened
                && is_process_error(error)
            {
                let error = io::Error::from(error.kind());
                self.open_error = Some(StorageError::io("open", &path, error));
            }
            self.file = Some((number, opened.ok()));
        }
        let segment_bytes = usize::try_from(self.manifest.segment_bytes).unwrap_or(usize::MAX);
        let rest_of_segment = segment_bytes.saturating_sub(offset);
        self.start = offset;
        self.bytes.clear();
        self.bytes
            .resize(rest_of_segment.min(length.max(WINDOW_BYTES)), 0);
        if let Some((_, Some(file))) = &self.file {
            read_into(self.disk, file, offset, &mut self.bytes).await;
        }
    }
}
