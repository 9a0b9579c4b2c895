//! Finds damage, and brings a damaged replica back, from the cheapest means to the last resort.
//!
//! ```text
//!   scrub                  finds damage while the data is still in memory, and has it written again
//!   missing_entries        a replica that lacks only entries gets them from any member
//!   replacement_requests   any other damaged replica is replaced, if the others are a quorum
//! ```
//!
//! If no quorum is left, or nobody has entries that a machine keeps, only `forced_recovery` helps.

pub(crate) mod forced_recovery;
mod missing_entries;
mod pending;
mod replacement_requests;
mod scrub;

use crate::shard::stored::recovery::DamagedGroup;
use crate::storage::recovery::LogDamage;
use margay_types::GroupId;
use pending::PendingRepairs;
use scrub::Scrub;

pub(crate) use replacement_requests::on_replacement_requests;

/// The damaged replicas of a shard, and what is being done about them.
pub(crate) struct Repairs {
    /// Replicas that must be repaired first. They take part in nothing.
    damaged: Vec<DamagedGroup>,
    pending: PendingRepairs,
    scrub: Scrub,
}

impl Repairs {
    /// Begins with the replicas that recovery found damaged.
    pub(crate) fn new(mut damaged: Vec<DamagedGroup>) -> Self {
        Self {
            pending: PendingRepairs::of(&mut damaged),
            scrub: Scrub::default(),
            damaged,
        }
    }

    /// All damaged replicas.
    pub(crate) fn damaged(&self) -> &[DamagedGroup] {
        &self.damaged
    }

    /// The replica of a group, if it is damaged.
    pub(crate) fn find(&self, group: GroupId) -> Option<&DamagedGroup> {
        self.damaged.iter().find(|damaged| damaged.group == group)
    }

    fn find_mut(&mut self, group: GroupId) -> Option<&mut DamagedGroup> {
        self.damaged.iter_mut().find(|it| it.group == group)
    }

    /// The replica needs no repair any more: it is intact again, or its group was deleted.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.damaged.retain(|damaged| damaged.group != group);
        self.pending.forget(group);
    }

    /// A member spoke to a later replica than the one here, which an older copy of the disk must have brought back.
    pub(crate) fn on_outdated(&mut self, group: GroupId) {
        self.pending.outdated.insert(group);
    }

    /// A new replica takes the place of the one here.
    pub(crate) fn on_replaced(&mut self, group: GroupId) {
        self.forget(group);
        self.pending.outdated.remove(&group);
    }

    /// Is the checkpoint of a repaired replica being read?
    pub(crate) fn is_reading(&self, group: GroupId) -> bool {
        self.pending.is_reading(group)
    }

    /// What is known of the log of a damaged replica.
    pub(crate) fn damage_of(&self, group: GroupId) -> Option<&LogDamage> {
        let repairing = self.pending.find(group).map(|repair| &*repair.damage);
        self.find(group)?.damage.as_deref().or(repairing)
    }

    /// Gives back what [`Self::take_damage`] took.
    pub(crate) fn restore_damage(&mut self, group: GroupId, damage: Box<LogDamage>) {
        if let Some(damaged) = self.find_mut(group) {
            damaged.damage = Some(damage);
        }
    }

    /// Takes what is known of the log of a damaged replica. Other members repair it no more.
    pub(crate) fn take_damage(&mut self, group: GroupId) -> Option<Box<LogDamage>> {
        let damaged = self.find_mut(group)?;
        damaged
            .damage
            .take()
            .or_else(|| self.pending.take_damage(group))
    }

    /// Whether the log has a damaged replica of this group, which takes no part in it.
    pub(crate) fn is_damaged(&self, group: GroupId) -> bool {
        self.find(group).is_some()
    }
}
