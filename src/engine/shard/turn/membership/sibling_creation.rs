//! Creates new replicas on the *siblings*, which are the shards of the node other than shard 0.
//!
//! New groups are created by entries of group 0, the cluster's metadata group. Those entries are replayed after a
//! restart, but no replica may be created twice. The node's *manifest* file therefore stores the index of the last
//! entry that created replicas on this node. The manifest *covers* the creations up to that index.
//!
//! A replica may start only when it is *logged* (its `created` record is durable in its shard's log) and *recorded*
//! (the durable manifest covers it). Shard 0 has group 0 and the manifest, but each shard has its own log, so the
//! shards coordinate:
//!
//! 1. Shard 0 sends `Create` to the sibling.
//! 2. The sibling writes the records to its log, and answers `CreationsLogged`.
//! 3. Shard 0 writes the manifest, and sends `CreationsRecorded`.
//! 4. The sibling starts the replicas.
//!
//! One entry can create replicas on several shards, and the manifest is written only when all their records are
//! durable. If the process ends before that, the next process reads the creations from group 0 again, and does not
//! write existing records a second time.

use crate::shard::parts::{Environment, SiblingMessage, SiblingPayload};
use crate::shard::replica::ShardContext;
use crate::shard::stored::NewReplica;
use crate::shard::turn::membership::Membership;
use crate::shard::turn::shard::Shard;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// The creations in progress on the siblings, as tracked by shard 0.
#[derive(Debug, Default)]
pub(super) struct SiblingCreations {
    /// Creations that were sent to their shards, and have not been reported as logged yet. The value is the index of
    /// the entry of group 0 that created the group.
    sent: BTreeMap<GroupId, Index>,
    /// Creations that are durable in the log of their shard, but that the manifest does not cover yet.
    logged: BTreeMap<GroupId, Index>,
    /// Creations that the manifest write in flight will cover.
    pub(super) recording: BTreeSet<GroupId>,
}

impl SiblingCreations {
    /// Returns whether a replica of this group is being created on a sibling.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.sent.contains_key(&group)
            || self.logged.contains_key(&group)
            || self.recording.contains(&group)
    }

    /// Returns whether the siblings have reported all their records as durable, and no manifest write for them is in
    /// flight.
    pub(crate) fn is_settled(&self) -> bool {
        let is_durable = self.sent.is_empty();
        let is_durable = is_durable || mutant::is(Mutant::ManifestBeforeSiblings);
        is_durable && self.recording.is_empty()
    }

    /// Moves all logged creations to `recording`, because a write of the manifest begins. Returns the highest index of
    /// the entries of group 0 from which these creations come.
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
    /// Sends creations from shard 0 to the siblings that they belong to.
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

    /// Reports to shard 0 which `created` records of this sibling have become durable.
    pub(super) fn report_logged<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let groups = self.pending.take_unreported();
        if !groups.is_empty() {
            context.send_sibling(
                ShardId::FIRST,
                SiblingMessage(SiblingPayload::CreationsLogged(groups)),
            );
        }
    }

    /// Tells the siblings which of their new replicas the manifest covers. Called on shard 0 when the manifest is
    /// durable.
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
    /// Handles the creations that shard 0 has sent to this sibling.
    pub(crate) fn on_create(&mut self, pending: Vec<NewReplica>) {
        self.membership.pending.waiting.extend(pending);
        self.create_waiting();
    }

    /// Writes the `created` records of the creations that shard 0 has sent, until the log has no more space.
    pub(super) fn create_waiting(&mut self) {
        self.membership.pending.is_stalled = false;
        while let Some(new_replica) = self.membership.pending.waiting.pop_front() {
            if self.membership.pending.resume(new_replica.group) {
                continue;
            }
            let is_superseded = self.groups.contains_key(&new_replica.group)
                || self.tombstones.forbids(&new_replica)
                || self.membership.pending.has_invited_in(new_replica.group);
            if is_superseded || self.repairs.is_damaged(new_replica.group) {
                self.membership.pending.skip_creation(new_replica.group);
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

    /// Handles, on shard 0, a sibling's report that the `created` records of `groups` are durable.
    pub(crate) fn on_logged(&mut self, groups: &[GroupId]) {
        for group in groups {
            self.membership.pending.siblings.on_logged(*group);
        }
        self.record_creations();
    }

    /// Starts this sibling's new replicas of `groups`. Shard 0 has reported that the durable manifest covers them.
    pub(crate) fn on_recorded(&mut self, groups: &[GroupId]) {
        let intact = groups
            .iter()
            .filter(|group| !self.repairs.is_damaged(**group));
        let intact: Vec<GroupId> = intact.copied().collect();
        for new_replica in self.membership.pending.take_logged(&intact) {
            self.manifest
                .on_creations_durable(new_replica.description.created);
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
