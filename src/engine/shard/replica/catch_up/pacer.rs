//! Decides when a catch-up may send its next piece. A *catch-up* sends old entries, in small pieces, to a follower that
//! is far behind.
//!
//! Catch-ups use the same disks and CPU cores as the commands of clients, and would slow those down. So a piece
//! normally waits for the node's allowance for background I/O. It does not wait in these cases:
//!
//! * The group's log grows during the catch-up. For each new entry, two entries may be sent at once. Otherwise the
//!   follower could fall further behind.
//! * The group may depend on the follower to commit entries.
//! * The shard's log is short of space.

use crate::limits::CATCH_UP_STALL_NS;
use crate::shard::parts::Environment;
use crate::shard::replica::catch_up::{TransferId, TransferQueue};
use crate::shard::replica::{ColdResult, ShardContext};
use crate::storage::{BackgroundIo, IoClass};
use margay_types::Index;
use std::collections::BTreeMap;
use std::time::Duration;

/// The reason why a piece may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SendPermit {
    /// The allowance for background I/O permits the piece. The account of this class has paid for a full piece.
    Paced(IoClass),
    /// The log is growing, and the piece is needed so that the follower does not fall further behind.
    KeepUp,
    /// The group may depend on the follower, or the log is short of space.
    Unpaced,
}

/// Tracks the growth and the commits of a group's log during one catch-up, to decide when a piece need not wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogGrowth {
    /// The last index of the log at the previous `update`.
    last: Index,
    /// The credit of entries that may be sent without waiting. While the credit is at least 0, a whole piece may be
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

    /// Records the log's current last index and commit index. Returns a permit if a piece may be sent without
    /// waiting, because commits have stalled or because the log has grown.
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
        if now_ns - self.stalled_since_ns > CATCH_UP_STALL_NS {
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

/// The catch-ups and checkpoint transfers of a shard that wait for the allowance for background I/O. They share one
/// timer.
#[derive(Debug, Default)]
pub(crate) struct CatchUpPacer {
    /// The waiting transfers of each class, in the order of their arrival.
    waiting: BTreeMap<IoClass, TransferQueue>,
    is_timer_set: bool,
    /// The time from which `take_for_review` returns the waiting transfers again.
    review_ns: u64,
}

impl CatchUpPacer {
    /// Called when the timer has fired, until it returns an error. Takes a waiting transfer that may send now.
    ///
    /// If there is none, fails with the duration of the timer that the caller must set, or with `None` if nothing
    /// waits.
    pub(super) fn take_due(
        &mut self,
        background: &BackgroundIo,
    ) -> Result<TransferId, Option<Duration>> {
        self.waiting.retain(|_, queue| !queue.is_empty());
        let mut shortest: Option<Duration> = None;
        for (class, queue) in &mut self.waiting {
            match background.delay(*class) {
                None => return Ok(queue.pop().expect("empty queues were removed")),
                Some(delay) => shortest = Some(shortest.map_or(delay, |it| it.min(delay))),
            }
        }
        self.is_timer_set = shortest.is_some();
        Err(shortest)
    }

    /// Takes all waiting transfers, once in `CATCH_UP_STALL_NS`. The caller resumes each, so that a transfer that has
    /// become urgent does not wait for its place in the queue. The others queue again in the same order.
    pub(super) fn take_for_review(&mut self, now_ns: u64) -> Vec<TransferId> {
        if now_ns < self.review_ns {
            return Vec::new();
        }
        self.review_ns = now_ns + CATCH_UP_STALL_NS;
        let waiting = std::mem::take(&mut self.waiting);
        let queues = waiting.into_values();
        queues.flat_map(TransferQueue::into_transfers).collect()
    }

    /// Asserts that no transfer waits twice in one class.
    pub(crate) fn check_invariants(&self) {
        self.waiting
            .values()
            .for_each(TransferQueue::check_invariants);
    }

    /// Queues a transfer. Returns whether the caller must set the timer.
    fn enqueue(&mut self, class: IoClass, transfer: TransferId) -> bool {
        self.waiting.entry(class).or_default().push(transfer);
        !std::mem::replace(&mut self.is_timer_set, true)
    }
}

impl<S: Environment> ShardContext<S> {
    /// Queues a catch-up or a checkpoint transfer for which the allowance has asked for `delay`.
    pub(crate) fn queue_transfer(&mut self, transfer: TransferId, class: IoClass, delay: Duration) {
        if self.catch_up_pacer.enqueue(class, transfer) {
            self.wake_after(delay, ColdResult::CatchUpsDue);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::replica::catch_up::TransferKind;
    use margay_types::{GroupId, ReplicaNumber, Term};

    #[test]
    fn waiting_catch_ups_share_one_timer_and_resume_by_class_and_arrival() {
        let mut pacer = CatchUpPacer::default();
        let id = |group| TransferId {
            group: GroupId::new(group),
            to: ReplicaNumber::new(2),
            term: Term::new(1),
            kind: TransferKind::Entries,
        };
        let arrivals = [
            (IoClass::Operator, 1),
            (IoClass::CatchUp, 2),
            (IoClass::CatchUp, 3),
        ];
        let timers = arrivals.map(|(class, group)| pacer.enqueue(class, id(group)));
        assert_eq!(timers, [true, false, false]);
        let resumed = [(); 4].map(|()| pacer.take_due(&BackgroundIo::default()));
        assert_eq!(resumed, [Ok(id(2)), Ok(id(3)), Ok(id(1)), Err(None)]);
        assert!(pacer.enqueue(IoClass::CatchUp, id(1)));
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
        assert_eq!(growth.update(last, committed, CATCH_UP_STALL_NS), None);
        let later_ns = CATCH_UP_STALL_NS + 1;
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
        let later_ns = 10 * CATCH_UP_STALL_NS;
        assert_eq!(growth.update(last.next(), last, later_ns), None);
    }
}
