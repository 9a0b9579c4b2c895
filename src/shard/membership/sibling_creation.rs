//! Creates replicas on the other shards of the node. Shard 0 has group 0 and the manifest; each shard has its own log.
//!
//! ```text
//!   shard 0   Bear(births) ──────┐                 ┌──> manifest ──> Recorded(groups) ──┐
//!   sibling                      └──> log ──> Logged(groups)                            └──> the replicas act
//! ```
//!
//! The order in `births` also holds across shards. The manifest passes an entry of group 0 only when everything that
//! the entry created is durable in some log of this node, and no replica acts before the manifest is durable. If the
//! process ends in between, the next one starts again from group 0, and does not write existing records a second time.

use crate::shard::links::message::{SiblingMessage, Word};
use crate::shard::links::seams::Seams;
use crate::shard::membership::identity::Birth;
use crate::shard::shard::Shard;
#[cfg(feature = "mutants")]
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// Births on the other shards, as shard 0 knows them.
#[derive(Debug, Default)]
pub(super) struct SiblingBirths {
    /// Sent to their shards, but their records are not durable yet. With the entries of group 0 that created them.
    told: BTreeMap<GroupId, Index>,
    /// Durable in the log of their shard, but the manifest does not cover them yet.
    logged: BTreeMap<GroupId, Index>,
    /// The births that the current write of the manifest covers.
    pub(super) recording: BTreeSet<GroupId>,
}

impl SiblingBirths {
    /// Whether a birth of this group is under way on another shard.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.told.contains_key(&group)
            || self.logged.contains_key(&group)
            || self.recording.contains(&group)
    }

    /// Whether all requested records are durable and no write of the manifest is under way.
    pub(crate) fn is_settled(&self) -> bool {
        let is_durable = self.told.is_empty();
        #[cfg(feature = "mutants")]
        let is_durable = is_durable || mutant::is(Mutant::ManifestBeforeSiblings);
        is_durable && self.recording.is_empty()
    }

    /// A write of the manifest starts, and covers all logged births. Returns the last entry of group 0 that created one
    /// of them.
    pub(super) fn begin_recording(&mut self) -> Option<Index> {
        let logged = std::mem::take(&mut self.logged);
        let created = logged.values().copied().max();
        self.recording = logged.into_keys().collect();
        created
    }

    pub(crate) fn on_logged(&mut self, group: GroupId) {
        if let Some(created) = self.told.remove(&group) {
            self.logged.insert(group, created);
        }
    }
}

impl<S: Seams> Shard<S> {
    /// Shard 0 sends births to the shards that they belong to.
    pub(super) fn tell_births(&mut self, births: Vec<Birth>) {
        let mut by_shard: BTreeMap<ShardId, Vec<Birth>> = BTreeMap::new();
        for birth in births {
            let created = birth.description.created;
            self.membership
                .births
                .siblings
                .told
                .insert(birth.group, created);
            by_shard
                .entry(self.home_of(birth.group))
                .or_default()
                .push(birth);
        }
        for (shard, births) in by_shard {
            self.means
                .send_sibling(shard, SiblingMessage(Word::Bear(births)));
        }
    }

    /// This shard receives births from shard 0.
    pub(crate) fn on_bear(&mut self, births: Vec<Birth>) {
        self.membership.births.waiting.extend(births);
        self.bear_waiting();
    }

    /// Carries out the births from shard 0, as far as the log has room now.
    pub(super) fn bear_waiting(&mut self) {
        self.membership.births.is_stalled = false;
        while let Some(birth) = self.membership.births.waiting.pop_front() {
            if self.membership.births.resume(birth.group) {
                continue;
            }
            let is_replaced = self.groups.contains_key(&birth.group)
                || self.membership.births.has_invited_of(birth.group);
            if is_replaced || self.is_damaged(birth.group) {
                self.membership.births.on_damaged_here(birth.group);
                continue;
            }
            self.membership.births.is_stalled = !self.make_room_for(&birth);
            if self.membership.births.is_stalled {
                self.membership.births.waiting.push_front(birth);
                break;
            }
            self.log_birth(birth);
        }
        self.report_logged();
    }

    /// Reports to shard 0 which records are durable.
    pub(super) fn report_logged(&mut self) {
        let groups = self.membership.births.take_unreported();
        if !groups.is_empty() {
            self.means
                .send_sibling(ShardId::FIRST, SiblingMessage(Word::Logged(groups)));
        }
    }

    /// Shard 0 learns which records of another shard are durable.
    pub(crate) fn on_logged(&mut self, groups: &[GroupId]) {
        for group in groups {
            self.membership.births.siblings.on_logged(*group);
        }
        self.record_births();
    }

    /// The manifest is durable. Shard 0 informs the shards that have new replicas.
    pub(super) fn tell_recorded(&mut self) {
        let mut by_shard: BTreeMap<ShardId, Vec<GroupId>> = BTreeMap::new();
        for group in std::mem::take(&mut self.membership.births.siblings.recording) {
            by_shard.entry(self.home_of(group)).or_default().push(group);
        }
        for (shard, groups) in by_shard {
            self.means
                .send_sibling(shard, SiblingMessage(Word::Recorded(groups)));
        }
    }

    /// The manifest is durable, so these replicas of this shard may act.
    pub(crate) fn on_recorded(&mut self, groups: &[GroupId]) {
        let whole = groups.iter().filter(|group| !self.is_damaged(**group));
        let whole: Vec<GroupId> = whole.copied().collect();
        for birth in self.membership.births.take_logged(&whole) {
            if let Err(error) = self.bear(&birth) {
                self.fail(error);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifest_waits_for_the_records_on_all_shards() {
        let (one, other, created) = (GroupId::new(1), GroupId::new(2), Index::new(9));
        let mut births = SiblingBirths::default();
        births.told.extend([(one, created), (other, created)]);
        births.on_logged(one);
        assert!(!births.is_settled(), "the other record may be lost");
        births.on_logged(other);
        assert!(births.is_settled());
        assert_eq!(births.begin_recording(), Some(created));
        assert!(!births.is_settled(), "the manifest is being written");
    }
}
