//! Marks a segment (a log file) as damaged when a read from it fails. The mark causes the data that is still needed to
//! be written again elsewhere.

use crate::shard::parts::{Environment, Notice};
use crate::shard::replica::ShardContext;
use crate::storage::{SegmentName, StorageError};

impl<S: Environment> ShardContext<S> {
    /// Handles the failure of an ordinary read, as opposed to a deliberate check of the log. If the error shows damage
    /// in a segment that is not marked yet, reports and marks that segment.
    pub(crate) fn on_read_error(&mut self, error: &StorageError) {
        if let Some(segment) = self.log.newly_damaged(error) {
            self.on_damaged_segment(segment);
        }
    }

    /// Reports and marks each of `segments` that is not marked as damaged yet. Called when kept entries (log entries
    /// that are part of a machine's state) could not be read from them.
    pub(crate) fn mark_damaged_segments(&mut self, segments: &[SegmentName]) {
        for segment in segments {
            if !self.log.is_segment_damaged(*segment) {
                self.on_damaged_segment(*segment);
            }
        }
    }

    /// Reports the segment to the operator, and marks it as damaged.
    pub(crate) fn on_damaged_segment(&mut self, segment: SegmentName) {
        self.notices.push(Notice::of_damaged_segment(segment));
        self.log.mark_damaged(segment);
    }
}
