//! Marks the segments that could not be read, so that the log writes their contents again.

use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::ShardContext;
use crate::storage::{SegmentName, StorageError};

impl<S: Environment> ShardContext<S> {
    /// Something was read for other reasons, and could not be.
    pub(crate) fn on_read_error(&mut self, error: &StorageError) {
        if let Some(segment) = self.log.newly_damaged(error) {
            self.on_damaged_segment(segment);
        }
    }

    /// Kept entries in these segments could not be read.
    pub(crate) fn mark_damaged_segments(&mut self, segments: &[SegmentName]) {
        for segment in segments {
            if !self.log.is_segment_damaged(*segment) {
                self.on_damaged_segment(*segment);
            }
        }
    }

    pub(crate) fn on_damaged_segment(&mut self, segment: SegmentName) {
        self.notices.push(Notice::of_damaged_segment(segment));
        self.log.mark_damaged(segment);
    }
}
