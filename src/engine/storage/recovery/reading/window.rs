//! Reads batches (the log's durable writes) from the log's files, which are called segments.
//!
//! All shards of a node recover at once, so holding a whole segment in memory for each would take gigabytes on a large
//! server. Instead, a segment is read in *pieces* of `SCAN_READ_BYTES`. The *window* consists of the pieces that the
//! last requested range touches, and the buffers of earlier pieces are reused.
//!
//! ```text
//!   segment  ├────────┼────────┼════════┼════════┼╌╌╌╌╌╌╌╌┼╌╌╌╌╌╌╌╌┼────────┤
//!                                    └ batch ┘    reads in flight
//! ```

use crate::limits::{SCAN_READ_BYTES, SCAN_READS_MAX};
use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::device::read_queue::{ReadQueue, contiguous};
use crate::storage::device::retried_read::is_process_error;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::LogManifest;
use crate::storage::format::names::SegmentName;
use crate::storage::format::segment::segment_path;
use crate::storage::recovery::reading::read::{TolerantRead, read_tolerantly};
use std::collections::VecDeque;
use std::io;
use std::path::Path;

/// A range of bytes in a segment (a file of the log), usually those of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// The segment that contains the range.
    pub segment: SegmentName,
    /// The offset of the range in the segment.
    pub offset: u32,
    /// The length of the range in bytes. For a batch, this includes its padding.
    pub length: u32,
}

/// A buffered reader for the segment files of a log. It is efficient for ranges that are requested in log order.
pub struct ReadWindow<'a, D: Disk> {
    disk: &'a D,
    directory: &'a Path,
    manifest: &'a LogManifest,
    /// The number of the current segment.
    number: Option<u32>,
    /// The file of the current segment, or `None` if it could not be opened.
    file: Option<D::File>,
    /// The lowest offset in the current segment that was found to be unreadable.
    first_unreadable: Option<usize>,
    /// The offset in the segment of the first of `pieces`.
    start: usize,
    pieces: VecDeque<Block>,
    /// The reads of the pieces that follow `pieces`.
    reads: ReadQueue<'a, TolerantRead>,
    reads_max: usize,
    free_buffers: Vec<Block>,
    /// A copy of the last requested range, if it lies in several pieces.
    joined: Vec<u8>,
    process_error: Option<StorageError>,
}

impl<'a, D: Disk> ReadWindow<'a, D> {
    /// Creates a window that reads one piece at a time, and only when the piece is needed.
    pub fn new(disk: &'a D, directory: &'a Path, manifest: &'a LogManifest) -> Self {
        Self {
            disk,
            directory,
            manifest,
            number: None,
            file: None,
            first_unreadable: None,
            start: 0,
            pieces: VecDeque::new(),
            reads: ReadQueue::default(),
            reads_max: 1,
            free_buffers: Vec::new(),
            joined: Vec::new(),
            process_error: None,
        }
    }

    /// Makes the window keep `SCAN_READS_MAX` reads in flight. This suits a caller that reads whole segments while the
    /// log is not being written.
    pub(crate) fn with_read_ahead(mut self) -> Self {
        self.reads_max = SCAN_READS_MAX;
        self
    }

    /// Returns the error if a segment could not be opened or read because this process lacks permission or resources.
    /// Such a segment reads as zeros. The caller must not treat it as lost, because the file may be intact.
    pub(crate) fn process_error(&self) -> Option<StorageError> {
        self.process_error.clone()
    }

    pub(crate) fn log_id(&self) -> u32 {
        self.manifest.log_id
    }

    pub(crate) fn segment_bytes(&self) -> usize {
        usize::try_from(self.manifest.segment_bytes).unwrap_or(usize::MAX)
    }

    /// Returns the lowest offset that was unreadable, among the pieces that were needed since the window moved to the
    /// current segment.
    pub(crate) fn first_unreadable(&self) -> Option<usize> {
        self.first_unreadable
    }

    /// Returns whether the file of the current segment could be opened, and has at least the size of a segment.
    pub(crate) async fn check_full_size(&mut self) -> bool {
        let Some(file) = &self.file else { return false };
        match self.disk.size_bytes(file).await {
            Ok(size) => size >= self.manifest.segment_bytes,
            Err(error) => {
                self.note_error("measure", error);
                false
            }
        }
    }

    /// Keeps the error of an operation on the current segment, if it says nothing about the segment itself.
    fn note_error(&mut self, operation: &'static str, error: io::Error) {
        if let Some(number) = self.number.filter(|_| is_process_error(&error)) {
            let path = segment_path(self.directory, number);
            self.process_error = Some(StorageError::io(operation, &path, error));
        }
    }

    /// Reads the byte range `extent` of a segment. Unreadable parts are returned as zeros. The result is shorter than
    /// requested if the range reaches beyond the end of the segment.
    pub async fn bytes(&mut self, extent: &Extent) -> &[u8] {
        self.open(extent.segment.number).await;
        let offset = extent.offset as usize;
        let end = offset.saturating_add(extent.length as usize);
        let end = end.min(self.segment_bytes());
        if offset >= end {
            return &[];
        }
        self.move_to(offset - offset % SCAN_READ_BYTES);
        while self.end() < end {
            self.read_next_piece().await;
        }
        let pieces = self.pieces.iter().map(Block::bytes);
        contiguous(pieces, offset - self.start, end - offset, &mut self.joined)
    }

    /// Makes segment `number` the current segment, unless it is already.
    pub(crate) async fn open(&mut self, number: u32) {
        if self.number == Some(number) {
            return;
        }
        self.restart_at(0);
        let path = segment_path(self.directory, number);
        let opened = self.disk.open(&path, OpenMode::Existing).await;
        (self.number, self.first_unreadable) = (Some(number), None);
        self.file = opened.map_err(|error| self.note_error("open", error)).ok();
    }

    /// Returns the offset of the piece that follows the window.
    fn end(&self) -> usize {
        self.start + self.pieces.len() * SCAN_READ_BYTES
    }

    /// Makes the window begin with the piece at offset `start`.
    fn move_to(&mut self, start: usize) {
        if !(self.start..=self.end()).contains(&start) {
            return self.restart_at(start);
        }
        let passed = self.pieces.drain(..(start - self.start) / SCAN_READ_BYTES);
        self.free_buffers.extend(passed);
        self.start = start;
    }

    /// Empties the window, and cancels the reads in flight.
    fn restart_at(&mut self, start: usize) {
        self.free_buffers.extend(self.pieces.drain(..));
        (self.start, self.reads) = (start, ReadQueue::default());
    }

    /// Starts as many reads as are allowed, and extends the window by one piece. The segment must have that piece.
    async fn read_next_piece(&mut self) {
        let offsets = (self.end()..self.segment_bytes()).step_by(SCAN_READ_BYTES);
        for offset in offsets.take(self.reads_max).skip(self.reads.len()) {
            let length = SCAN_READ_BYTES.min(self.segment_bytes() - offset);
            let reused = self.free_buffers.pop();
            let reused = reused.filter(|it| it.written_bytes() == length);
            let buffer = reused.unwrap_or_else(|| Block::for_reading(length));
            let read = read_tolerantly(self.disk, self.file.clone(), offset, buffer);
            self.reads.push(read);
        }
        let read = self.reads.next().await;
        let read = read.expect("a read was started for the next piece");
        let unreadable = self.first_unreadable.into_iter();
        self.first_unreadable = unreadable.chain(read.first_unreadable).min();
        if let Some(error) = read.shortage {
            self.note_error("read", error);
        }
        self.pieces.push_back(read.block);
    }
}
