//! Creates replicas on the other shards of the node. Shard 0 has group 0 and the manifest; each shard has its own log.
//!
//! ```text
//!   shard 0   Create(replicas) ──┐                 ┌──> manifest ──> Recorded(groups) ──┐
//!   sibling                      └──> log ──> Logged(groups)                            └──> the replicas act
//! ```
//!
//! The order in `pending` also holds across shards. The manifest passes an entry of group 0 only when everything that
//! the entry created is durable in some log of this node, and no replica acts before the manifest is durable. If the
//! process ends in between, the next one starts again from group 0, and does not write existing records a second time.

use crate::shard::parts::{Environment, SiblingMessage, SiblingPayload};
use crate::shard::replica::ShardContext;
use crate::shard::stored::NewReplica;
use crate::shard::turn::membership::Membership;
use crate::shard::turn::shard::Shard;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// Creations on the other shards, as shard 0 knows them.
#[derive(Debug, Default)]
pub(super) struct SiblingCreations {
    /// Sent to their shards, but their records are not durable yet. With the entries of group 0 that created them.
    sent: BTreeMap<GroupId, Index>,
    /// Durable in the log of their shard, but the manifest does not cover them yet.
    logged: BTreeMap<GroupId, Index>,
    /// The creations that the current write of the manifest covers.
    pub(super) recording: BTreeSet<GroupId>,
}

impl SiblingCreations {
    /// Whether a creation of this group is under way on another shard.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.sent.contains_key(&group)
            || self.logged.contains_key(&group)
            || self.recording.contains(&group)
    }

    /// Whether all requested records are durable and no write of the manifest is under way.
    pub(crate) fn is_settled(&self) -> bool {
        let is_durable = self.sent.is_empty();
        let is_durable = is_durable || mutant::is(Mutant::ManifestBeforeSiblings);
        is_durable && self.recording.is_empty()
    }

    /// A write of the manifest starts, and covers all logged creations. Returns the last entry of group 0 that created
    /// one of them.
    pub(super) fn begin_recording(&mut self) -> Option<Index> {
        let logged = std::mem::take(&mut self.logged);
        let created = logged.values().copied().max();
        self.recording = logged.into_keys().collect();
        created
    }

    pub(crate) fn on_logged(&mut self, group: GroupId) {
        if let Some(created) = self.sent.remove(&group) {
            self.logged.insert(group, created);
        }
    }
}

impl Membership {
    /// Shard 0 sends creations to the shards that they belong to.
    pub(super) fn send_creations<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        pending: Vec<NewReplica>,
    ) {
        let mut by_shard: BTreeMap<ShardId, Vec<NewReplica>> = BTreeMap::new();
        for new_replica in pending {
            let created = new_replica.description.created;
            self.pending
                .siblings
                .sent
                .insert(new_replica.group, created);
            by_shard
                .entry(context.owning_shard(new_replica.group))
                .or_default()
                .push(new_replica);
        }
        for (shard, pending) in by_shard {
            context.send_sibling(shard, SiblingMessage(SiblingPayload::Create(pending)));
        }
    }

    /// Reports to shard 0 which records are durable.
    pub(super) fn report_logged<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let groups = self.pending.take_unreported();
        if !groups.is_empty() {
            context.send_sibling(
                ShardId::FIRST,
                SiblingMessage(SiblingPayload::CreationsLogged(groups)),
            );
        }
    }

    /// The manifest is durable. Shard 0 informs the shards that have new replicas.
    pub(super) fn send_recorded<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let mut by_shard: BTreeMap<ShardId, Vec<GroupId>> = BTreeMap::new();
        for group in std::mem::take(&mut self.pending.siblings.recording) {
            by_shard
                .entry(context.owning_shard(group))
                .or_default()
                .push(group);
        }
        for (shard, groups) in by_shard {
            context.send_sibling(
                shard,
                SiblingMessage(SiblingPayload::CreationsRecorded(groups)),
            );
        }
    }
}

impl<S: Environment> Shard<S> {
    /// This shard receives creations from shard 0.
    pub(crate) fn on_create(&mut self, pending: Vec<NewReplica>) {
        self.membership.pending.waiting.extend(pending);
        self.create_waiting();
    }

    /// Carries out the creations from shard 0, as far as the log has space now.
    pub(super) fn create_waiting(&mut self) {
        self.membership.pending.is_stalled = false;
        while let Some(new_replica) = self.membership.pending.waiting.pop_front() {
            if self.membership.pending.resume(new_replica.group) {
                continue;
            }
            let is_replaced = self.groups.contains_key(&new_replica.group)
                || self.tombstones.forbids(&new_replica)
                || self.membership.pending.has_invited_of(new_replica.group);
            if is_replaced || self.repairs.is_damaged(new_replica.group) {
                self.membership.pending.on_damaged_here(new_replica.group);
                continue;
            }
            self.membership.pending.is_stalled = !self.make_space_for(&new_replica);
            if self.membership.pending.is_stalled {
                self.membership.pending.waiting.push_front(new_replica);
                break;
            }
            self.log_creation(new_replica);
        }
        self.membership.report_logged(&mut self.context);
    }

    /// Shard 0 learns which records of another shard are durable.
    pub(crate) fn on_logged(&mut self, groups: &[GroupId]) {
        for group in groups {
            self.membership.pending.siblings.on_logged(*group);
        }
        self.record_creations();
    }

    /// The manifest is durable, so these replicas of this shard may act.
    pub(crate) fn on_recorded(&mut self, groups: &[GroupId]) {
        let intact = groups
            .iter()
            .filter(|group| !self.repairs.is_damaged(**group));
        let intact: Vec<GroupId> = intact.copied().collect();
        for new_replica in self.membership.pending.take_logged(&intact) {
            self.manifest.on_covered(new_replica.description.created);
            if let Err(error) = self.start_replica(&new_replica) {
                self.context.fail(error);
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
        let mut pending = SiblingCreations::default();
        pending.sent.extend([(one, created), (other, created)]);
        pending.on_logged(one);
        assert!(!pending.is_settled(), "the other record may be lost");
        pending.on_logged(other);
        assert!(pending.is_settled());
        assert_eq!(pending.begin_recording(), Some(created));
        assert!(!pending.is_settled(), "the manifest is being written");
    }
}
