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
    pub(super) wound: Box<LogDamage>,
    /// The entry of group 0 that created the group, and the group's stamp.
    pub(super) origin: (Index, Stamp),
    /// How often the others were asked since the last entry came.
    asked: u32,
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
    lending: usize,
    /// Groups whose members have lately spoken to a later replica than the one here.
    pub(super) outdated: BTreeSet<GroupId>,
}

impl PendingRepairs {
    /// Takes over the replicas that lack only entries.
    pub(crate) fn of(damaged: &mut [DamagedGroup]) -> Self {
        let mut pending = Self::default();
        for damaged in damaged {
            let wound = damaged.wound.take_if(|wound| wound.lacks_only_entries);
            if let (Some(wound), Some(origin)) = (wound, damaged.origin) {
                pending.wait(wound, origin);
            }
        }
        pending
    }

    /// This replica waits for entries.
    pub(crate) fn wait(&mut self, wound: Box<LogDamage>, origin: (Index, Stamp)) {
        let repair = PendingRepair {
            origin,
            asked: 0,
            intact_at: None,
            wound,
        };
        self.waiting.insert(repair.wound.group, repair);
    }

    pub(crate) fn find(&self, group: GroupId) -> Option<&PendingRepair> {
        self.waiting.get(&group)
    }

    pub(super) fn find_mut(&mut self, group: GroupId) -> Option<&mut PendingRepair> {
        self.waiting.get_mut(&group)
    }

    /// The groups for which entries should be asked now. Those that were asked for least come first.
    pub(super) fn take_turn(&mut self) -> Vec<GroupId> {
        let waiting = self.waiting.iter_mut();
        let mut waiting: Vec<_> = waiting
            .filter(|(_, repair)| repair.intact_at.is_none())
            .collect();
        waiting.sort_by_key(|(_, repair)| repair.asked);
        let chosen = waiting.into_iter().take(REPAIRS_MAX);
        let chosen = chosen.map(|(group, repair)| {
            repair.asked = repair.asked.saturating_add(1);
            *group
        });
        chosen.collect()
    }

    /// Can others probably still repair this replica? Otherwise it needs a new one in its place.
    pub(super) fn is_hopeful(&self, group: GroupId) -> bool {
        let waiting = self.waiting.get(&group);
        waiting.is_some_and(|repair| repair.asked < REPAIR_TRIES) || self.is_reading(group)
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
    pub(super) fn take_wound(&mut self, group: GroupId) -> Option<Box<LogDamage>> {
        self.waiting.remove(&group).map(|repair| repair.wound)
    }

    /// Another replica took the place of this one, it was read, or its group was deleted.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.waiting.remove(&group);
        self.reading.remove(&group);
    }

    /// Takes a place for a read for somebody else. Returns whether there was one.
    pub(super) fn begin_lending(&mut self) -> bool {
        let has_place = self.lending < REPAIR_READS_MAX;
        self.lending += usize::from(has_place);
        has_place
    }

    /// A read for somebody else has ended.
    pub(super) fn end_lending(&mut self) {
        self.lending -= 1;
    }
}

impl PendingRepair {
    pub(super) fn on_filled(&mut self, sequence: Sequence) {
        self.asked = 0;
        self.intact_at = self.wound.hole().is_none().then_some(sequence);
    }
}
