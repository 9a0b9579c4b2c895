//! Finds damage in a shard's log, and repairs damaged replicas. The table lists the remedies, from the cheapest to the
//! last resort:
//!
//! | module | remedy |
//! | --- | --- |
//! | `scrub` | finds damage while the data is still in memory, so that the data can be written again |
//! | `missing_entries` | a replica that lacks only log entries fetches them from any member |
//! | `replacement_requests` | a replica that cannot be repaired is replaced, if the others are a quorum |
//! | `forced_recovery` | an operator lets the group continue with a single replica |
//!
//! A forced recovery is needed if no quorum is left. It is also needed if all members have lost a log entry that the
//! state machine keeps as part of its state.
//!
//! The module `pending` tracks the replicas that are fetching missing entries.
//!
//! Invariants:
//!
//! * A damaged replica takes no part in Raft: it neither votes nor acknowledges entries.
//! * A replica that has fetched missing entries starts only after they are durable.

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

/// The damaged replicas of a shard, the progress of their repairs, and the scrub that looks for new damage.
pub(crate) struct Repairs {
    /// The replicas that cannot start until they are repaired.
    damaged: Vec<DamagedGroup>,
    pending: PendingRepairs,
    scrub: Scrub,
}

impl Repairs {
    /// Creates the state from the replicas that were found damaged at startup.
    pub(crate) fn new(mut damaged: Vec<DamagedGroup>) -> Self {
        Self {
            pending: PendingRepairs::from_damaged(&mut damaged),
            scrub: Scrub::default(),
            damaged,
        }
    }

    /// Returns all damaged replicas.
    pub(crate) fn damaged(&self) -> &[DamagedGroup] {
        &self.damaged
    }

    /// Returns the replica of a group, if it is damaged.
    pub(crate) fn find(&self, group: GroupId) -> Option<&DamagedGroup> {
        self.damaged.iter().find(|damaged| damaged.group == group)
    }

    fn find_mut(&mut self, group: GroupId) -> Option<&mut DamagedGroup> {
        self.damaged.iter_mut().find(|it| it.group == group)
    }

    /// Forgets a replica that no longer needs a repair, because it is intact again, or was replaced or deleted.
    pub(crate) fn forget(&mut self, group: GroupId) {
        self.damaged.retain(|damaged| damaged.group != group);
        self.pending.forget(group);
    }

    /// Records that the local replica of a group is outdated, so that the shard requests its replacement.
    ///
    /// Called when a message is addressed to a higher replica number than the local replica has. This means that the
    /// local replica was replaced earlier, and has come back because the disk was restored from an older copy.
    pub(crate) fn on_outdated(&mut self, group: GroupId) {
        self.pending.outdated.insert(group);
    }

    /// Forgets the local replica of a group, because it was replaced by a new replica, or removed.
    pub(crate) fn on_replaced(&mut self, group: GroupId) {
        self.forget(group);
        self.pending.outdated.remove(&group);
    }

    /// Returns whether a repaired replica is being read from disk in order to start.
    pub(crate) fn is_reading(&self, group: GroupId) -> bool {
        self.pending.is_reading(group)
    }

    /// Returns the details of the damage in a replica's log.
    pub(crate) fn damage_of(&self, group: GroupId) -> Option<&LogDamage> {
        let repairing = self.pending.find(group).map(|repair| &*repair.damage);
        self.find(group)?.damage.as_deref().or(repairing)
    }

    /// Puts back the details that [`Self::take_damage`] removed. The replica does not resume fetching missing entries.
    pub(crate) fn restore_damage(&mut self, group: GroupId, damage: Box<LogDamage>) {
        if let Some(damaged) = self.find_mut(group) {
            damaged.damage = Some(damage);
        }
    }

    /// Removes and returns the details of the damage in a replica's log. The replica then stops fetching missing
    /// entries from other members.
    pub(crate) fn take_damage(&mut self, group: GroupId) -> Option<Box<LogDamage>> {
        let damaged = self.find_mut(group)?;
        damaged
            .damage
            .take()
            .or_else(|| self.pending.take_damage(group))
    }

    /// Returns whether the group has a damaged replica on this shard.
    pub(crate) fn is_damaged(&self, group: GroupId) -> bool {
        self.find(group).is_some()
    }
}
