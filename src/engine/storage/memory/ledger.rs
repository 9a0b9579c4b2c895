//! Counts the *uses* (references) of every segment, so that the log knows which segments it may free. A *segment* is a
//! file of the log.
//!
//! There are three kinds of uses, which are counted separately because they end in different ways:
//!
//! * A Raft group's entries of one term in one segment are one use. It can end once the entries are no longer needed,
//!   for example because a checkpoint (snapshot) replaces them.
//! * Each record of a checkpoint is one use. It can end once the checkpoint is no longer needed, for example because a
//!   newer one has been written.
//! * *Kept* entries are those that state machines retain as part of their state. The registered kept entries of a
//!   segment together are one use. It ends when none is left, for example because they were garbage-collected or copied
//!   elsewhere. `hold_until_covered` adds further, temporary uses.
//!
//! The log is written in *batches*, numbered by their *sequence*. A batch is *covered* once a later durable batch
//! confirms that it is durable. Until then, recovery could still discard it, and would need the older records that it
//! replaces. So the uses of those records are first *retired*: queued to end when the batch is covered. The ledger also
//! queues new checkpoints until their batch is covered.

use margay_types::{GroupId, Index};
use std::collections::{BTreeMap, VecDeque};

/// Why a segment is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage) enum UseKind {
    /// The segment holds entries of a group's Raft log.
    Entries,
    /// The segment holds records of a checkpoint. The record of a replica's creation counts as its first checkpoint.
    Checkpoint,
    /// The segment holds entries that a state machine may keep as part of its state.
    Kept,
}

/// How many uses one segment has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::storage) struct UseCounts {
    pub(in crate::storage) entries: u64,
    pub(in crate::storage) checkpoints: u64,
    pub(in crate::storage) kept: u64,
}

impl UseCounts {
    fn count_mut(&mut self, kind: UseKind) -> &mut u64 {
        match kind {
            UseKind::Entries => &mut self.entries,
            UseKind::Checkpoint => &mut self.checkpoints,
            UseKind::Kept => &mut self.kept,
        }
    }
}

/// The uses of all segments of a log.
#[derive(Debug, Default)]
pub(in crate::storage) struct SegmentLedger {
    /// The use counts by segment number. Segments without uses are not in the map.
    uses: BTreeMap<u32, UseCounts>,
    /// The uses that end once a batch is covered: the batch's sequence, the kind of use, and the segments.
    retired: VecDeque<(u64, UseKind, Vec<u32>)>,
    /// The checkpoints that are not covered yet. Each element holds the sequence of the batch with the checkpoint's
    /// final record, the group, and the checkpoint's index.
    queued_checkpoints: VecDeque<(u64, GroupId, Index)>,
}

impl SegmentLedger {
    /// Adds one use to each of the segments.
    pub(in crate::storage) fn add_uses(
        &mut self,
        kind: UseKind,
        segments: impl IntoIterator<Item = u32>,
    ) {
        for segment in segments {
            *self.uses.entry(segment).or_default().count_mut(kind) += 1;
        }
    }

    /// Removes one use from each of the segments.
    pub(in crate::storage) fn remove_uses(
        &mut self,
        kind: UseKind,
        segments: impl IntoIterator<Item = u32>,
    ) {
        for segment in segments {
            let uses = self.uses.get_mut(&segment).map(|uses| uses.count_mut(kind));
            let uses = uses.filter(|uses| **uses > 0);
            *uses.unwrap_or_else(|| panic!("{kind:?} in segment {segment} are used by nobody")) -=
                1;
            if self.uses(segment) == UseCounts::default() {
                self.uses.remove(&segment);
            }
        }
    }

    /// Removes one use from each of the segments once batch `sequence` is covered.
    pub(in crate::storage) fn retire(
        &mut self,
        sequence: u64,
        kind: UseKind,
        segments: impl IntoIterator<Item = u32>,
    ) {
        let segments: Vec<u32> = segments.into_iter().collect();
        let latest = self.retired.back().map_or(0, |(latest, ..)| *latest);
        assert!(
            latest <= sequence,
            "batch {sequence} retires {segments:?} behind batch {latest}"
        );
        if !segments.is_empty() {
            self.retired.push_back((sequence, kind, segments));
        }
    }

    /// Keeps a segment in use until batch `sequence` is covered.
    pub(in crate::storage) fn hold_until_covered(
        &mut self,
        sequence: u64,
        kind: UseKind,
        segment: u32,
    ) {
        self.add_uses(kind, [segment]);
        self.retire(sequence, kind, [segment]);
    }

    /// Queues the group's checkpoint at index `at`. `take_covered_checkpoint` returns it once batch `sequence` is
    /// covered.
    pub(in crate::storage) fn queue_checkpoint(
        &mut self,
        sequence: u64,
        group: GroupId,
        at: Index,
    ) {
        let latest = self
            .queued_checkpoints
            .back()
            .map_or(0, |(latest, ..)| *latest);
        assert!(
            latest <= sequence,
            "the checkpoint of group {group} in batch {sequence} behind one in batch {latest}"
        );
        self.queued_checkpoints.push_back((sequence, group, at));
    }

    /// Forgets the queued checkpoints of a removed group. A new group with the same id must not inherit them.
    pub(in crate::storage) fn forget_checkpoints(&mut self, group: GroupId) {
        self.queued_checkpoints
            .retain(|(_, owner, _)| *owner != group);
    }

    /// Removes and returns the oldest queued checkpoint, if the sequence of its batch is at most `covered`.
    pub(in crate::storage) fn take_covered_checkpoint(
        &mut self,
        covered: u64,
    ) -> Option<(GroupId, Index)> {
        let is_covered = |(sequence, ..): &mut (u64, GroupId, Index)| *sequence <= covered;
        let (_, group, at) = self.queued_checkpoints.pop_front_if(is_covered)?;
        Some((group, at))
    }

    /// Ends the uses that `retire` queued for the batches up to `covered`.
    pub(in crate::storage) fn end_retired_uses(&mut self, covered: u64) {
        let is_covered = |(sequence, ..): &mut (u64, UseKind, Vec<u32>)| *sequence <= covered;
        while let Some((_, kind, segments)) = self.retired.pop_front_if(is_covered) {
            self.remove_uses(kind, segments);
        }
    }

    /// Returns the use counts of a segment.
    pub(in crate::storage) fn uses(&self, segment: u32) -> UseCounts {
        self.uses.get(&segment).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retired_use_counts_until_its_batch_is_covered() {
        let mut ledger = SegmentLedger::default();
        ledger.add_uses(UseKind::Entries, [1, 1, 2]);
        ledger.add_uses(UseKind::Checkpoint, [1]);
        ledger.remove_uses(UseKind::Entries, [1]);
        ledger.retire(5, UseKind::Entries, [1, 2]);
        ledger.retire(7, UseKind::Checkpoint, [1]);
        let uses = |entries, checkpoints| UseCounts {
            entries,
            checkpoints,
            kept: 0,
        };
        ledger.end_retired_uses(4);
        assert_eq!((ledger.uses(1), ledger.uses(2)), (uses(1, 1), uses(1, 0)));
        ledger.end_retired_uses(6);
        assert_eq!((ledger.uses(1), ledger.uses(2)), (uses(0, 1), uses(0, 0)));
        ledger.end_retired_uses(7);
        assert_eq!(ledger.uses(1), uses(0, 0));
    }

    #[test]
    #[should_panic(expected = "used by nobody")]
    fn removing_a_use_that_was_never_added_panics() {
        let mut ledger = SegmentLedger::default();
        ledger.add_uses(UseKind::Entries, [1]);
        ledger.remove_uses(UseKind::Checkpoint, [1]);
    }
}
