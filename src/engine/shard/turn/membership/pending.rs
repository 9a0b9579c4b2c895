//! Tracks the replicas that are being created, through the steps of their creation.
//!
//! A replica must never be created twice, because it would have forgotten its votes. New groups are created by entries
//! of group 0, the cluster's metadata group, and those entries are replayed after a restart. So a new replica may start
//! only after two durable writes:
//!
//! 1. *Logging*: the replica's `created` record is written to the shard's log.
//! 2. *Recording*: shard 0 writes the index of group 0's entry to the node's *manifest* file. The manifest then
//!    *covers* the creation, and a restart does not repeat it.
//!
//! On shard 0, a replica moves through three fields of `PendingReplicas`:
//!
//! ```text
//!   logging ── record is durable ──> logged ── manifest write begins ──> recording ── write is durable ──> starts
//! ```
//!
//! On a *sibling* (a shard other than shard 0), a replica skips `recording`. It stays in `logged` until shard 0 reports
//! that the manifest is durable.
//!
//! A replica that joins an existing group is *invited* by that group's leader, and needs only the first write.

use crate::shard::replica::Groups;
use crate::shard::stored::NewReplica;
use crate::shard::turn::membership::sibling_creation::SiblingCreations;
use crate::storage::Sequence;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, Stamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The replicas that are being created on a shard, by the step that they have reached.
#[derive(Debug, Default)]
pub(super) struct PendingReplicas {
    /// Replicas whose creation a restart interrupted between the two writes: the `created` record was found at startup,
    /// but the manifest does not cover it. Such a creation resumes when group 0 replays its entry.
    interrupted: BTreeMap<GroupId, NewReplica>,
    /// Replicas whose `created` records are not durable yet, each with the batch (log write) that has the record.
    logging: BTreeMap<GroupId, (Sequence, NewReplica)>,
    /// Replicas whose `created` records are durable, but which the manifest does not cover yet.
    pub(super) logged: BTreeMap<GroupId, NewReplica>,
    /// Replicas that the manifest write in flight will cover.
    recording: BTreeMap<GroupId, NewReplica>,
    /// On shard 0: the index in group 0 up to which all creations have been started or finished.
    pub(super) started_up_to: Index,
    /// Whether a creation is waiting because the log has no space or has reached its limit of groups. The manifest must
    /// not advance past that creation.
    pub(super) is_stalled: bool,
    /// On a sibling: the groups that `take_unreported` will return, to be reported to shard 0 as logged.
    unreported: Vec<GroupId>,
    /// On a sibling: the creations that were received from shard 0, and could not be written to the log yet.
    pub(super) waiting: VecDeque<NewReplica>,
    /// On shard 0: the creations in progress on the siblings.
    pub(super) siblings: SiblingCreations,
    /// Invited replicas whose `created` records are not durable yet. They need no manifest write. The empty replica
    /// that restarts a lost group also counts as invited.
    invited: BTreeMap<GroupId, (Sequence, NewReplica)>,
}

impl PendingReplicas {
    /// Creates the state at startup. Earlier runs of the process have finished all creations up to the index
    /// `created_up_to` of group 0.
    pub(super) fn starting_after(created_up_to: Index) -> Self {
        let created_up_to = match mutant::is(Mutant::CreatedAgain) {
            true => Index::ZERO,
            false => created_up_to,
        };
        Self {
            started_up_to: created_up_to,
            ..Self::default()
        }
    }

    /// Records that this node has joined a cluster. Entries of group 0 up to `created_up_to` create no replicas on it.
    pub(super) fn begin_after(&mut self, created_up_to: Index) {
        self.started_up_to = self.started_up_to.max(created_up_to);
    }

    /// Makes the node process group 0's entries after `index` again. Called when those entries were replaced, because
    /// an operator forced group 0 to continue without its quorum.
    pub(super) fn rewind_to(&mut self, index: Index) {
        self.started_up_to = index;
        self.is_stalled = false;
    }

    /// Returns whether no creation is in `logging`, `logged` or `recording`, and shard 0 waits neither for a sibling's
    /// record nor for a manifest write that covers one. Invited replicas are not considered.
    pub(super) fn is_idle(&self) -> bool {
        let no_local_write = self.logging.is_empty() && self.recording.is_empty();
        no_local_write && self.siblings.is_settled() && self.logged.is_empty()
    }

    /// Returns whether a replica of this group is being created. The creations in `interrupted` and `waiting` do not
    /// count.
    pub(crate) fn has(&self, group: GroupId) -> bool {
        self.logging.contains_key(&group)
            || self.logged.contains_key(&group)
            || self.recording.contains_key(&group)
            || self.invited.contains_key(&group)
            || self.siblings.has(group)
    }

    /// Returns whether a restart interrupted the creation of this group's replica, and the creation has not resumed
    /// yet.
    pub(super) fn is_interrupted(&self, group: GroupId) -> bool {
        self.interrupted.contains_key(&group)
    }

    /// Records that the `created` record of an invited replica was appended to the batch `sequence`.
    pub(super) fn on_invited(&mut self, sequence: Sequence, new_replica: NewReplica) {
        self.invited
            .insert(new_replica.group, (sequence, new_replica));
    }

    /// Returns whether an invited replica of this group is being created.
    pub(super) fn has_invited_in(&self, group: GroupId) -> bool {
        self.invited.contains_key(&group)
    }

    /// Returns whether any invited replica is waiting for its record to become durable.
    pub(super) fn has_invited(&self) -> bool {
        !self.invited.is_empty()
    }

    /// Takes the invited replicas whose records are durable. The caller may start them.
    pub(super) fn take_invited(&mut self, durable: Sequence) -> Vec<NewReplica> {
        let finished = self.invited.extract_if(.., |_, (at, _)| *at <= durable);
        finished.map(|(_, (_, new_replica))| new_replica).collect()
    }

    /// Records a replica whose `created` record was found at startup, but which the manifest does not cover. Such a
    /// replica has never run.
    pub(super) fn on_interrupted(&mut self, new_replica: NewReplica) {
        self.interrupted.insert(new_replica.group, new_replica);
    }

    /// Returns the groups whose creations were interrupted by a restart. Each comes with its origin: the index of the
    /// entry that created it, and the stamp that distinguishes it from other groups with the same id.
    pub(super) fn interrupted(&self) -> impl Iterator<Item = (GroupId, (Index, Stamp))> {
        let pending = self.interrupted.values();
        pending.map(|new_replica| (new_replica.group, new_replica.description.origin()))
    }

    /// Forgets the interrupted creation of a replica that is being removed.
    pub(super) fn forget_interrupted(&mut self, group: GroupId) {
        self.interrupted.remove(&group);
    }

    /// Resumes an interrupted creation, because group 0 has replayed its entry. Returns `true` if there was such a
    /// creation. Its record is then already durable, and only the manifest write remains.
    pub(super) fn resume(&mut self, group: GroupId) -> bool {
        let found = self.interrupted.remove(&group);
        let is_found = found.is_some();
        self.mark_logged(found);
        is_found
    }

    /// Records that the `created` record of a replica was appended to the batch `sequence`.
    pub(super) fn on_logging(&mut self, sequence: Sequence, new_replica: NewReplica) {
        self.logging
            .insert(new_replica.group, (sequence, new_replica));
    }

    /// Moves the replicas whose records are in batches up to `durable` from `logging` to `logged`.
    pub(crate) fn on_durable(&mut self, durable: Sequence) {
        let finished = self
            .logging
            .extract_if(.., |_, (sequence, _)| *sequence <= durable);
        let finished: Vec<NewReplica> = finished.map(|(_, (_, new_replica))| new_replica).collect();
        self.mark_logged(finished);
    }

    /// On a sibling: reports `group` to shard 0 as logged without creating a replica, so that shard 0 does not wait for
    /// it. Used if the sibling already has or is creating a replica of the group, or has the record of its removal.
    pub(super) fn skip_creation(&mut self, group: GroupId) {
        self.unreported.push(group);
    }

    fn mark_logged(&mut self, pending: impl IntoIterator<Item = NewReplica>) {
        for new_replica in pending {
            self.unreported.push(new_replica.group);
            self.logged.insert(new_replica.group, new_replica);
        }
    }

    /// Moves all logged creations to `recording`, and returns the index that the caller must write to the manifest.
    /// That is the highest index of the entries of group 0 from which these creations come.
    ///
    /// Returns `None` in these cases:
    ///
    /// * There is nothing to record.
    /// * Another manifest write for creations is in flight.
    /// * Some creation lacks a durable record. One entry can create many groups, and the manifest may cover the entry
    ///   only when all their records are durable.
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
        let local = self.recording.values();
        let local = local
            .map(|new_replica| new_replica.description.created)
            .max();
        local.max(self.siblings.begin_recording())
    }

    /// Takes the groups that this sibling must report to shard 0 as logged.
    pub(super) fn take_unreported(&mut self) -> Vec<GroupId> {
        std::mem::take(&mut self.unreported)
    }

    /// Takes the replicas of `groups` on a sibling, after shard 0 has reported that the manifest covers them. The
    /// caller may start them. Groups that are not in `logged` are skipped.
    pub(super) fn take_logged(&mut self, groups: &[GroupId]) -> Vec<NewReplica> {
        let recorded = groups.iter().filter_map(|group| self.logged.remove(group));
        recorded.collect()
    }

    /// Takes the replicas that the completed manifest write covers. The caller may start them.
    pub(super) fn take_recorded(&mut self) -> impl Iterator<Item = NewReplica> + use<> {
        std::mem::take(&mut self.recording).into_values()
    }

    /// Asserts that each creation is at only one step, and that no replica runs before its creation is durable.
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
