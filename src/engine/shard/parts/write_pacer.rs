//! Decides when a shard's log starts its next write, if the node has a *disk budget* (limits for IOPS or bandwidth) or
//! a minimum interval between writes.
//!
//! A rate-limited volume serves a burst above its limits, and then stalls. To avoid such stalls, the pacer *holds* a
//! write back until the budget and the interval allow it. Records that are appended meanwhile join the waiting batch.
//! An idle log thus writes at once, and a busy log writes at an even rate. A full batch waits only for the budget, not
//! for the interval.
//!
//! Pacing must not disturb elections. Votes and the first entry of a term are therefore never held back, and no hold is
//! longer than `hold_ns_max`, which the caller passes in. If the budget would require a longer hold, the log writes
//! anyway and *overdraws* the budget. Leaders then refuse commands, until the budget has caught up (see
//! `congestion`).

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::{DiskBudget, ReadyBatches, Sequence};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteDecision {
    Write,
    /// The write must wait. The caller must set a timer, and ask again after this many nanoseconds.
    WakeAfter(u64),
    /// The write must wait, and the timer from an earlier `WakeAfter` is still valid.
    Wait,
}

/// A write that is being held back.
#[derive(Clone, Copy, Debug)]
struct Hold {
    since_ns: u64,
    /// The time from which the budget allows the write.
    allowed_at_ns: u64,
    /// The time at which the timer from the last `WakeAfter` fires.
    wake_ns: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct WritePacer {
    budget: Option<Arc<DiskBudget>>,
    interval_ns: u64,
    /// The sequence number of the last batch whose write has begun.
    submitted: Sequence,
    /// The time at which the last write began.
    submitted_ns: u64,
    hold: Option<Hold>,
    /// Batches up to this one are written without a hold.
    urgent_through: Sequence,
    /// The newest batch that was ready at some moment, and the time of that moment. This batch and all earlier ones
    /// share one deadline, `hold_ns_max` later. Otherwise each batch in a queue could add a full hold of its own.
    queued: (Sequence, u64),
}

impl WritePacer {
    pub(crate) fn new(budget: Option<Arc<DiskBudget>>, interval_ns: u64) -> Self {
        Self {
            budget,
            interval_ns,
            ..Self::default()
        }
    }

    /// Returns whether writes are paced at all, by a budget or by a minimum interval.
    pub(crate) fn is_enabled(&self) -> bool {
        self.budget.is_some() || self.interval_ns > 0
    }

    /// Lets all batches up to `batch` be written without a hold.
    pub(crate) fn mark_urgent(&mut self, batch: Sequence) {
        self.urgent_through = batch;
    }

    pub(crate) fn held_since_ns(&self) -> Option<u64> {
        self.hold.map(|it| it.since_ns)
    }

    /// Returns whether the minimum interval since the last write is still running.
    pub(crate) fn is_in_interval(&self, now_ns: u64) -> bool {
        now_ns < self.submitted_ns + self.interval_ns
    }

    /// Returns how long the I/O that is already counted against the budget will take, if the device is exactly as fast
    /// as the budget allows.
    pub(crate) fn expected_ns(&self, now_ns: u64) -> u64 {
        self.budget.as_ref().map_or(0, |it| it.debt_ns(now_ns))
    }

    #[inline]
    pub(crate) fn budget(&self) -> Option<&DiskBudget> {
        self.budget.as_deref()
    }

    /// Returns whether enough time has passed since the last write for the log to count as idle. That time is four
    /// times the minimum spacing of small writes, but at most `hold_ns_max`.
    ///
    /// An idle log writes an extra record, which confirms that earlier batches are durable. A busy log must not do that
    /// in the short gaps between its writes, because the record would use up the budget for the next real batch.
    pub(crate) fn is_idle(&self, hold_ns_max: u64, now_ns: u64) -> bool {
        let cost_ns = self
            .budget
            .as_ref()
            .map_or(0, |it| it.cost_ns(WRITE_UNIT_BYTES as u64));
        now_ns - self.submitted_ns >= hold_ns_max.min(4 * cost_ns.max(self.interval_ns))
    }

    /// Decides whether the batches that are ready may be written now. The first call for a write reserves (*books*) a
    /// time for it in the budget.
    pub(crate) fn decide(
        &mut self,
        ready: ReadyBatches,
        hold_ns_max: u64,
        now_ns: u64,
    ) -> WriteDecision {
        if self.queued.0 <= self.submitted {
            self.queued = (ready.newest, now_ns);
        }
        let hold = self.hold.get_or_insert_with(|| Hold {
            since_ns: now_ns,
            allowed_at_ns: now_ns + self.budget.as_ref().map_or(0, |it| it.book_write(now_ns)),
            wake_ns: None,
        });
        let interval_end_ns = if ready.is_full {
            0
        } else {
            self.submitted_ns + self.interval_ns
        };
        let due_ns = hold
            .allowed_at_ns
            .max(interval_end_ns)
            .min(self.queued.1 + hold_ns_max);
        if now_ns >= due_ns || self.urgent_through > self.submitted {
            WriteDecision::Write
        } else if hold.wake_ns.replace(due_ns) == Some(due_ns) {
            WriteDecision::Wait
        } else {
            WriteDecision::WakeAfter(due_ns - now_ns)
        }
    }

    /// Called when a write has begun. Returns two durations in nanoseconds: how long the write was held back in total,
    /// and how much of that the budget caused.
    pub(crate) fn on_submitted(&mut self, newest: Sequence, bytes: u64, now_ns: u64) -> (u64, u64) {
        assert!(
            newest > self.submitted,
            "{newest:?} is written after {:?}",
            self.submitted
        );
        let hold = self.hold.take();
        if let Some(budget) = &self.budget {
            budget.charge(bytes, hold.is_some(), now_ns);
        }
        (self.submitted, self.submitted_ns) = (newest, now_ns);
        hold.map_or((0, 0), |it| {
            (
                now_ns - it.since_ns,
                now_ns.min(it.allowed_at_ns) - it.since_ns,
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn decide_at(pacer: &mut WritePacer, newest: u64, is_full: bool, ms: u64) -> WriteDecision {
        let ready = ReadyBatches {
            is_full,
            newest: Sequence(newest),
        };
        pacer.decide(ready, 100 * MS, ms * MS)
    }

    #[test]
    fn the_interval_holds_back_neither_an_idle_log_nor_a_full_batch_nor_a_vote() {
        let pacer = &mut WritePacer::new(None, 5 * MS);
        assert_eq!(decide_at(pacer, 1, false, 10), WriteDecision::Write);
        pacer.on_submitted(Sequence(1), 4096, 10 * MS);
        let decisions = [11, 12, 15].map(|ms| decide_at(pacer, 2, false, ms));
        assert_eq!(
            decisions,
            [
                WriteDecision::WakeAfter(4 * MS),
                WriteDecision::Wait,
                WriteDecision::Write
            ]
        );
        assert_eq!(pacer.on_submitted(Sequence(2), 4096, 15 * MS), (4 * MS, 0));
        assert_eq!(decide_at(pacer, 4, true, 16), WriteDecision::Write);
        pacer.on_submitted(Sequence(3), 4096, 16 * MS);
        pacer.mark_urgent(Sequence(4));
        assert_eq!(decide_at(pacer, 4, false, 17), WriteDecision::Write);
    }

    #[test]
    fn a_queue_of_full_batches_waits_only_once_and_overdraws() {
        let budget = DiskBudget::new(None, Some(1 << 20)).map(Arc::new);
        let pacer = &mut WritePacer::new(budget, 0);
        pacer.on_submitted(Sequence(1), 2 << 20, 0);
        assert_eq!(
            decide_at(pacer, 9, true, 0),
            WriteDecision::WakeAfter(100 * MS)
        );
        for batch in 2..=9 {
            assert_eq!(decide_at(pacer, 9, true, 100), WriteDecision::Write);
            pacer.on_submitted(Sequence(batch), 2 << 20, 100 * MS);
        }
        assert_eq!(pacer.expected_ns(100 * MS), 1_000 * MS);
    }
}
