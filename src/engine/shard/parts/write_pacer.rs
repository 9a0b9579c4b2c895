//! Decides when a log writes, if the node has a budget for its disk or a least time between writes.
//!
//! ```text
//!   appends   a   b c d   e f    g          h
//!   writes    [a]      [b c d]  [e f]   [g]      [h]       an idle log writes at once, a busy one evenly
//! ```
//!
//! Elections must not notice any of it. So votes and the first entry of a term never wait, and nothing waits for long:
//! a log that would have to overdraws the budget, and its leaders refuse commands until that is made up for.

use crate::limits::WRITE_UNIT_BYTES;
use crate::storage::{DiskBudget, ReadyBatches, Sequence};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteDecision {
    Write,
    /// It must be asked again after so many nanoseconds.
    WakeAfter(u64),
    /// That wake-up is still to come.
    Wait,
}

#[derive(Clone, Copy, Debug)]
struct Hold {
    since_ns: u64,
    /// When the budget allows the write.
    booked_ns: u64,
    wake_ns: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct WritePacer {
    budget: Option<Arc<DiskBudget>>,
    interval_ns: u64,
    /// The last batch whose write has begun, and when.
    submitted: Sequence,
    submitted_ns: u64,
    hold: Option<Hold>,
    /// Batches up to this one do not wait.
    urgent: Sequence,
    /// The last batch that waited at this time. It bounds the wait of those that queue behind full ones.
    queued: (Sequence, u64),
    overdrawn_until_ns: u64,
}

impl WritePacer {
    pub(crate) fn new(budget: Option<Arc<DiskBudget>>, interval_ns: u64) -> Self {
        Self {
            budget,
            interval_ns,
            ..Self::default()
        }
    }

    /// Is there anything to keep to?
    pub(crate) fn is_on(&self) -> bool {
        self.budget.is_some() || self.interval_ns > 0
    }

    pub(crate) fn hurry(&mut self, batch: Sequence) {
        self.urgent = batch;
    }

    pub(crate) fn held_since_ns(&self) -> Option<u64> {
        self.hold.map(|it| it.since_ns)
    }

    pub(crate) fn is_in_interval(&self, now_ns: u64) -> bool {
        now_ns < self.submitted_ns + self.interval_ns
    }

    /// The time that a device with just these limits needs for what it was given.
    pub(crate) fn expected_ns(&self, now_ns: u64) -> u64 {
        self.budget.as_ref().map_or(0, |it| it.debt_ns(now_ns))
    }

    /// Is more asked of the disk than it can do in the time for which a batch may wait?
    pub(crate) fn is_overdrawn(&self, now_ns: u64) -> bool {
        now_ns < self.overdrawn_until_ns
    }

    /// A busy log is empty for a moment after each write. A witness would then take the turn of the next batch.
    pub(crate) fn is_idle(&self, hold_ns_max: u64, now_ns: u64) -> bool {
        let cost_ns = self
            .budget
            .as_ref()
            .map_or(0, |it| it.cost_ns(WRITE_UNIT_BYTES as u64));
        now_ns - self.submitted_ns >= hold_ns_max.min(4 * cost_ns.max(self.interval_ns))
    }

    pub(crate) fn on_ready(
        &mut self,
        ready: ReadyBatches,
        hold_ns_max: u64,
        now_ns: u64,
    ) -> WriteDecision {
        if let Some(budget) = &self.budget {
            let needed_ns = budget.load_ns(ready.bytes, now_ns);
            self.overdrawn_until_ns = now_ns + needed_ns.saturating_sub(hold_ns_max);
        }
        if self.queued.0 <= self.submitted {
            self.queued = (ready.newest, now_ns);
        }
        let hold = self.hold.get_or_insert_with(|| Hold {
            since_ns: now_ns,
            booked_ns: now_ns + self.budget.as_ref().map_or(0, |it| it.book_write(now_ns)),
            wake_ns: None,
        });
        let spaced_ns = if ready.is_full {
            0
        } else {
            self.submitted_ns + self.interval_ns
        };
        let due_ns = hold
            .booked_ns
            .max(spaced_ns)
            .min(self.queued.1 + hold_ns_max);
        if now_ns >= due_ns || self.urgent > self.submitted {
            WriteDecision::Write
        } else if hold.wake_ns.replace(due_ns) == Some(due_ns) {
            WriteDecision::Wait
        } else {
            WriteDecision::WakeAfter(due_ns - now_ns)
        }
    }

    /// A write has begun. Returns for how long it was held back, in all and by the budget.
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
            (now_ns - it.since_ns, now_ns.min(it.booked_ns) - it.since_ns)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn ask(pacer: &mut WritePacer, newest: u64, is_full: bool, ms: u64) -> WriteDecision {
        let ready = ReadyBatches {
            bytes: 100,
            is_full,
            newest: Sequence(newest),
        };
        pacer.on_ready(ready, 100 * MS, ms * MS)
    }

    #[test]
    fn the_interval_holds_back_neither_an_idle_log_nor_a_full_batch_nor_a_vote() {
        let pacer = &mut WritePacer::new(None, 5 * MS);
        assert_eq!(ask(pacer, 1, false, 10), WriteDecision::Write);
        pacer.on_submitted(Sequence(1), 4096, 10 * MS);
        let verdicts = [11, 12, 15].map(|ms| ask(pacer, 2, false, ms));
        assert_eq!(
            verdicts,
            [
                WriteDecision::WakeAfter(4 * MS),
                WriteDecision::Wait,
                WriteDecision::Write
            ]
        );
        assert_eq!(pacer.on_submitted(Sequence(2), 4096, 15 * MS), (4 * MS, 0));
        assert_eq!(ask(pacer, 4, true, 16), WriteDecision::Write);
        pacer.on_submitted(Sequence(3), 4096, 16 * MS);
        pacer.hurry(Sequence(4));
        assert_eq!(ask(pacer, 4, false, 17), WriteDecision::Write);
    }

    #[test]
    fn a_queue_of_full_batches_waits_only_once_and_overdraws() {
        let budget = DiskBudget::new(None, Some(1 << 20)).map(Arc::new);
        let pacer = &mut WritePacer::new(budget, 0);
        pacer.on_submitted(Sequence(1), 2 << 20, 0);
        assert_eq!(ask(pacer, 9, true, 0), WriteDecision::WakeAfter(100 * MS));
        for batch in 2..=9 {
            assert_eq!(ask(pacer, 9, true, 100), WriteDecision::Write);
            pacer.on_submitted(Sequence(batch), 2 << 20, 100 * MS);
        }
        assert!(pacer.is_overdrawn(900 * MS) && !pacer.is_overdrawn(1_100 * MS));
    }
}
