//! Reads a byte range of a segment (log file) with the alignment that direct I/O requires. Also caches reads that were
//! only partly consumed.

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::device::block::Block;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::memory::index::IndexItem;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The maximum total size of the reads in an `ItemReadCache`. Beyond this, the oldest reads are dropped.
const CACHED_BYTES_MAX: usize = 8 << 20;

/// A byte range of a segment. `_pin` prevents the segment's file from being reused while the span exists.
#[derive(Clone)]
pub(super) struct SegmentSpan<F> {
    pub(super) file: F,
    pub(super) segment: u32,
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

    /// Reads the span, extended to aligned boundaries. Returns the buffer (a `Block`), and the offset in it at which
    /// the span starts.
    pub(super) async fn read<D: Disk<File = F>>(
        &self,
        disk: &D,
    ) -> Result<(Block, usize), StorageError> {
        let unit = WRITE_UNIT_BYTES as u64;
        let start = u64::from(self.offset) / unit * unit;
        let end = (u64::from(self.offset) + u64::from(self.length)).next_multiple_of(unit);
        let wanted = usize::try_from(end - start).expect("a span is at most a segment");
        let (result, block) = disk
            .read(&self.file, start, Block::for_reading(wanted))
            .await;
        let unreadable = |cause: std::io::Error| StorageError::Unreadable {
            segment: self.segment,
            offset_bytes: start,
            cause: cause.into(),
        };
        if result.map_err(unreadable)? < wanted {
            return Err(unreadable(std::io::ErrorKind::UnexpectedEof.into()));
        }
        let skipped = u64::from(self.offset) - start;
        Ok((
            block,
            usize::try_from(skipped).expect("less than a write unit"),
        ))
    }
}

/// The result of [`SegmentSpan::read`]: a block, and the offset of the span in the block.
type AlignedRead = (Block, usize);

/// Caches disk reads of which the caller has consumed only a part.
///
/// The key is an `IndexItem`, which gives one byte range for a group's entries in one batch (disk write). That whole
/// range must be read to get any of these entries. Without this cache, sending them to a follower in thirty pieces
/// would read the range thirty times.
#[derive(Clone, Default)]
pub(in crate::storage) struct ItemReadCache(Rc<RefCell<VecDeque<(IndexItem, AlignedRead)>>>);

impl ItemReadCache {
    pub(super) fn contains(&self, item: &IndexItem) -> bool {
        self.position(item).is_some()
    }

    pub(super) fn take(&self, item: &IndexItem) -> Option<AlignedRead> {
        let position = self.position(item)?;
        self.0.borrow_mut().remove(position).map(|it| it.1)
    }

    fn position(&self, item: &IndexItem) -> Option<usize> {
        let key = |it: &IndexItem| (it.sequence, it.segment, it.offset, it.length);
        self.0
            .borrow()
            .iter()
            .position(|it| key(&it.0) == key(item))
    }

    pub(super) fn insert(&self, item: IndexItem, read: AlignedRead) {
        let mut reads = self.0.borrow_mut();
        reads.push_front((item, read));
        let mut total_bytes = 0;
        reads.retain(|(_, (block, _))| {
            total_bytes += block.written_bytes();
            total_bytes <= CACHED_BYTES_MAX
        });
    }
}
