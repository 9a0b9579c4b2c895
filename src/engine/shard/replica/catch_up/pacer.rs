//! Limits how fast followers that are far behind receive the entries that they lack, over all groups of a shard.
//!
//! Catch-ups use the same disks and cores as the commands of clients. So a catch-up gets its next turn only when the
//! previous piece has used up its time at the current speed. Some catch-ups need no turn:
//!
//! * The log of the group grows meanwhile. For each new entry two are sent; otherwise the follower would fall further
//!   behind.
//! * Others wait for the follower, because nothing can be committed, or no log space freed, without it.
//! * The log writes nothing, so there is no foreground work to protect. This applies to all catch-ups.
//!
//! The time of a piece is booked in the budget of the node, so shards that send at once take turns, too.

use crate::limits::{CATCH_UP_BURST_NS, CATCH_UP_IDLE_TIMEOUT_NS, CATCH_UP_PIECE_BYTES};
use crate::shard::parts::Environment;
use crate::shard::replica::catch_up::rate::CatchUpRate;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::{BackgroundIo, Disk, Sequence};
use margay_types::{GroupId, Index, ReplicaNumber, Term};
use std::collections::VecDeque;
use std::time::Duration;

/// Identifies a waiting catch-up. A catch-up that was started in an earlier term is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CatchUpId {
    pub(super) group: GroupId,
    pub(super) to: ReplicaNumber,
    pub(super) term: Term,
}

/// Why a piece may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendPermit {
    /// The catch-up has its turn, and the piece counts against the speed.
    Paced,
    /// The log grows, and the follower must not fall further behind.
    KeepUp,
    /// Others wait for the follower, or there is no foreground work to protect.
    Unpaced,
}

/// How the log has grown since the last turn of a catch-up.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogGrowth {
    /// The last entry that was counted.
    last: Index,
    /// The number of entries that may be sent without a turn. Negative if the last piece had more.
    spare_entries: i64,
    /// The commit index at the last look.
    commit_index: Index,
    /// Since when nothing was committed although entries wait for it.
    stalled_since_ns: u64,
}

impl LogGrowth {
    /// For a log that ends at `last`.
    pub(crate) const fn new(last: Index, now_ns: u64) -> Self {
        Self {
            last,
            spare_entries: -1,
            commit_index: last,
            stalled_since_ns: now_ns,
        }
    }

    /// Updates the counts. Returns why a piece may be sent without a turn, if it may.
    pub(crate) fn update(
        &mut self,
        last: Index,
        commit_index: Index,
        now_ns: u64,
    ) -> Option<SendPermit> {
        let had_to_commit = self.commit_index < self.last;
        let grown = last.number().saturating_sub(self.last.number());
        self.last = last;
        self.spare_entries = self.spare_entries.saturating_add_unsigned(2 * grown);
        if !had_to_commit || commit_index != self.commit_index {
            self.commit_index = commit_index;
            self.stalled_since_ns = now_ns;
        }
        if now_ns - self.stalled_since_ns > CATCH_UP_IDLE_TIMEOUT_NS {
            Some(SendPermit::Unpaced)
        } else if self.spare_entries >= 0 {
            Some(SendPermit::KeepUp)
        } else {
            None
        }
    }

    /// This many entries were sent because the log grows.
    pub(crate) fn on_sent(&mut self, entries: u64) {
        self.spare_entries = self.spare_entries.saturating_sub_unsigned(entries);
    }
}

/// The turns of all catch-ups of a shard.
#[derive(Debug, Default)]
pub(crate) struct CatchUpPacer {
    rate: CatchUpRate,
    /// The newest batch that the log has written, and when that was seen.
    written: Sequence,
    written_ns: u64,
    /// When the next piece may be sent.
    due_ns: u64,
    /// Catch-ups that wait for their turn.
    pub(super) waiting: VecDeque<CatchUpId>,
    /// Whether a pause for them is under way.
    pub(super) is_timer_set: bool,
}

impl CatchUpPacer {
    /// Everything up to this batch is on its way to the disk. The speed follows from how long that takes.
    pub(crate) fn on_write_submitted(&mut self, newest: Sequence, now_ns: u64) {
        self.rate.on_submitted(newest, now_ns);
    }

    /// A write has completed, and everything up to this batch is durable.
    pub(crate) fn on_write_completed(&mut self, durable: Sequence, now_ns: u64) {
        self.rate.on_durable(durable, now_ns);
    }

    /// Old entries, or a chunk of a checkpoint, are sent to a follower.
    pub(crate) fn on_piece_sent(&mut self) {
        self.rate.on_piece_sent();
    }

    /// The log has written everything up to this batch.
    pub(crate) fn on_durable(&mut self, written: Sequence, now_ns: u64) {
        if written != self.written {
            self.written = written;
            self.written_ns = now_ns;
        }
    }

    /// Whether the log has written nothing for a while, so that there is no foreground work to protect.
    pub(crate) const fn is_idle(&self, now_ns: u64) -> bool {
        now_ns - self.written_ns > CATCH_UP_IDLE_TIMEOUT_NS
    }

    pub(crate) const fn is_due(&self, now_ns: u64) -> bool {
        now_ns >= self.due_ns
    }

    /// Takes a turn if one is due. A full piece is charged before it is read; otherwise many would be read at once.
    pub(crate) fn try_take(&mut self, now_ns: u64) -> bool {
        let is_due = self.is_due(now_ns);
        if is_due {
            let begin_ns = self.due_ns.max(now_ns.saturating_sub(CATCH_UP_BURST_NS));
            self.due_ns = begin_ns + self.rate.cost_ns(CATCH_UP_PIECE_BYTES);
        }
        is_due
    }

    /// The piece of a turn had this many bytes. Corrects the charge.
    fn on_sent(&mut self, bytes: usize) {
        let due_ns = self.due_ns + self.rate.cost_ns(bytes);
        self.due_ns = due_ns.saturating_sub(self.rate.cost_ns(CATCH_UP_PIECE_BYTES));
    }

    /// The time of the last piece begins only after `wait_ns`, because other pieces of the node were booked first.
    fn on_booked(&mut self, bytes: usize, wait_ns: u64, now_ns: u64) {
        if wait_ns > 0 {
            let end_ns = now_ns + wait_ns + self.rate.cost_ns(bytes);
            self.due_ns = self.due_ns.max(end_ns.saturating_sub(CATCH_UP_BURST_NS));
        }
    }

    /// Adds a catch-up that waits for its turn. Returns the pause to start, unless one is under way.
    pub(crate) fn wait(&mut self, now_ns: u64, catch_up: CatchUpId) -> Option<Duration> {
        self.waiting.push_back(catch_up);
        self.pause(now_ns)
    }

    pub(crate) fn pause(&mut self, now_ns: u64) -> Option<Duration> {
        let is_begun = !self.is_timer_set && !self.waiting.is_empty();
        self.is_timer_set |= is_begun;
        is_begun.then(|| Duration::from_nanos(self.due_ns.saturating_sub(now_ns)))
    }
}

impl<S: Environment> ShardContext<S> {
    /// The piece of a turn had this many bytes. Charges the shard and the node.
    pub(crate) fn on_paced_piece(&mut self, bytes: usize) {
        if self.log.disk().budget().is_some() {
            let usual_ns = self.pacer.rate.cost_ns(bytes);
            self.pacer.due_ns =
                self.now_ns + self.book_pause_ns(BackgroundIo::CatchUp, bytes, usual_ns);
            return;
        }
        self.pacer.on_sent(bytes);
        let wait_ns = self.book_ns(BackgroundIo::CatchUp, self.pacer.rate.cost_ns(bytes));
        self.pacer.on_booked(bytes, wait_ns, self.now_ns);
    }

    /// Books the pause after a piece of a chore. Returns the time until it ends.
    pub(crate) fn book_pause_ns(&self, io_kind: BackgroundIo, bytes: usize, usual_ns: u64) -> u64 {
        let pause = self
            .log
            .disk()
            .background_io_pause(bytes, Duration::from_nanos(usual_ns));
        let pause_ns = u64::try_from(pause.as_nanos()).expect("a pause takes seconds at most");
        pause_ns + self.book_ns(io_kind, pause_ns)
    }

    /// [`Disk::book`], in the unit of the shard's clock.
    fn book_ns(&self, io_kind: BackgroundIo, pause_ns: u64) -> u64 {
        let wait = self
            .log
            .disk()
            .book(io_kind, Duration::from_nanos(pause_ns));
        u64::try_from(wait.as_nanos()).expect("each shard has booked only a few pauses")
    }

    /// A catch-up has to wait for its turn.
    pub(crate) fn queue_catch_up(&mut self, catch_up: CatchUpId) {
        let pause = self.pacer.wait(self.now_ns, catch_up);
        self.begin_pause(pause);
    }

    pub(super) fn begin_pause(&mut self, pause: Option<Duration>) {
        if let Some(pause) = pause {
            self.wake_after(pause, ColdResult::CatchUpsDue);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::CATCH_UP_BYTES_PER_SECOND_MIN;
    use crate::storage::BackgroundIoBudgets;

    /// Sends as much as possible for one second, in turns that are `turn_ns` apart. Returns the bytes that were sent.
    fn fed_in_a_second(turn_ns: usize, piece_bytes: usize) -> u64 {
        let (mut pace, mut bytes) = (CatchUpPacer::default(), 0);
        for now_ns in (1_000_000_000..2_000_000_000).step_by(turn_ns) {
            while pace.try_take(now_ns) {
                pace.on_sent(piece_bytes);
                bytes += piece_bytes as u64;
            }
        }
        bytes
    }

    #[test]
    fn catch_ups_keep_to_the_pace_however_late_turns_come() {
        let few = 5 * CATCH_UP_PIECE_BYTES as u64;
        for turn_ns in [100_000, 3_000_000, 9_000_000] {
            for piece_bytes in [CATCH_UP_PIECE_BYTES, CATCH_UP_PIECE_BYTES / 9] {
                let bytes = fed_in_a_second(turn_ns, piece_bytes);
                assert!(
                    bytes.abs_diff(CATCH_UP_BYTES_PER_SECOND_MIN) < few,
                    "{bytes}"
                );
            }
        }
    }

    #[test]
    fn the_catch_ups_of_all_shards_keep_to_one_budget() {
        for count in [1, 2, 32] {
            let budgets = BackgroundIoBudgets::default();
            let mut shards: Vec<_> = (0..count).map(|_| (CatchUpPacer::default(), 0)).collect();
            for now_ns in (1_000_000_000..11_000_000_000).step_by(3_000_000) {
                for (pace, bytes) in &mut shards {
                    while pace.try_take(now_ns) {
                        let cost_ns = pace.rate.cost_ns(CATCH_UP_PIECE_BYTES);
                        let wait_ns = budgets.book(BackgroundIo::CatchUp, cost_ns, now_ns);
                        pace.on_booked(CATCH_UP_PIECE_BYTES, wait_ns, now_ns);
                        *bytes += CATCH_UP_PIECE_BYTES as u64;
                    }
                }
            }
            let share = 10 * CATCH_UP_BYTES_PER_SECOND_MIN / count;
            for (_, bytes) in shards {
                assert!(bytes.abs_diff(share) < share / 10, "{bytes} of {share}");
            }
        }
    }

    #[test]
    fn one_pause_is_under_way_for_all_that_wait() {
        let mut pace = CatchUpPacer::default();
        assert!(pace.try_take(CATCH_UP_BURST_NS));
        pace.on_sent(10 * CATCH_UP_PIECE_BYTES);
        let catch_up = CatchUpId {
            group: GroupId::new(1),
            to: ReplicaNumber::new(2),
            term: Term::new(1),
        };
        let pause = pace.wait(CATCH_UP_BURST_NS, catch_up);
        assert_eq!(pause, Some(Duration::from_nanos(22_768_000)));
        assert_eq!(pace.wait(CATCH_UP_BURST_NS, catch_up), None);
    }

    /// Looks at a log whose entries are all committed.
    fn turn_at(growth: &mut LogGrowth, last: u64) -> Option<SendPermit> {
        growth.update(Index::new(last), Index::new(last), 0)
    }

    #[test]
    fn two_entries_leave_for_each_new_one() {
        let mut growth = LogGrowth::new(Index::new(100), 0);
        assert_eq!(turn_at(&mut growth, 100), None);
        assert_eq!(turn_at(&mut growth, 101), Some(SendPermit::KeepUp));
        growth.on_sent(10);
        assert_eq!(turn_at(&mut growth, 105), None);
        assert_eq!(turn_at(&mut growth, 106), Some(SendPermit::KeepUp));
    }

    #[test]
    fn a_follower_without_which_nothing_is_committed_is_not_kept_waiting() {
        let (last, committed) = (Index::new(100), Index::new(90));
        let mut growth = LogGrowth::new(last, 0);
        assert_eq!(growth.update(last, committed, 0), None);
        assert_eq!(
            growth.update(last, committed, CATCH_UP_IDLE_TIMEOUT_NS),
            None
        );
        let later_ns = CATCH_UP_IDLE_TIMEOUT_NS + 1;
        let turn = growth.update(last, committed, later_ns);
        assert_eq!(turn, Some(SendPermit::Unpaced));
        let turn = growth.update(last, committed.next(), later_ns);
        assert_eq!(turn, None);
    }

    /// This holds however long ago the last look was.
    #[test]
    fn a_log_with_nothing_to_commit_does_not_stand_still() {
        let last = Index::new(100);
        let mut growth = LogGrowth::new(last, 0);
        assert_eq!(growth.update(last, last, 1), None);
        growth.on_sent(10);
        let later_ns = 10 * CATCH_UP_IDLE_TIMEOUT_NS;
        assert_eq!(growth.update(last.next(), last, later_ns), None);
    }
}
