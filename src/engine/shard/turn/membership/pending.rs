//! Creations under way, in the order of their steps.

use crate::shard::replica::Groups;
use crate::shard::stored::NewReplica;
use crate::shard::turn::membership::sibling_creation::SiblingCreations;
use crate::storage::Sequence;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, Stamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Creations under way, in the order of their steps.
#[derive(Debug, Default)]
pub(super) struct PendingReplicas {
    /// Their `created` records were found in the log, but the manifest does not cover them: an earlier life ended
    /// between the two steps. They continue when group 0 has listed its creations again.
    interrupted: BTreeMap<GroupId, NewReplica>,
    /// Their `created` records are in batches that are not durable yet.
    logging: BTreeMap<GroupId, (Sequence, NewReplica)>,
    /// Their records are durable in the log, but the manifest does not cover them yet.
    pub(super) logged: BTreeMap<GroupId, NewReplica>,
    /// The creations that the current write of the manifest covers.
    recording: BTreeMap<GroupId, NewReplica>,
    /// All creations of group 0 up to this entry are in `logging` or a later step, or finished.
    pub(super) taken_up_to: Index,
    /// The log has no space for everything that group 0 created. The manifest must not pass those creations.
    pub(super) is_stalled: bool,
    /// Groups in `logged` that a sibling has not reported to shard 0 yet.
    unreported: Vec<GroupId>,
    /// Creations that a sibling received from shard 0 and could not log yet.
    pub(super) waiting: VecDeque<NewReplica>,
    /// The creations on the siblings, as shard 0 knows them.
    pub(super) siblings: SiblingCreations,
    /// Replicas that the leader of their group asked for. Their records are in batches that are not durable yet. They
    /// need no manifest: group 0 never creates them.
    invited: BTreeMap<GroupId, (Sequence, NewReplica)>,
}

impl PendingReplicas {
    /// Everything that group 0 created up to this entry was finished in earlier lives.
    pub(super) fn after(created_up_to: Index) -> Self {
        let created_up_to = match mutant::is(Mutant::CreatedAgain) {
            true => Index::ZERO,
            false => created_up_to,
        };
        Self {
            taken_up_to: created_up_to,
            ..Self::default()
        }
    }

    /// This node belongs to a cluster from now on, and creates nothing for entries up to this one.
    pub(super) fn begin_after(&mut self, created_up_to: Index) {
        self.taken_up_to = self.taken_up_to.max(created_up_to);
    }

    /// Later entries of group 0 are other ones than those that were carried out. The next look at the creations begins
    /// here.
    pub(super) fn go_back_to(&mut self, index: Index) {
        self.taken_up_to = index;
        self.is_stalled = false;
    }

    /// Is the manifest waiting for no creation?
    pub(super) fn is_idle(&self) -> bool {
        let is_here = self.logging.is_empty() && self.recording.is_empty();
        is_here && self.siblings.is_settled() && self.logged.is_empty()
    }

    /// Whether a creation of this group is under way.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.logging.contains_key(&group)
            || self.logged.contains_key(&group)
            || self.recording.contains_key(&group)
            || self.invited.contains_key(&group)
            || self.siblings.has(group)
    }

    /// Whether an earlier life has begun the creation of this group's first member, and group 0 has not listed it
    /// again.
    pub(super) fn is_interrupted(&self, group: GroupId) -> bool {
        self.interrupted.contains_key(&group)
    }

    /// The record of an invited replica went into the batch with this sequence.
    pub(super) fn on_invited(&mut self, sequence: Sequence, new_replica: NewReplica) {
        self.invited
            .insert(new_replica.group, (sequence, new_replica));
    }

    /// Whether an invited replica of this group is being created.
    pub(super) fn has_invited_of(&self, group: GroupId) -> bool {
        self.invited.contains_key(&group)
    }

    /// Whether records of invited replicas are not durable yet.
    pub(super) fn has_invited(&self) -> bool {
        !self.invited.is_empty()
    }

    /// Takes the invited replicas whose records are durable. They may act now.
    pub(super) fn take_invited(&mut self, durable: Sequence) -> Vec<NewReplica> {
        let returned = self.invited.extract_if(.., |_, (at, _)| *at <= durable);
        returned.map(|(_, (_, new_replica))| new_replica).collect()
    }

    /// A `created` record was found, but the manifest does not cover it. So the replica has never acted.
    pub(super) fn on_interrupted(&mut self, new_replica: NewReplica) {
        self.interrupted.insert(new_replica.group, new_replica);
    }

    /// The groups whose creations an earlier life did not finish, each with its origin.
    pub(super) fn interrupted(&self) -> impl Iterator<Item = (GroupId, (Index, Stamp))> {
        let pending = self.interrupted.values();
        pending.map(|new_replica| (new_replica.group, new_replica.description.origin()))
    }

    /// The group was deleted before its creation was finished.
    pub(super) fn forget_interrupted(&mut self, group: GroupId) {
        self.interrupted.remove(&group);
    }

    /// Group 0 lists the creation of this group. Returns whether its record is durable already, so that only the
    /// manifest is missing.
    pub(super) fn resume(&mut self, group: GroupId) -> bool {
        let found = self.interrupted.remove(&group);
        let is_found = found.is_some();
        self.on_logged_here(found);
        is_found
    }

    /// The `created` record went into the batch with this sequence.
    pub(super) fn on_logging(&mut self, sequence: Sequence, new_replica: NewReplica) {
        self.logging
            .insert(new_replica.group, (sequence, new_replica));
    }

    /// Everything up to this batch is durable.
    pub(crate) fn on_durable(&mut self, durable: Sequence) {
        let returned = self
            .logging
            .extract_if(.., |_, (sequence, _)| *sequence <= durable);
        let returned: Vec<NewReplica> = returned.map(|(_, (_, new_replica))| new_replica).collect();
        self.on_logged_here(returned);
    }

    /// The log of this sibling has a record of the group but cannot use it, or has a later replica. It is reported as
    /// logged, so that shard 0 does not wait for it.
    pub(super) fn on_damaged_here(&mut self, group: GroupId) {
        self.unreported.push(group);
    }

    fn on_logged_here(&mut self, pending: impl IntoIterator<Item = NewReplica>) {
        for new_replica in pending {
            self.unreported.push(new_replica.group);
            self.logged.insert(new_replica.group, new_replica);
        }
    }

    /// Starts a write of the manifest, unless a record is missing or another write is under way. The write covers all
    /// creations whose records are durable. Returns the last entry of group 0 that created one of them. All groups that
    /// an entry created must be durable before the manifest passes that entry.
    pub(super) fn begin_recording(&mut self) -> Option<Index> {
        let is_settled = self.logging.is_empty()
            && self.recording.is_empty()
            && !self.is_stalled
            && self.siblings.is_settled();
        if !is_settled {
            return None;
        }
        self.recording = std::mem::take(&mut self.logged);
        self.unreported.clear();
        let here = self.recording.values();
        let here = here
            .map(|new_replica| new_replica.description.created)
            .max();
        here.max(self.siblings.begin_recording())
    }

    /// Takes the groups of a sibling whose records are durable and that shard 0 does not know about yet.
    pub(super) fn take_unreported(&mut self) -> Vec<GroupId> {
        std::mem::take(&mut self.unreported)
    }

    /// The manifest is durable: takes these replicas of a sibling, which may act now. Those that were damaged, or have
    /// been replaced meanwhile, are not there.
    pub(super) fn take_logged(&mut self, groups: &[GroupId]) -> Vec<NewReplica> {
        let recorded = groups.iter().filter_map(|group| self.logged.remove(group));
        recorded.collect()
    }

    /// The manifest is durable: takes the replicas that it covers, which may act now.
    pub(super) fn take_recorded(&mut self) -> impl Iterator<Item = NewReplica> + use<> {
        std::mem::take(&mut self.recording).into_values()
    }

    /// A creation is at one step only, and no replica acts before its creation is durable.
    pub(super) fn check_invariants(&self, groups: &Groups) {
        let mut seen = BTreeSet::new();
        let unwritten = self.logging.keys().chain(self.invited.keys());
        for id in unwritten
            .chain(self.logged.keys())
            .chain(self.recording.keys())
        {
            assert!(
                seen.insert(id),
                "the replica of group {id} is being created twice"
            );
            assert!(
                !groups.contains_key(id),
                "the replica of group {id} acts before its creation is durable"
            );
        }
    }
}
