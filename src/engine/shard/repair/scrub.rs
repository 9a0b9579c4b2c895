//! Reads every segment of the log again within [`CHECK_PERIOD_NS`]. So damage is found while the replicas still
//! have the data in memory.
//!
//! ```text
//!   segment ──>      read, slowly ──> damaged? ──> its groups take checkpoints ──> unused: it is written anew
//! ```

use crate::limits::CHECK_PERIOD_NS;
use crate::shard::health::News;
use crate::shard::links::seams::Seams;
use crate::shard::schedule::cold::ColdDone;
use crate::shard::shard::Shard;
use crate::storage::recovery::is_intact;
use crate::storage::{Disk, SegmentName, StorageError};

/// The checks of a log.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    /// Sequence of the first batch of the segment that was read last.
    last_sequence: u64,
    /// When the next one is read. 0 before the first look.
    next_ns: u64,
    is_under_way: bool,
}

impl<S: Seams> Shard<S> {
    /// Checks the next segment if it is time.
    pub(crate) fn scrub_if_due(&mut self) {
        let now_ns = self.context.now_ns;
        if self.repairs.scrub.next_ns == 0 {
            self.repairs.scrub.next_ns = now_ns + self.scrub_pause_ns();
        } else if self.repairs.scrub.next_ns <= now_ns {
            self.check_next_segment();
        }
    }

    /// So long that each segment has its turn within the period.
    fn scrub_pause_ns(&self) -> u64 {
        CHECK_PERIOD_NS / (self.context.log.used_segments() as u64 + 1)
    }

    /// Reads the next segment of the log, and has it emptied if it is damaged.
    pub fn check_next_segment(&mut self) {
        let wanted = self
            .context
            .log
            .next_to_check(self.repairs.scrub.last_sequence);
        self.repairs.scrub.next_ns = self.context.now_ns + self.scrub_pause_ns();
        let Some(wanted) = wanted.filter(|_| !self.repairs.scrub.is_under_way) else {
            return;
        };
        self.repairs.scrub.last_sequence = wanted.first_sequence;
        self.repairs.scrub.is_under_way = true;
        let (disk, inbox) = (self.context.log.disk().clone(), self.context.cold.clone());
        self.context.log.disk().spawn(Box::pin(async move {
            let is_intact = is_intact(&disk, &wanted).await;
            let segment = wanted.name;
            inbox.push(ColdDone::Scrubbed { segment, is_intact });
        }));
    }

    /// A segment was read.
    pub(crate) fn on_scrubbed(&mut self, segment: SegmentName, is_intact: Option<bool>) {
        self.repairs.scrub.is_under_way = false;
        if is_intact == Some(false) {
            self.on_damaged_segment(segment);
        }
    }

    /// Something was read for other reasons, and could not be.
    pub(crate) fn on_unread(&mut self, error: &StorageError) {
        if let Some(segment) = self.context.log.newly_damaged(error) {
            self.on_damaged_segment(segment);
        }
    }

    /// Kept entries in these segments could not be read.
    pub(crate) fn doubt_segments(&mut self, segments: &[SegmentName]) {
        for segment in segments {
            if !self.context.log.is_doubtful(*segment) {
                self.on_damaged_segment(*segment);
            }
        }
    }

    fn on_damaged_segment(&mut self, segment: SegmentName) {
        self.context.news.tell(News::of_damaged_segment(segment));
        self.context.log.doubt(segment);
    }
}
