//! Damaged replicas that other members can repair, and the reads of entries for damaged replicas elsewhere.

use crate::limits::{REPAIR_READS_MAX, REPAIR_TRIES, REPAIRS_MAX};
use crate::shard::stored::recovery::DamagedGroup;
use crate::storage::options::Sequence;
use crate::storage::recovery::LogDamage;
use margay_types::{GroupId, Index, Stamp};
use std::collections::{BTreeMap, BTreeSet};

/// A replica that lacks entries.
#[derive(Debug)]
pub(super) struct PendingRepair {
    pub(super) damage: Box<LogDamage>,
    /// The entry of group 0 that created the group, and the group's stamp.
    pub(super) origin: (Index, Stamp),
    /// How often the others were asked since the last entry came.
    attempts: u32,
    /// The batch with the last missing entry. `None` while some are missing.
    intact_at: Option<Sequence>,
}

/// All of them.
#[derive(Debug, Default)]
pub(super) struct PendingRepairs {
    waiting: BTreeMap<GroupId, PendingRepair>,
    /// Groups that are intact again. Their checkpoints are being read.
    reading: BTreeSet<GroupId>,

    /// Reads for others.
    peer_reads: usize,
    /// Groups whose members have lately spoken to a later replica than the one here.
    pub(super) outdated: BTreeSet<GroupId>,
}

impl PendingRepairs {
    /// Takes over the replicas that lack only entries.
    pub(crate) fn of(damaged: &mut [DamagedGroup]) -> Self {
        let mut pending = Self::default();
        for damaged in damaged {
            let damage = damaged.damage.take_if(|damage| damage.lacks_only_entries);
            if let (Some(damage), Some(origin)) = (damage, damaged.origin) {
                pending.wait(damage, origin);
            }
        }
        pending
    }

    /// This replica waits for entries.
    pub(crate) fn wait(&mut self, damage: Box<LogDamage>, origin: (Index, Stamp)) {
        let repair = PendingRepair {
            origin,
            attempts: 0,
            intact_at: None,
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

    /// The groups for which entries should be asked now. Those that were asked for least come first.
    pub(super) fn take_groups_to_ask(&mut self) -> Vec<GroupId> {
        let waiting = self.waiting.iter_mut();
        let mut waiting: Vec<_> = waiting
            .filter(|(_, repair)| repair.intact_at.is_none())
            .collect();
        waiting.sort_by_key(|(_, repair)| repair.attempts);
        let chosen = waiting.into_iter().take(REPAIRS_MAX);
        let chosen = chosen.map(|(group, repair)| {
            repair.attempts = repair.attempts.saturating_add(1);
            *group
        });
        chosen.collect()
    }

    /// Can others probably still repair this replica? Otherwise it needs a new one in its place.
    pub(super) fn may_be_repaired(&self, group: GroupId) -> bool {
        let waiting = self.waiting.get(&group);
        waiting.is_some_and(|repair| repair.attempts < REPAIR_TRIES) || self.is_reading(group)
    }

    /// Takes the replicas whose missing entries are all durable.
    pub(super) fn take_intact(&mut self, durable: Sequence) -> Vec<PendingRepair> {
        let is_intact = |repair: &PendingRepair| {
            repair
                .intact_at
                .is_some_and(|intact_at| intact_at <= durable)
        };
        let intact = self.waiting.extract_if(.., |_, repair| is_intact(repair));
        intact.map(|(_, repair)| repair).collect()
    }

    /// The checkpoint of this group is being read.
    pub(super) fn on_reading(&mut self, group: GroupId) {
        self.reading.insert(group);
    }

    pub(super) fn is_reading(&self, group: GroupId) -> bool {
        self.reading.contains(&group)
    }

    /// The checkpoint was read. Returns whether it still matters.
    pub(super) fn on_read(&mut self, group: GroupId) -> bool {
        self.reading.remove(&group)
    }

    /// Takes what is known of a replica that waits for entries.
    pub(super) fn take_damage(&mut self, group: GroupId) -> Option<Box<LogDamage>> {
        self.waiting.remove(&group).map(|repair| repair.damage)
    }

    /// Another replica took the place of this one, it was read, or its group was deleted.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.waiting.remove(&group);
        self.reading.remove(&group);
    }

    /// Takes a place for a read for somebody else. Returns whether there was one.
    pub(super) fn try_begin_peer_read(&mut self) -> bool {
        let has_slot = self.peer_reads < REPAIR_READS_MAX;
        self.peer_reads += usize::from(has_slot);
        has_slot
    }

    /// A read for somebody else has ended.
    pub(super) fn end_peer_read(&mut self) {
        self.peer_reads -= 1;
    }
}

impl PendingRepair {
    pub(super) fn on_filled(&mut self, sequence: Sequence) {
        self.attempts = 0;
        self.intact_at = self.damage.hole().is_none().then_some(sequence);
    }
}
