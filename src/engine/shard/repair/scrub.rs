//! Scrubs the log: reads its segments (files) again within [`SCRUB_PERIOD_NS`], to find damage early.
//!
//! Without the scrub, damage could stay hidden until a restart. While the node runs, the replicas still have their data
//! in memory. So when a segment is damaged, the groups with data in it write new checkpoints, and the segment is then
//! no longer needed.
//!
//! A separate, frequent check verifies that the files of the segments still exist. A deleted file counts as damage, and
//! is found within seconds.
//!
//! Both checks skip the segments that are held for the repair of a damaged replica.

use crate::limits::{SCRUB_PERIOD_NS, SEGMENT_FILES_POLL_NS};
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::recovery::is_intact;
use crate::storage::{Disk, SegmentName};

/// The progress of the scrub and of the file checks of one log.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    pass: ScrubPass,
    /// The time at which the next segment is read. It is 0 before the first call of `scrub_if_due`.
    next_ns: u64,
    /// Whether a segment is being read.
    is_reading_segment: bool,
    /// The time of the next check for missing files. `u64::MAX` while such a check is in progress.
    next_file_check_ns: u64,
    /// Whether the last check found any file missing.
    lacks_files: bool,
}

/// One pass through the segments that the log had when the pass began. Newer segments wait for the next pass, because
/// otherwise a pass through a busy log would never end.
#[derive(Clone, Copy, Debug, Default)]
struct ScrubPass {
    /// The sequence number of the first batch in the segment that was read last.
    last_sequence: u64,
    /// The sequence number of the newest batch when the pass began.
    end_sequence: u64,
}

impl ScrubPass {
    /// Advances to the segment whose first batch is `candidate`, and returns `true`. If that segment is not part of
    /// this pass, begins a new pass instead, and returns `false`. The new pass ends at the batch `newest`.
    fn advance_to(&mut self, candidate: u64, newest: u64) -> bool {
        let is_in_pass = self.last_sequence < candidate && candidate <= self.end_sequence;
        *self = match is_in_pass {
            true => Self {
                last_sequence: candidate,
                ..*self
            },
            false => Self {
                last_sequence: 0,
                end_sequence: newest,
            },
        };
        is_in_pass
    }
}

impl Repairs {
    /// Starts reading the next segment if that is due. Also starts a check for missing files if one is due.
    pub(crate) fn scrub_if_due<S: Environment>(&mut self, context: &ShardContext<S>) {
        let now_ns = context.now_ns;
        if self.scrub.next_ns == 0 {
            self.scrub.next_ns = now_ns + scrub_pause_ns(context);
        } else if self.scrub.next_ns <= now_ns {
            self.scrub_next(context);
        }
        if self.scrub.next_file_check_ns <= now_ns {
            self.check_files(context);
        }
    }

    pub(crate) const fn is_checking_files(&self) -> bool {
        self.scrub.next_file_check_ns == u64::MAX
    }

    /// Starts a check for missing segment files, unless one is in progress.
    pub(crate) fn check_files<S: Environment>(&mut self, context: &ShardContext<S>) {
        if !self.is_checking_files() {
            self.scrub.next_file_check_ns = u64::MAX;
            let (missing, inbox) = (context.log.find_missing(), context.cold.clone());
            let task = async move { inbox.push(ColdResult::SegmentsGone(missing.await)) };
            context.log.disk().spawn(Box::pin(task));
        }
    }

    /// Called with the result of a check for missing files. `segments` are the segments whose files are gone.
    pub(crate) fn on_segments_gone<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        segments: &[SegmentName],
    ) {
        // If files are missing, check again at once. Their data may get rewritten into a segment whose file was deleted
        // too, so the repair is over only when a check finds all files.
        self.scrub.lacks_files = !segments.is_empty();
        self.scrub.next_file_check_ns = context.now_ns
            + if segments.is_empty() {
                SEGMENT_FILES_POLL_NS
            } else {
                0
            };
        for segment in segments {
            if context.log.on_file_missing(*segment) {
                context.notices.push(Notice::of_missing_segment(*segment));
            }
        }
    }

    /// Returns whether data from a damaged or deleted segment may still have to be written again. While this is true, a
    /// restart could lose that data.
    pub(crate) fn is_rewriting<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        self.scrub.lacks_files || context.log.has_damaged_segments()
    }

    /// Starts reading the next segment of the log, unless a read is in progress. The result goes to `on_scrubbed`.
    pub(crate) fn scrub_next<S: Environment>(&mut self, context: &ShardContext<S>) {
        self.scrub.next_ns = context.now_ns + scrub_pause_ns(context);
        if self.scrub.is_reading_segment {
            return;
        }
        let (log, pass) = (&context.log, &mut self.scrub.pass);
        let mut next = || {
            let candidate = log.next_to_scrub(pass.last_sequence)?;
            let newest = log.durable().0.max(candidate.first_sequence);
            pass.advance_to(candidate.first_sequence, newest)
                .then_some(candidate)
        };
        // If the first call ends the pass, the second call finds the first segment of the new pass.
        let Some(to_scrub) = next().or_else(next) else {
            return;
        };
        self.scrub.is_reading_segment = true;
        let (disk, inbox) = (context.log.disk().clone(), context.cold.clone());
        context.log.disk().spawn(Box::pin(async move {
            let is_intact = is_intact(&disk, &to_scrub).await;
            let segment = to_scrub.name;
            inbox.push(ColdResult::Scrubbed { segment, is_intact });
        }));
    }

    /// Called when a segment has been read. If `is_intact` is `Some(false)`, marks the segment as damaged, so that its
    /// data is written again. `None` means that the segment could not be opened, or that the shard is stopping.
    pub(crate) fn on_scrubbed<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        segment: SegmentName,
        is_intact: Option<bool>,
    ) {
        self.scrub.is_reading_segment = false;
        if is_intact == Some(false) {
            context.on_damaged_segment(segment);
        }
    }
}

/// Returns the pause between the reads of two segments. Two passes must fit into `SCRUB_PERIOD_NS`, because a segment
/// that is created just after a pass begins is not read until the next pass.
fn scrub_pause_ns<S: Environment>(context: &ShardContext<S>) -> u64 {
    SCRUB_PERIOD_NS / (2 * context.log.used_segments() as u64 + 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_grows_between_any_two_checks_is_read_from_its_start_again() {
        let (mut pass, mut read) = (ScrubPass::default(), Vec::new());
        for newest in 3..13 {
            if !pass.advance_to(pass.last_sequence + 1, newest) {
                assert!(pass.advance_to(1, newest));
            }
            read.push(pass.last_sequence);
        }
        assert_eq!(read, [1, 2, 3, 1, 2, 3, 4, 5, 6, 1]);
    }
}
