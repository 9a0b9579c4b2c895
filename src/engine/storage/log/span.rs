//! Reads a byte range of a segment (log file) with the alignment that direct I/O requires.

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::device::block::Block;
use crate::storage::device::disk::Disk;
use crate::storage::device::retried_read::read_with_retries;
use crate::storage::error::StorageError;
use std::ops::Range;
use std::rc::Rc;

/// A byte range of a segment. `_pin` prevents the segment's file from being reused while the span exists.
#[derive(Clone)]
pub(super) struct SegmentSpan<F> {
    pub(super) file: F,
    pub(super) segment: u32,
    /// The sequence of the segment's first batch. It distinguishes the uses of a file, even if the file was removed and
    /// created again.
    pub(super) first_sequence: u64,
    pub(super) offset: u32,
    pub(super) length: u32,
    pub(super) _pin: Rc<()>,
}

impl<F: Clone> SegmentSpan<F> {
    /// Returns a span for another range of the same segment. `offset` counts from the start of the segment.
    pub(super) fn part(&self, offset: u32, length: u32) -> Self {
        Self {
            offset,
            length,
            ..self.clone()
        }
    }

    /// Returns the offsets of the span, extended to aligned boundaries.
    pub(super) fn aligned(&self) -> Range<u32> {
        let unit = u32::try_from(WRITE_UNIT_BYTES).expect("a write unit is small");
        self.offset / unit * unit..(self.offset + self.length).next_multiple_of(unit)
    }

    /// Reads the span, extended to aligned boundaries. Returns the buffer (a `Block`), and the offset in it at which
    /// the span starts.
    pub(super) async fn read<D: Disk<File = F>>(
        &self,
        disk: &D,
    ) -> Result<(Block, usize), StorageError> {
        let aligned = self.aligned();
        let (start, wanted) = (u64::from(aligned.start), aligned.len());
        let (result, block) =
            read_with_retries(disk, &self.file, start, Block::for_reading(wanted)).await;
        let unreadable = |cause: std::io::Error| StorageError::Unreadable {
            segment: self.segment,
            offset_bytes: start,
            cause: cause.into(),
        };
        if result.map_err(unreadable)? < wanted {
            return Err(unreadable(std::io::ErrorKind::UnexpectedEof.into()));
        }
        Ok((block, (self.offset - aligned.start) as usize))
    }
}
