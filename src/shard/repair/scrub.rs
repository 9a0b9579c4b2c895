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
pub(super) struct Checks {
    /// Sequence of the first batch of the segment that was read last.
    last_sequence: u64,
    /// When the next one is read. 0 before the first look.
    next_ns: u64,
    is_under_way: bool,
}

impl<S: Seams> Shard<S> {
    /// Checks the next segment if it is time.
    pub(crate) fn look_at_segments(&mut self) {
        let now_ns = self.means.now_ns;
        if self.repairs.checks.next_ns == 0 {
            self.repairs.checks.next_ns = now_ns + self.check_pause_ns();
        } else if self.repairs.checks.next_ns <= now_ns {
            self.check_next_segment();
        }
    }

    /// So long that each segment has its turn within the period.
    fn check_pause_ns(&self) -> u64 {
        CHECK_PERIOD_NS / (self.means.log.used_segments() as u64 + 1)
    }

    /// Reads the next segment of the log, and has it emptied if it is damaged.
    pub fn check_next_segment(&mut self) {
        let wanted = self
            .means
            .log
            .next_to_check(self.repairs.checks.last_sequence);
        self.repairs.checks.next_ns = self.means.now_ns + self.check_pause_ns();
        let Some(wanted) = wanted.filter(|_| !self.repairs.checks.is_under_way) else {
            return;
        };
        self.repairs.checks.last_sequence = wanted.first_sequence;
        self.repairs.checks.is_under_way = true;
        let (disk, inbox) = (self.means.log.disk().clone(), self.means.cold.clone());
        self.means.log.disk().spawn(Box::pin(async move {
            let is_intact = is_intact(&disk, &wanted).await;
            let segment = wanted.name;
            inbox.push(ColdDone::Checked { segment, is_intact });
        }));
    }

    /// A segment was read.
    pub(crate) fn on_checked(&mut self, segment: SegmentName, is_intact: Option<bool>) {
        self.repairs.checks.is_under_way = false;
        if is_intact == Some(false) {
            self.on_damaged_segment(segment);
        }
    }

    /// Something was read for other reasons, and could not be.
    pub(crate) fn on_unread(&mut self, error: &StorageError) {
        if let Some(segment) = self.means.log.newly_damaged(error) {
            self.on_damaged_segment(segment);
        }
    }

    fn on_damaged_segment(&mut self, segment: SegmentName) {
        self.means.news.tell(News::of_damaged_segment(segment));
        self.means.log.doubt(segment);
    }
}
