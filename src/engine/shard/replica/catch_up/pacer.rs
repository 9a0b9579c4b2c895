//! Limits the combined speed of all catch-ups of a shard. A *catch-up* sends old entries, in small pieces, to a
//! follower that is far behind.
//!
//! Catch-ups use the same disks and CPU cores as the commands of clients, and would slow those down. So each piece gets
//! a *time slot*, and the next piece waits until that slot has ended. The slot's length is the piece's size divided by
//! the current speed. If the disk has configured limits (IOPS or bandwidth), the length also depends on those limits.
//! Slots are also *booked* (reserved) in a schedule that all shards of the node share, so shards that send at the same
//! time take turns.
//!
//! A piece needs no slot in these cases:
//!
//! * The group's log grows during the catch-up. For each new entry, two entries may be sent without a slot. Otherwise
//!   the follower could fall further behind.
//! * The group may depend on the follower to commit entries.
//! * The shard's log is short of space.
//! * The shard's log has written nothing for a while, so there is no foreground work to protect.

use crate::limits::{CATCH_UP_BURST_NS, CATCH_UP_IDLE_TIMEOUT_NS, CATCH_UP_PIECE_BYTES};
use crate::shard::parts::Environment;
use crate::shard::replica::catch_up::rate::CatchUpRate;
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::{BackgroundIo, Disk, Sequence};
use margay_types::{GroupId, Index, ReplicaNumber, Term};
use std::collections::VecDeque;
use std::time::Duration;

/// Identifies a waiting catch-up. If the group's term is no longer `term`, the catch-up has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CatchUpId {
    pub(super) group: GroupId,
    pub(super) to: ReplicaNumber,
    pub(super) term: Term,
}

/// The reason why a piece may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendPermit {
    /// The piece has a time slot, and counts against the speed limit.
    Paced,
    /// The log is growing, and the piece is needed so that the follower does not fall further behind.
    KeepUp,
    /// The group may depend on the follower, the log is short of space, or there is no foreground work to protect.
    Unpaced,
}

/// Tracks the growth and the commits of a group's log during one catch-up, to decide when a piece needs no time slot.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogGrowth {
    /// The last index of the log at the previous `update`.
    last: Index,
    /// The credit of entries that may be sent without a time slot. While the credit is at least 0, a whole piece may be
    /// sent, which can overdraw it. It starts at -1, so that the log must grow first.
    spare_entries: i64,
    /// The commit index at the previous `update`.
    commit_index: Index,
    /// The time from which a stall of commits is measured. An `update` resets it, unless entries were uncommitted at
    /// the previous `update` and the commit index has not changed since.
    stalled_since_ns: u64,
}

impl LogGrowth {
    /// Starts to track a log whose last index is `last`.
    pub(crate) const fn new(last: Index, now_ns: u64) -> Self {
        Self {
            last,
            spare_entries: -1,
            commit_index: last,
            stalled_since_ns: now_ns,
        }
    }

    /// Records the log's current last index and commit index. Returns a permit if a piece may be sent without a time
    /// slot, because commits have stalled or because the log has grown.
    pub(crate) fn update(
        &mut self,
        last: Index,
        commit_index: Index,
        now_ns: u64,
    ) -> Option<SendPermit> {
        let had_uncommitted = self.commit_index < self.last;
        let grown = last.number().saturating_sub(self.last.number());
        self.last = last;
        self.spare_entries = self.spare_entries.saturating_add_unsigned(2 * grown);
        if !had_uncommitted || commit_index != self.commit_index {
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

    /// Deducts the entries of a piece that was sent with the permit `KeepUp`.
    pub(crate) fn on_sent(&mut self, entries: u64) {
        self.spare_entries = self.spare_entries.saturating_sub_unsigned(entries);
    }
}

/// Assigns time slots to the catch-ups of a shard.
#[derive(Debug, Default)]
pub(crate) struct CatchUpPacer {
    rate: CatchUpRate,
    /// The newest durable batch of the shard's log that the pacer has seen.
    last_durable: Sequence,
    /// The time at which the pacer first saw `last_durable`.
    last_durable_ns: u64,
    /// The time from which the next piece may be sent.
    due_ns: u64,
    /// The catch-ups that wait for a time slot, in the order of their arrival.
    pub(super) waiting: VecDeque<CatchUpId>,
    /// Whether a timer is set that will resume the waiting catch-ups.
    pub(super) is_timer_set: bool,
}

impl CatchUpPacer {
    /// Called when the log has submitted all batches up to `newest` to the disk. The speed of catch-ups is adapted to
    /// the duration of such writes.
    pub(crate) fn on_write_submitted(&mut self, newest: Sequence, now_ns: u64) {
        self.rate.on_submitted(newest, now_ns);
    }

    /// Called when a write has completed, and all batches up to `durable` are durable.
    pub(crate) fn on_write_completed(&mut self, durable: Sequence, now_ns: u64) {
        self.rate.on_durable(durable, now_ns);
    }

    /// Records that catch-up traffic was sent to a follower, such as old entries or a chunk of a checkpoint.
    pub(crate) fn on_piece_sent(&mut self) {
        self.rate.on_piece_sent();
    }

    /// Records the newest durable batch of the log. `is_idle` measures the time since this value last changed.
    pub(crate) fn track_log_activity(&mut self, last_durable: Sequence, now_ns: u64) {
        if last_durable != self.last_durable {
            self.last_durable = last_durable;
            self.last_durable_ns = now_ns;
        }
    }

    /// Returns whether the log has written nothing for a while, so that there is no foreground work to protect.
    pub(crate) const fn is_idle(&self, now_ns: u64) -> bool {
        now_ns - self.last_durable_ns > CATCH_UP_IDLE_TIMEOUT_NS
    }

    pub(crate) const fn is_due(&self, now_ns: u64) -> bool {
        now_ns >= self.due_ns
    }

    /// Takes the next time slot and returns `true`, or returns `false` if that slot is not due yet.
    ///
    /// The piece has not been read yet, so its size is unknown. The slot is charged for a full piece right away,
    /// because otherwise many catch-ups could take the same slot, and read their pieces at once.
    pub(crate) fn try_take(&mut self, now_ns: u64) -> bool {
        let is_due = self.is_due(now_ns);
        if is_due {
            let begin_ns = self.due_ns.max(now_ns.saturating_sub(CATCH_UP_BURST_NS));
            self.due_ns = begin_ns + self.rate.cost_ns(CATCH_UP_PIECE_BYTES);
        }
        is_due
    }

    /// Corrects the charge of `try_take`, which assumed a full piece, to the actual size of the piece.
    fn on_sent(&mut self, bytes: usize) {
        let due_ns = self.due_ns + self.rate.cost_ns(bytes);
        self.due_ns = due_ns.saturating_sub(self.rate.cost_ns(CATCH_UP_PIECE_BYTES));
    }

    /// Postpones the next piece after a piece of `bytes` was booked in the node's shared schedule. `wait_ns` is the
    /// time until the booked slot begins, which is 0 if no other slot is ahead of it.
    fn on_booked(&mut self, bytes: usize, wait_ns: u64, now_ns: u64) {
        if wait_ns > 0 {
            let end_ns = now_ns + wait_ns + self.rate.cost_ns(bytes);
            self.due_ns = self.due_ns.max(end_ns.saturating_sub(CATCH_UP_BURST_NS));
        }
    }

    /// Queues a catch-up that waits for a time slot. Returns the duration of the timer that the caller must set, or
    /// `None` if a timer is already set.
    pub(crate) fn enqueue(&mut self, now_ns: u64, catch_up: CatchUpId) -> Option<Duration> {
        self.waiting.push_back(catch_up);
        self.next_delay(now_ns)
    }

    /// Returns the duration of the timer that the caller must set, and marks the timer as set. Returns `None` if no
    /// catch-up waits, or a timer is set already.
    pub(crate) fn next_delay(&mut self, now_ns: u64) -> Option<Duration> {
        let needs_timer = !self.is_timer_set && !self.waiting.is_empty();
        self.is_timer_set |= needs_timer;
        needs_timer.then(|| Duration::from_nanos(self.due_ns.saturating_sub(now_ns)))
    }
}

impl<S: Environment> ShardContext<S> {
    /// Charges a piece that was sent with a time slot to this shard's pacer and to the node's shared schedule.
    pub(crate) fn on_paced_piece(&mut self, bytes: usize) {
        if self.log.disk().budget().is_some() {
            let usual_ns = self.catch_up_pacer.rate.cost_ns(bytes);
            self.catch_up_pacer.due_ns =
                self.now_ns + self.book_pause_ns(BackgroundIo::CatchUp, bytes, usual_ns);
            return;
        }
        self.catch_up_pacer.on_sent(bytes);
        let wait_ns = self.book_ns(
            BackgroundIo::CatchUp,
            self.catch_up_pacer.rate.cost_ns(bytes),
        );
        self.catch_up_pacer.on_booked(bytes, wait_ns, self.now_ns);
    }

    /// Books a slot for `bytes` of background I/O in the node's shared schedule, and returns the time until that slot
    /// ends. The caller pauses for that time. The slot lasts `usual_ns`, unless the disk's configured limits give
    /// another length.
    pub(crate) fn book_pause_ns(&self, io_kind: BackgroundIo, bytes: usize, usual_ns: u64) -> u64 {
        let timer_to_set = self
            .log
            .disk()
            .background_io_pause(bytes, Duration::from_nanos(usual_ns));
        let pause_ns =
            u64::try_from(timer_to_set.as_nanos()).expect("a pause takes seconds at most");
        pause_ns + self.book_ns(io_kind, pause_ns)
    }

    /// Books a slot of length `pause_ns` in the node's shared schedule. Returns the time until the slot begins.
    fn book_ns(&self, io_kind: BackgroundIo, pause_ns: u64) -> u64 {
        let wait = self
            .log
            .disk()
            .book_pause(io_kind, Duration::from_nanos(pause_ns));
        u64::try_from(wait.as_nanos()).expect("each shard has booked only a few pauses")
    }

    /// Queues a catch-up until its time slot is due, and sets the pacer's timer if necessary.
    pub(crate) fn queue_catch_up(&mut self, catch_up: CatchUpId) {
        let timer_to_set = self.catch_up_pacer.enqueue(self.now_ns, catch_up);
        self.set_timer(timer_to_set);
    }

    pub(super) fn set_timer(&mut self, timer_to_set: Option<Duration>) {
        if let Some(timer_to_set) = timer_to_set {
            self.wake_after(timer_to_set, ColdResult::CatchUpsDue);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::CATCH_UP_BYTES_PER_SECOND_MIN;
    use crate::storage::BackgroundIoTimelines;

    /// Polls the pacer every `poll_ns` for one second, and sends as much as it allows. Returns the bytes sent.
    fn bytes_sent_in_a_second(poll_ns: usize, piece_bytes: usize) -> u64 {
        let (mut pacer, mut bytes) = (CatchUpPacer::default(), 0);
        for now_ns in (1_000_000_000..2_000_000_000).step_by(poll_ns) {
            while pacer.try_take(now_ns) {
                pacer.on_sent(piece_bytes);
                bytes += piece_bytes as u64;
            }
        }
        bytes
    }

    #[test]
    fn the_speed_is_independent_of_the_poll_interval() {
        let tolerance = 5 * CATCH_UP_PIECE_BYTES as u64;
        for poll_ns in [100_000, 3_000_000, 9_000_000] {
            for piece_bytes in [CATCH_UP_PIECE_BYTES, CATCH_UP_PIECE_BYTES / 9] {
                let bytes = bytes_sent_in_a_second(poll_ns, piece_bytes);
                assert!(
                    bytes.abs_diff(CATCH_UP_BYTES_PER_SECOND_MIN) < tolerance,
                    "{bytes}"
                );
            }
        }
    }

    #[test]
    fn the_catch_ups_of_all_shards_keep_to_one_budget() {
        for count in [1, 2, 32] {
            let budgets = BackgroundIoTimelines::default();
            let mut shards: Vec<_> = (0..count).map(|_| (CatchUpPacer::default(), 0)).collect();
            for now_ns in (1_000_000_000..11_000_000_000).step_by(3_000_000) {
                for (pacer, bytes) in &mut shards {
                    while pacer.try_take(now_ns) {
                        let cost_ns = pacer.rate.cost_ns(CATCH_UP_PIECE_BYTES);
                        let wait_ns = budgets.book(BackgroundIo::CatchUp, cost_ns, now_ns);
                        pacer.on_booked(CATCH_UP_PIECE_BYTES, wait_ns, now_ns);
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
    fn waiting_catch_ups_share_one_timer() {
        let mut pacer = CatchUpPacer::default();
        assert!(pacer.try_take(CATCH_UP_BURST_NS));
        pacer.on_sent(10 * CATCH_UP_PIECE_BYTES);
        let catch_up = CatchUpId {
            group: GroupId::new(1),
            to: ReplicaNumber::new(2),
            term: Term::new(1),
        };
        let timer_to_set = pacer.enqueue(CATCH_UP_BURST_NS, catch_up);
        assert_eq!(timer_to_set, Some(Duration::from_nanos(22_768_000)));
        assert_eq!(pacer.enqueue(CATCH_UP_BURST_NS, catch_up), None);
    }

    /// Updates `growth` with a log that ends at `last`, and whose entries are all committed.
    fn permit_at(growth: &mut LogGrowth, last: u64) -> Option<SendPermit> {
        growth.update(Index::new(last), Index::new(last), 0)
    }

    #[test]
    fn two_entries_are_sent_for_each_new_one() {
        let mut growth = LogGrowth::new(Index::new(100), 0);
        assert_eq!(permit_at(&mut growth, 100), None);
        assert_eq!(permit_at(&mut growth, 101), Some(SendPermit::KeepUp));
        growth.on_sent(10);
        assert_eq!(permit_at(&mut growth, 105), None);
        assert_eq!(permit_at(&mut growth, 106), Some(SendPermit::KeepUp));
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
        let permit = growth.update(last, committed, later_ns);
        assert_eq!(permit, Some(SendPermit::Unpaced));
        let permit = growth.update(last, committed.next(), later_ns);
        assert_eq!(permit, None);
    }

    /// Commits do not count as stalled if all entries were committed at the previous `update`, however long ago.
    #[test]
    fn a_fully_committed_log_is_not_stalled() {
        let last = Index::new(100);
        let mut growth = LogGrowth::new(last, 0);
        assert_eq!(growth.update(last, last, 1), None);
        growth.on_sent(10);
        let later_ns = 10 * CATCH_UP_IDLE_TIMEOUT_NS;
        assert_eq!(growth.update(last.next(), last, later_ns), None);
    }
}
