//! Tracks the repairs in which a damaged replica fetches missing log entries from other members.
//!
//! A replica first waits for its entries, and then for them to become durable. Finally it is read from disk, so that it
//! can start. This file also limits how many reads the shard runs at once for damaged replicas on other nodes.

use crate::limits::{REPAIR_READS_MAX, REPAIR_TRIES, REPAIRS_MAX};
use crate::shard::stored::recovery::DamagedGroup;
use crate::storage::options::Sequence;
use crate::storage::recovery::LogDamage;
use margay_types::{GroupId, Index, Stamp};
use std::collections::{BTreeMap, BTreeSet};

/// A damaged replica that is waiting for missing entries.
#[derive(Debug)]
pub(super) struct PendingRepair {
    pub(super) damage: Box<LogDamage>,
    /// Distinguishes this group from any other that has had the same id. Holds the index of the entry that created the
    /// group in the log of the cluster's metadata group, and the group's generation number (`Stamp`).
    pub(super) origin: (Index, Stamp),
    /// The number of rounds in which the other members were asked since the last entry arrived.
    attempts: u32,
    /// The log batch that contains the last missing entry. `None` while entries are still missing.
    final_batch: Option<Sequence>,
}

/// The repairs in progress on a shard.
#[derive(Debug, Default)]
pub(super) struct PendingRepairs {
    waiting: BTreeMap<GroupId, PendingRepair>,
    /// The groups whose replicas are repaired, and are being read from disk.
    reading: BTreeSet<GroupId>,

    /// The number of reads in flight for damaged replicas on other nodes.
    peer_reads: usize,
    /// The groups whose local replica is outdated, as shown by a recent message that was addressed to a higher replica
    /// number on this node.
    pub(super) outdated: BTreeSet<GroupId>,
}

impl PendingRepairs {
    /// Starts a repair for each replica in `damaged` that lacks only entries, and moves its `damage` into that repair.
    pub(crate) fn from_damaged(damaged: &mut [DamagedGroup]) -> Self {
        let mut pending = Self::default();
        for damaged in damaged {
            let damage = damaged.damage.take_if(|damage| damage.lacks_only_entries);
            if let (Some(damage), Some(origin)) = (damage, damaged.origin) {
                pending.add_waiting(damage, origin);
            }
        }
        pending
    }

    /// Adds a replica that waits for missing entries.
    pub(crate) fn add_waiting(&mut self, damage: Box<LogDamage>, origin: (Index, Stamp)) {
        let repair = PendingRepair {
            origin,
            attempts: 0,
            final_batch: None,
            damage,
        };
        self.waiting.insert(repair.damage.group, repair);
    }

    pub(crate) fn find(&self, group: GroupId) -> Option<&PendingRepair> {
        self.waiting.get(&group)
    }

    pub(super) fn find_mut(&mut self, group: GroupId) -> Option<&mut PendingRepair> {
        self.waiting.get_mut(&group)
    }

    /// Returns up to `REPAIRS_MAX` groups whose missing entries should be requested now, and counts an attempt for
    /// each. Groups with the fewest attempts come first.
    pub(super) fn choose_groups_to_ask(&mut self) -> Vec<GroupId> {
        let waiting = self.waiting.iter_mut();
        let mut waiting: Vec<_> = waiting
            .filter(|(_, repair)| repair.final_batch.is_none())
            .collect();
        waiting.sort_by_key(|(_, repair)| repair.attempts);
        let chosen = waiting.into_iter().take(REPAIRS_MAX);
        let chosen = chosen.map(|(group, repair)| {
            repair.attempts = repair.attempts.saturating_add(1);
            *group
        });
        chosen.collect()
    }

    /// Returns whether the replica's repair may still succeed: its entries were requested fewer than `REPAIR_TRIES`
    /// times since the last progress, or it is already being read from disk.
    pub(super) fn may_be_repaired(&self, group: GroupId) -> bool {
        let waiting = self.waiting.get(&group);
        waiting.is_some_and(|repair| repair.attempts < REPAIR_TRIES) || self.is_reading(group)
    }

    /// Removes and returns the replicas whose missing entries are all durable.
    pub(super) fn take_complete(&mut self, durable: Sequence) -> Vec<PendingRepair> {
        let is_complete = |repair: &PendingRepair| {
            repair
                .final_batch
                .is_some_and(|final_batch| final_batch <= durable)
        };
        let intact = self.waiting.extract_if(.., |_, repair| is_complete(repair));
        intact.map(|(_, repair)| repair).collect()
    }

    /// Records that the repaired replica of this group is being read from disk.
    pub(super) fn begin_reading(&mut self, group: GroupId) {
        self.reading.insert(group);
    }

    pub(super) fn is_reading(&self, group: GroupId) -> bool {
        self.reading.contains(&group)
    }

    /// Records that the read of a repaired replica has ended. Returns `false` if the replica was forgotten meanwhile.
    pub(super) fn end_reading(&mut self, group: GroupId) -> bool {
        self.reading.remove(&group)
    }

    /// Ends the repair of a replica that waits for entries, and returns the details of its damage.
    pub(super) fn take_damage(&mut self, group: GroupId) -> Option<Box<LogDamage>> {
        self.waiting.remove(&group).map(|repair| repair.damage)
    }

    /// Forgets the repair of a replica, because the repair has succeeded or failed, or the replica no longer exists.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.waiting.remove(&group);
        self.reading.remove(&group);
    }

    /// Reserves a slot for a read on behalf of another node. Returns `false` if all slots are in use.
    pub(super) fn try_begin_peer_read(&mut self) -> bool {
        let has_slot = self.peer_reads < REPAIR_READS_MAX;
        self.peer_reads += usize::from(has_slot);
        has_slot
    }

    /// Releases the slot that `try_begin_peer_read` reserved.
    pub(super) fn end_peer_read(&mut self) {
        self.peer_reads -= 1;
    }
}

impl PendingRepair {
    /// Records that some missing entries were appended to the log, the last of them in the batch `sequence`.
    pub(super) fn on_entries_stored(&mut self, sequence: Sequence) {
        self.attempts = 0;
        self.final_batch = self.damage.hole().is_none().then_some(sequence);
    }
}
