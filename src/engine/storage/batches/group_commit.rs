//! Tracks the writes that a log has in flight, and which of its batches are durable.
//!
//! A *batch* holds the records of one disk write, and is identified by its *sequence* number. A synchronous write costs
//! nearly the same for one record as for a thousand. So only a few writes are in flight at a time, each in a *write
//! slot*. Records that arrive while all slots are taken form the next batch. This batching needs no timer, although the
//! shard's `write_pacer` may delay a write further.
//!
//! A batch may carry a *witness*: a record with one *item* for each earlier batch that has become durable since the
//! previous witness. Witnesses let recovery distinguish a torn write from a durable batch that was damaged later. A
//! batch is *covered* once the witness that lists it is durable too.
//!
//! Invariants:
//! * Writes start in the order of their sequences. They may complete in any order.
//! * A batch counts as durable only after its own write and all earlier writes have completed.
//! * If a batch makes older data obsolete, the log may free that data only once the batch is covered.
//! * A failed or short write is not retried, and the log writes nothing after it.

use crate::limits::WITNESSED_BATCHES_MAX;
use crate::storage::format::witness::{Witness, WitnessItem};
use margay_raft::WriteId;
use margay_types::GroupId;
use margay_types::mutant::{self, Mutant};
use std::collections::VecDeque;

/// The kind of a write. Only an ordinary write occupies a write slot and needs a witness afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteKind {
    /// The batch contains records.
    Ordinary,
    /// The batch is written only for the sake of its witness, because the log is idle.
    IdleWitness,
}

/// A write that has started, and whose batch is not durable yet. A write that has completed still counts as in flight
/// until all earlier writes have completed too.
#[derive(Debug)]
struct InFlightWrite {
    kind: WriteKind,
    /// The item that a later witness will contain for this batch.
    item: WitnessItem,
    /// The sequence of the last batch that was durable when this write started. Once this batch is durable, all batches
    /// up to that sequence are covered.
    durable_at_submit: u64,
    /// The writes of Raft groups that are durable once this batch is durable.
    group_writes: Vec<(GroupId, WriteId)>,
    is_completed: bool,
}

/// A batch that has become durable. All earlier batches are durable too.
#[derive(Debug)]
pub(crate) struct DurableBatch {
    /// The writes of Raft groups that became durable with this batch.
    pub(crate) group_writes: Vec<(GroupId, WriteId)>,
}

/// The writes in flight of one log, and how far its batches are durable and covered.
#[derive(Debug)]
pub(crate) struct GroupCommit {
    /// The number of write slots.
    writes_max: usize,
    in_flight: VecDeque<InFlightWrite>,
    /// The sequence of the last durable batch.
    durable: u64,
    /// The sequence of the last covered batch.
    covered: u64,
    /// The durable batches that the next witness must list.
    unwitnessed: Vec<(WriteKind, WitnessItem)>,
}

impl GroupCommit {
    /// Creates the state after a restart. `restart_batch` describes the batch that recovery wrote, which is already
    /// durable. All batches up to the sequence `covered` are covered.
    pub(crate) fn new(writes_max: usize, restart_batch: WitnessItem, covered: u64) -> Self {
        assert!(
            covered < restart_batch.sequence,
            "batch {covered} is covered, and the restart batch is {}",
            restart_batch.sequence
        );
        Self {
            writes_max,
            in_flight: VecDeque::new(),
            durable: restart_batch.sequence,
            covered,
            unwitnessed: vec![(WriteKind::Ordinary, restart_batch)],
        }
    }

    /// Returns the sequence of the last durable batch. All earlier batches are durable too.
    pub(crate) fn durable(&self) -> u64 {
        self.durable
    }

    /// Returns the sequence of the last covered batch. All earlier batches are covered too.
    pub(crate) fn covered(&self) -> u64 {
        self.covered
    }

    /// Returns whether a write slot is free for a batch with records.
    pub(crate) fn has_free_slot(&self) -> bool {
        let ordinary = self
            .in_flight
            .iter()
            .filter(|write| write.kind == WriteKind::Ordinary);
        ordinary.count() < self.writes_max
    }

    /// Returns whether any write is in flight.
    pub(crate) fn is_writing(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Returns the sequence of the newest batch that was submitted and is not durable yet.
    pub(crate) fn newest_in_flight(&self) -> Option<u64> {
        self.in_flight.back().map(|write| write.item.sequence)
    }

    /// Returns whether a durable `Ordinary` batch is not listed in any witness yet.
    pub(crate) fn needs_witness(&self) -> bool {
        self.unwitnessed
            .iter()
            .any(|(kind, _)| *kind == WriteKind::Ordinary)
    }

    /// Returns an upper bound on the size of the next witness's items. Batches in flight count as if they were durable.
    pub(crate) fn witness_bytes_max(&self) -> usize {
        let unwitnessed = self
            .unwitnessed
            .iter()
            .map(|(_, item)| item.encoded_bytes());
        let in_flight = self
            .in_flight
            .iter()
            .map(|write| write.item.encoded_bytes());
        unwitnessed.chain(in_flight).sum()
    }

    /// Takes the witness for the batch that is about to be submitted. Returns `None` if no batch has become durable
    /// since the previous witness.
    pub(crate) fn take_witness(&mut self) -> Option<Witness> {
        let items: Vec<WitnessItem> = self.unwitnessed.drain(..).map(|(_, item)| item).collect();
        assert!(
            items.len() <= WITNESSED_BATCHES_MAX,
            "{} batches became durable between two",
            items.len()
        );
        let durable_sequence = self.durable;
        (!items.is_empty()).then_some(Witness {
            durable_sequence,
            items,
        })
    }

    /// Records that the write of the batch described by `item` has started. `on_completed` returns `group_writes` once
    /// the batch is durable.
    pub(crate) fn on_submitted(
        &mut self,
        kind: WriteKind,
        item: WitnessItem,
        group_writes: Vec<(GroupId, WriteId)>,
    ) {
        let newest = self
            .in_flight
            .back()
            .map_or(self.durable, |write| write.item.sequence);
        assert!(
            item.sequence == newest + 1,
            "batch {} written behind {newest}",
            item.sequence
        );
        let durable_at_submit = self.durable;
        self.in_flight.push_back(InFlightWrite {
            kind,
            item,
            durable_at_submit,
            group_writes,
            is_completed: false,
        });
    }

    /// Returns the witness item of batch `sequence`, if that batch was submitted and is not durable yet.
    pub(crate) fn in_flight(&self, sequence: u64) -> Option<&WitnessItem> {
        let mut items = self.in_flight.iter().map(|write| &write.item);
        items.find(|item| item.sequence == sequence)
    }

    /// Records that the write of batch `sequence` succeeded. Returns the batches that became durable as a result, in
    /// order.
    ///
    /// # Panics
    /// Panics if no write of that batch is in flight.
    pub(crate) fn on_completed(&mut self, sequence: u64) -> Vec<DurableBatch> {
        let mut writes = self.in_flight.iter_mut();
        let write = writes.find(|write| write.item.sequence == sequence && !write.is_completed);
        let write = write.unwrap_or_else(|| panic!("batch {sequence} is not under way"));
        write.is_completed = true;
        let mut durable = Vec::new();
        if mutant::is(Mutant::DurableOutOfOrder) {
            let group_writes = std::mem::take(&mut write.group_writes);
            durable.push(DurableBatch { group_writes });
        }
        while self
            .in_flight
            .front()
            .is_some_and(|write| write.is_completed)
        {
            let Some(write) = self.in_flight.pop_front() else {
                break;
            };
            self.durable = write.item.sequence;
            self.covered = self.covered.max(write.durable_at_submit);
            self.unwitnessed.push((write.kind, write.item));
            durable.push(DurableBatch {
                group_writes: write.group_writes,
            });
        }
        assert!(self.covered < self.durable, "a batch cannot cover itself");
        durable
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::format::names::{HeaderHash, SegmentName};

    fn item(sequence: u64) -> WitnessItem {
        WitnessItem {
            sequence,
            recovery_epoch: 1,
            segment: SegmentName {
                number: 1,
                generation: 1,
            },
            offset: 4096,
            length: 4096,
            directory_offset: 96,
            hash: HeaderHash::ZERO,
            directory: vec![0; 16],
        }
    }

    fn submit(commit: &mut GroupCommit, sequence: u64) {
        let group = GroupId::new(u32::try_from(sequence).unwrap());
        let group_writes = vec![(group, WriteId(sequence))];
        commit.on_submitted(WriteKind::Ordinary, item(sequence), group_writes);
    }

    #[test]
    fn durable_is_a_contiguous_prefix_whatever_the_order_of_completions() {
        let mut commit = GroupCommit::new(2, item(1), 0);
        submit(&mut commit, 2);
        submit(&mut commit, 3);
        assert!(!commit.has_free_slot());
        assert!(commit.on_completed(3).is_empty());
        assert_eq!(commit.durable(), 1);
        let durable = commit.on_completed(2);
        let group_writes: Vec<_> = durable
            .into_iter()
            .flat_map(|durable| durable.group_writes)
            .collect();
        let write_ids: Vec<u64> = group_writes.iter().map(|(_, write)| write.0).collect();
        assert_eq!(write_ids, [2, 3]);
        assert_eq!(commit.durable(), 3);
    }

    #[test]
    fn a_batch_is_covered_once_its_witness_is_durable() {
        let mut commit = GroupCommit::new(1, item(1), 0);
        assert!(commit.take_witness().is_some());
        submit(&mut commit, 2);
        commit.on_completed(2);
        assert_eq!(commit.covered(), 1);
        let witness = commit.take_witness().unwrap();
        assert_eq!((witness.durable_sequence, witness.items.len()), (2, 1));
        assert_eq!(commit.covered(), 1, "the witness is not durable yet");
        submit(&mut commit, 3);
        commit.on_completed(3);
        assert_eq!(commit.covered(), 2);
    }

    #[test]
    fn an_idle_witness_takes_no_slot_and_needs_no_witness() {
        let mut commit = GroupCommit::new(1, item(1), 0);
        commit.take_witness();
        commit.on_submitted(WriteKind::IdleWitness, item(2), Vec::new());
        assert!(commit.has_free_slot());
        commit.on_completed(2);
        assert!(!commit.needs_witness());
        assert_eq!(commit.covered(), 1);
    }

    #[test]
    #[should_panic(expected = "is not under way")]
    fn completing_a_write_that_is_not_in_flight_panics() {
        GroupCommit::new(1, item(1), 0).on_completed(7);
    }
}
