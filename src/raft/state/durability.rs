//! Tracks which writes of a replica are durable, and its *durable index*: the index up to which its log is on disk.
//!
//! Writes become durable in the order of their ids, so one [`WriteId`] shows which writes are durable. The durable
//! index takes more care, because an entry may be replaced while its write is pending. For example:
//!
//! 1. Write 10 stores entry 5 of term 2.
//! 2. Write 11 truncates the log from index 5.
//! 3. Write 12 stores entry 5 of term 3.
//! 4. Write 10 completes. The durable index must stay at 4, because the new entry 5 is not on disk yet.
//!
//! A truncation therefore also removes the deleted entries from the pending writes. In the example, write 10 then
//! covers no entry, and only write 12 makes entry 5 durable.
//!
//! Pending writes of entries are stored as *runs*. A run is either one write of any number of entries, or consecutive
//! writes of one entry each. A leader issues one write per proposal, so it normally needs only one run, however many
//! proposals are pending.
//!
//! Invariants:
//! * The runs are in ascending order, both by write id and by index.
//! * Together, the runs cover the entries after the durable index up to the last entry, without gaps.

use crate::interface::effects::WriteId;
use crate::state::queue::Queue;
use margay_types::Index;

/// How long a leader waits for its own disk before it gives up leadership, in multiples of the maximum election
/// timeout.
pub(crate) const STALLED_WRITE_ELECTIONS: u32 = 2;

/// A run of pending writes, and the range of entries that they store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct EntryWrites {
    first_write: WriteId,
    last_write: WriteId,
    /// The index of the first entry.
    first: Index,
    /// The index of the last entry.
    last: Index,
}

impl EntryWrites {
    /// Returns the last index of this run that is on disk once the write `durable` has completed. Returns the index
    /// just before the run if none of its entries is on disk by then.
    fn durable_up_to(&self, durable: WriteId) -> Index {
        debug_assert!(self.first <= self.last, "writes of no entries: {self:?}");
        debug_assert!(self.first_write <= self.last_write, "no writes: {self:?}");
        if durable >= self.last_write {
            return self.last;
        }
        match durable.0.checked_sub(self.first_write.0) {
            Some(writes) => self.first.plus(writes),
            None => self.first.previous(),
        }
    }
}

/// The writes that a replica has issued, and which of them are durable.
#[derive(Clone, Debug)]
#[repr(C)]
pub(crate) struct Durability {
    /// The latest write that was issued.
    issued: WriteId,
    /// The latest write that has completed.
    durable: WriteId,
    durable_index: Index,
    /// Ticks for which writes have been pending without any of them completing.
    stalled_ticks: u32,
    pending: Queue<EntryWrites>,
}

impl Durability {
    /// Creates the state for a log that was read from disk, so that all entries up to `last_index` are durable.
    pub(crate) fn new(last_index: Index) -> Self {
        Self {
            issued: WriteId(0),
            durable: WriteId(0),
            durable_index: last_index,
            stalled_ticks: 0,
            pending: Queue::new(),
        }
    }

    /// Returns the highest index up to which all entries are on the local disk.
    pub(crate) fn durable_index(&self) -> Index {
        self.durable_index
    }

    pub(crate) fn is_durable(&self, write: WriteId) -> bool {
        let issued = self.issued;
        assert!(
            write <= issued,
            "{write:?} never left, {issued:?} is the latest"
        );
        write <= self.durable
    }

    /// Returns the id of the latest write that was issued.
    pub(crate) fn issued(&self) -> WriteId {
        self.issued
    }

    /// Returns for how many ticks writes have been pending without any of them completing.
    pub(crate) fn stalled_ticks(&self) -> u32 {
        self.stalled_ticks
    }

    /// Allocates the id of a write that stores no entries.
    pub(crate) fn issue(&mut self) -> WriteId {
        let (issued, durable) = (self.issued, self.durable);
        assert!(
            durable <= issued,
            "{durable:?} is durable, but {issued:?} is the latest"
        );
        self.issued.0 += 1;
        self.issued
    }

    /// Allocates the id of a write that stores the entries from `first` to `last`.
    #[inline(always)]
    pub(crate) fn issue_entries(&mut self, first: Index, last: Index) -> WriteId {
        assert!(first <= last, "a write of no entries: {first} to {last}");
        let expected = self
            .pending
            .back()
            .map_or(self.durable_index, |run| run.last)
            .next();
        assert_eq!(first, expected, "entry writes leave a gap");
        let write = self.issue();
        match self.pending.back_mut() {
            Some(run) if first == last && run.can_extend_with(write) => {
                run.last_write = write;
                run.last = last;
            }
            _ => self.pending.push_back(EntryWrites {
                first_write: write,
                last_write: write,
                first,
                last,
            }),
        }
        write
    }

    /// Removes the entries from index `from` on, and returns the id of the write that records the truncation. Pending
    /// writes of the removed entries may still complete, but no longer advance the durable index.
    pub(crate) fn truncate(&mut self, from: Index) -> WriteId {
        self.durable_index = self.durable_index.min(from.previous());
        while self.pending.back().is_some_and(|run| run.first >= from) {
            self.pending.pop_back();
        }
        if let Some(run) = self.pending.back_mut().filter(|run| run.last >= from) {
            if run.first_write != run.last_write {
                run.last_write = WriteId(run.first_write.0 + from.previous().since(run.first));
            }
            run.last = from.previous();
        }
        assert!(
            self.durable_index < from,
            "{} is durable, but {from} is gone",
            self.durable_index
        );
        assert!(
            self.pending.back().is_none_or(|run| run.last < from),
            "{:?} is under way, but {from} is gone",
            self.pending.back()
        );
        self.issue()
    }

    /// Allocates the id of a write that replaces the whole log with a snapshot at index `last`.
    ///
    /// Earlier writes may still complete, but no longer advance the durable index. The old log's entries after the
    /// commit index, `committed`, may conflict with the snapshot. The durable index is therefore capped at `committed`
    /// until the snapshot is durable.
    pub(crate) fn replace_log(&mut self, committed: Index, last: Index) -> WriteId {
        self.durable_index = self.durable_index.min(committed);
        self.pending.clear();
        self.issue_entries(self.durable_index.next(), last)
    }

    /// Records that `write` and all earlier writes are durable, and advances the durable index.
    pub(crate) fn on_written(&mut self, write: WriteId) {
        assert!(
            write <= self.issued,
            "{write:?} returned, but {:?} is the latest",
            self.issued
        );
        if write <= self.durable {
            return;
        }
        self.durable = write;
        self.stalled_ticks = 0;
        let before = self.durable_index;
        while let Some(run) = self.pending.front_mut() {
            self.durable_index = self.durable_index.max(run.durable_up_to(write));
            if run.last_write > write {
                if run.first_write <= write {
                    run.first = self.durable_index.next();
                    run.first_write = WriteId(write.0 + 1);
                }
                break;
            }
            self.pending.pop_front();
        }
        let now = self.durable_index;
        assert!(now >= before, "durable {before} -> {now} by {write:?}");
    }

    /// Returns whether any write is still pending.
    pub(crate) fn has_pending_writes(&self) -> bool {
        self.durable < self.issued
    }

    /// Advances the timer that detects a stalled disk.
    pub(crate) fn count_ticks(&mut self, ticks: u32) {
        if self.has_pending_writes() {
            self.stalled_ticks = self.stalled_ticks.saturating_add(ticks);
        } else {
            self.stalled_ticks = 0;
        }
        let (is_pending, stalled) = (self.has_pending_writes(), self.stalled_ticks);
        assert!(
            is_pending || stalled == 0,
            "stalled for {stalled} ticks, and nothing is under way"
        );
    }

    /// Asserts that the pending runs cover exactly the entries after the durable index, up to `last_index`.
    pub(crate) fn check(&self, last_index: Index) {
        let mut expected = self.durable_index.next();
        for run in self.pending.iter() {
            assert_eq!(run.first, expected, "pending entries have a gap");
            assert!(
                run.first_write > self.durable,
                "{run:?} is pending, but durable"
            );
            expected = run.last.next();
        }
        assert_eq!(
            expected,
            last_index.next(),
            "durable and pending do not end at the last entry"
        );
    }
}

impl EntryWrites {
    /// Returns whether `write`, which stores one entry, can join this run. It must directly follow the run's last
    /// write, and the run must have exactly one entry per write.
    fn can_extend_with(&self, write: WriteId) -> bool {
        assert!(write > self.last_write, "{write:?} is not behind {self:?}");
        let writes = self.last_write.0 - self.first_write.0;
        self.last_write.0 + 1 == write.0 && self.last.since(self.first) == writes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(number: u64) -> Index {
        Index::new(number)
    }

    #[test]
    fn single_entries_share_one_run() {
        let mut durability = Durability::new(index(3));
        for i in 4..=9 {
            durability.issue_entries(index(i), index(i));
        }
        assert_eq!(durability.pending.len(), 1);
        durability.on_written(WriteId(2));
        assert_eq!(durability.durable_index(), index(5));
        durability.issue_entries(index(10), index(10));
        assert_eq!(durability.pending.len(), 1);
        durability.on_written(WriteId(7));
        assert_eq!(durability.durable_index(), index(10));
        durability.check(index(10));
    }

    #[test]
    fn a_batch_is_durable_when_its_write_completes() {
        let mut durability = Durability::new(index(0));
        let hard_state = durability.issue();
        let many = durability.issue_entries(index(1), index(5));
        let more = durability.issue_entries(index(6), index(6));
        durability.on_written(hard_state);
        assert_eq!(durability.durable_index(), index(0));
        durability.on_written(many);
        assert_eq!(durability.durable_index(), index(5));
        durability.on_written(more);
        assert_eq!(durability.durable_index(), index(6));
    }

    #[test]
    fn a_late_write_of_a_replaced_entry_is_ignored() {
        let mut durability = Durability::new(index(4));
        let overwritten = durability.issue_entries(index(5), index(5));
        let truncation = durability.truncate(index(5));
        let new = durability.issue_entries(index(5), index(5));
        durability.on_written(overwritten);
        assert_eq!(durability.durable_index(), index(4));
        durability.on_written(truncation);
        assert_eq!(durability.durable_index(), index(4));
        durability.on_written(new);
        assert_eq!(durability.durable_index(), index(5));
        durability.check(index(5));
    }

    #[test]
    fn a_truncation_clips_a_pending_batch() {
        let mut durability = Durability::new(index(4));
        let many = durability.issue_entries(index(5), index(9));
        durability.truncate(index(7));
        durability.check(index(6));
        let new = durability.issue_entries(index(7), index(7));
        durability.on_written(many);
        assert_eq!(durability.durable_index(), index(6));
        durability.on_written(new);
        assert_eq!(durability.durable_index(), index(7));
    }

    #[test]
    fn a_truncation_clips_a_pending_run_and_the_durable_index() {
        let mut durability = Durability::new(index(0));
        for i in 1..=6 {
            durability.issue_entries(index(i), index(i));
        }
        durability.on_written(WriteId(2));
        durability.truncate(index(5));
        durability.check(index(4));
        durability.on_written(WriteId(6));
        assert_eq!(durability.durable_index(), index(4));
        durability.truncate(index(2));
        assert_eq!(durability.durable_index(), index(1));
        durability.check(index(1));
    }

    #[test]
    fn a_stalled_disk_is_detected() {
        let mut durability = Durability::new(index(0));
        durability.count_ticks(1);
        assert_eq!(durability.stalled_ticks(), 0);
        durability.issue();
        durability.count_ticks(1);
        durability.count_ticks(1);
        assert_eq!(durability.stalled_ticks(), 2);
    }
}
