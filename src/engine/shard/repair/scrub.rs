//! Reads every segment of the log again within [`SCRUB_PERIOD_NS`]. So damage is found while the replicas still
//! have the data in memory. A segment whose file was deleted counts as damaged, and is found within seconds.
//!
//! ```text
//!   segment ──>      read, slowly ──> damaged? ──> its groups take checkpoints ──> unused: it is written anew
//! ```

use crate::limits::{SCRUB_PERIOD_NS, SEGMENT_FILES_POLL_NS};
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::recovery::is_intact;
use crate::storage::{Disk, SegmentName};

/// The checks of a log.
#[derive(Debug, Default)]
pub(super) struct Scrub {
    pass: ScrubPass,
    /// When the next one is read. 0 before the first look.
    next_ns: u64,
    is_under_way: bool,
    /// When the files are looked for next. Never, while a look is under way.
    next_file_check_ns: u64,
    /// Did the last look miss any?
    lacks_files: bool,
}

/// One way through the segments that the log had at its beginning. Later ones wait for the next pass: a busy log would
/// otherwise keep the scrub at its end for ever.
#[derive(Clone, Copy, Debug, Default)]
struct ScrubPass {
    /// Sequence of the first batch of the segment that was read last.
    last_sequence: u64,
    /// The newest batch when the pass began.
    end_sequence: u64,
}

impl ScrubPass {
    /// Goes on to the segment that begins with the batch `found`. If that is not of this pass, the next pass begins
    /// and this returns `false`.
    fn advance_to(&mut self, found: u64, newest: u64) -> bool {
        let is_of_pass = self.last_sequence < found && found <= self.end_sequence;
        *self = match is_of_pass {
            true => Self {
                last_sequence: found,
                ..*self
            },
            false => Self {
                last_sequence: 0,
                end_sequence: newest,
            },
        };
        is_of_pass
    }
}

impl Repairs {
    /// Checks the next segment if it is time.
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

    /// Begins to look whether the file of each segment is there.
    pub(crate) fn check_files<S: Environment>(&mut self, context: &ShardContext<S>) {
        if !self.is_checking_files() {
            self.scrub.next_file_check_ns = u64::MAX;
            let (missing, inbox) = (context.log.find_missing(), context.cold.clone());
            let task = async move { inbox.push(ColdResult::SegmentsGone(missing.await)) };
            context.log.disk().spawn(Box::pin(task));
        }
    }

    /// The files of the segments were looked for.
    pub(crate) fn on_segments_gone<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        segments: &[SegmentName],
    ) {
        // The repair may write to another deleted file, so it is over only when a look finds all.
        self.scrub.lacks_files = !segments.is_empty();
        self.scrub.next_file_check_ns = context.now_ns
            + if segments.is_empty() {
                SEGMENT_FILES_POLL_NS
            } else {
                0
            };
        for segment in segments {
            if context.log.on_missing(*segment) {
                context.notices.push(Notice::of_missing_segment(*segment));
            }
        }
    }

    /// Would a restart miss something in a damaged or deleted segment?
    pub(crate) fn is_rewriting<S: Environment>(&self, context: &ShardContext<S>) -> bool {
        self.scrub.lacks_files || context.log.has_damaged_segments()
    }

    /// Reads the next segment of the log, and has it emptied if it is damaged.
    pub(crate) fn scrub_next<S: Environment>(&mut self, context: &ShardContext<S>) {
        self.scrub.next_ns = context.now_ns + scrub_pause_ns(context);
        if self.scrub.is_under_way {
            return;
        }
        let (log, pass) = (&context.log, &mut self.scrub.pass);
        let mut next = || {
            let found = log.next_to_scrub(pass.last_sequence)?;
            let newest = log.durable().0.max(found.first_sequence);
            pass.advance_to(found.first_sequence, newest)
                .then_some(found)
        };
        let Some(wanted) = next().or_else(next) else {
            return;
        };
        self.scrub.is_under_way = true;
        let (disk, inbox) = (context.log.disk().clone(), context.cold.clone());
        context.log.disk().spawn(Box::pin(async move {
            let is_intact = is_intact(&disk, &wanted).await;
            let segment = wanted.name;
            inbox.push(ColdResult::Scrubbed { segment, is_intact });
        }));
    }

    /// A segment was read.
    pub(crate) fn on_scrubbed<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        segment: SegmentName,
        is_intact: Option<bool>,
    ) {
        self.scrub.is_under_way = false;
        if is_intact == Some(false) {
            context.on_damaged_segment(segment);
        }
    }
}

/// So long that two passes fit into the period: a new segment may just have missed one.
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
