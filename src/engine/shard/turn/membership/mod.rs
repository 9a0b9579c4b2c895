//! Adds replicas to a shard and removes them.
//!
//! *Group 0* is the Raft group that stores the cluster's metadata. In a *forced recovery*, an operator lets a group
//! continue without its quorum. That begins a new *history* of the group.
//!
//! | module | what it does |
//! | --- | --- |
//! | `replica_creation` | creates the initial replicas of a group that group 0 has added |
//! | `sibling_creation` | does the same on the shards other than shard 0 |
//! | `invitations` | creates a replica that a leader *invites*, or an empty replica for a forced recovery |
//! | `pending` | tracks the creations in progress |
//! | `restart` | starts the replicas that were found on disk |
//! | `census` | removes replicas of deleted groups, and quarantines replicas of unknown groups |
//! | `tombstones` | replaces a replica that has left its group by a *tombstone*, a record of the removal |
//! | `lost` | finds replicas that should be on this node, but are missing |
//! | `step_routing` | carries group 0's requests for membership changes to the groups' leaders |
//!
//! The leaders carry out membership changes in `replica::members`. The membership of *nodes* in the cluster is handled
//! in `control`.
//!
//! Functions that add or remove a replica are methods of `Shard`, because they update many components of the shard.
//!
//! Invariants:
//!
//! * No replica is created twice, because it would have forgotten its votes and acknowledgements.
//! * A replica sends no message before its creation is durable.
//! * For each group, a shard has at most one of these: a running replica, a damaged replica, or a tombstone.

mod census;
mod invitations;
mod lost;
mod pending;
mod replica_creation;
mod restart;
mod room_report;
mod sibling_creation;
mod step_routing;
pub(crate) mod tombstones;

use crate::shard::control::SystemGroup;
use crate::shard::control::recovery::system_history::SystemHistory;
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::replica::{Groups, ShardContext};
use crate::shard::stored::recovery::RecoveredReplica;
use crate::shard::turn::shard::Shard;
use crate::storage::Sequence;
use margay_types::{GroupId, Index, NodeId};
use pending::PendingReplicas;
use std::rc::Rc;

pub use restart::trial_restore;
pub(crate) use step_routing::hurry_changes;
pub(crate) use tombstones::Tombstones;

/// A shard's state for creating and removing replicas.
pub(crate) struct Membership {
    room: room_report::RoomReporter,
    pending: PendingReplicas,
    /// A cache for `lost`: an applied index of group 0, and the groups that had a replica on this node at that index.
    expected_groups: (Index, Rc<[(GroupId, Index)]>),
    /// The groups whose replicas have just started, and have not been announced to the other members yet.
    unannounced: Vec<GroupId>,
    /// Whether the log lacked the space to remove a replica or a tombstone. All replicas are then checked again later.
    has_pending_removals: bool,
    /// The number of replicas that were deleted since this was last reported in the node's text log.
    unreported_deletions: usize,
    /// Describes the conflict if group 0 has lost an entry that created replicas on this node. While this is set, the
    /// node creates no replicas of new groups.
    history_conflict: Option<String>,
}

impl Membership {
    /// Creates the state at startup. Earlier runs of the process have created the replicas that group 0's entries up to
    /// `created_up_to` ask for.
    pub(crate) fn new(created_up_to: Index) -> Self {
        Self {
            room: room_report::RoomReporter::default(),
            pending: PendingReplicas::starting_after(created_up_to),
            expected_groups: Default::default(),
            unannounced: Vec::new(),
            has_pending_removals: false,
            unreported_deletions: 0,
            history_conflict: None,
        }
    }

    /// Sends this shard's room to the node `to`, now that `disk_bytes` are known to be free.
    pub(crate) fn report_room<S: Environment>(
        &mut self,
        groups: &Groups,
        context: &mut ShardContext<S>,
        to: NodeId,
        disk_bytes: u64,
    ) {
        self.room.on_measured(groups, context, to, disk_bytes);
    }

    /// Records that this node has joined a cluster. Entries of group 0 up to `created_up_to` create no replicas on it.
    pub(crate) fn begin_after(&mut self, created_up_to: Index) {
        self.pending.begin_after(created_up_to);
    }

    /// Returns whether any replica is being created at the invitation of its leader, or to restart a lost group.
    pub(crate) fn has_invited(&self) -> bool {
        self.pending.has_invited()
    }

    /// Asserts that no group has more than one of these on the shard: an intact replica, a damaged replica and a
    /// tombstone. Also asserts that no replica runs while it is still being created.
    pub(crate) fn check_invariants(
        &self,
        groups: &Groups,
        repairs: &Repairs,
        tombstones: &Tombstones,
    ) {
        self.pending.check_invariants(groups);
        for damaged in repairs.damaged() {
            let id = damaged.group;
            assert!(
                !groups.contains_key(&id),
                "group {id} has an intact replica and a damaged one"
            );
        }
        for (id, _) in tombstones.removed_groups() {
            assert!(
                !groups.contains_key(&id),
                "group {id} has a replica and a tombstone"
            );
            assert!(
                !repairs.is_damaged(id),
                "group {id} has a damaged replica and a tombstone"
            );
        }
    }

    /// Returns whether a replica of `group` is being created at the invitation of its leader, or to restart the group
    /// after it was lost.
    pub(crate) fn has_invited_in(&self, group: GroupId) -> bool {
        self.pending.has_invited_in(group)
    }
}

impl<S: Environment> Shard<S> {
    /// Starts the replicas that were found on disk at startup. Logs a notice if this shard has lost the replica of
    /// group 0.
    pub(crate) fn restart_replicas(&mut self, found: Vec<RecoveredReplica>) {
        for replica in found {
            self.add_recovered(replica);
        }
        let has_system =
            self.groups.contains_key(&GroupId::SYSTEM) || self.repairs.is_damaged(GroupId::SYSTEM);
        if self.manifest.has_had_system_replica() && !has_system {
            self.context.notices.push(Notice::of_lost_group_0());
        }
    }

    /// Carries out the changes in group 0: created and deleted groups, and changed or replaced nodes. Called after
    /// group 0 has applied entries.
    pub(crate) fn apply_system_changes(&mut self) {
        let is_current = self.sync_with_system_history();
        if is_current {
            self.refresh_census();
        }
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let (manifest, repairs, promised) = (
            &mut self.manifest,
            &self.repairs,
            self.recovery_ballot.ballot(),
        );
        self.nodes.learn_table(system, manifest, repairs, promised);
        self.nodes.learn_replacements(system, manifest, repairs);
        if is_current {
            self.carry_out_creations();
        }
    }

    /// Checks that this node's record of its creations refers to the current history of group 0. Returns `true` if it
    /// does, so that replicas may be created from group 0's entries.
    ///
    /// The node's manifest file stores the index of the last entry of group 0 that created replicas here. A forced
    /// recovery of group 0 can replace entries up to that index. This function then starts to move the stored index
    /// back, and returns `false` until that is done.
    fn sync_with_system_history(&mut self) -> bool {
        let system = SystemGroup::of(&mut self.groups, &mut self.context);
        let is_creating = !self.membership.pending.is_idle();
        match SystemHistory::reconcile(&system, &mut self.manifest, is_creating) {
            SystemHistory::Current => return true,
            SystemHistory::Waiting => {}
            SystemHistory::RollingBack(index) => {
                self.membership.pending.rewind_to(index);
                self.context.inventory.forget_census();
                self.membership.history_conflict = None;
            }
        }
        false
    }

    /// Advances the creations and removals whose records have become durable. `durable` is the sequence number of the
    /// last durable write to the log.
    pub(crate) fn on_records_durable(&mut self, durable: Sequence) {
        self.membership.pending.on_durable(durable);
        self.context.inventory.on_durable(durable);
        self.record_creations();
    }

    /// Retries the removals of deleted replicas for which the log had no space. Called periodically.
    pub(crate) fn retry_removals(&mut self) {
        if self.membership.has_pending_removals {
            self.reconcile_all();
        }
    }

    /// Retries the creations for which the log had no space or had reached its limit of groups. Called periodically.
    pub(crate) fn retry_creations(&mut self) {
        if !self.sync_with_system_history() {
            return;
        }
        if !self.membership.pending.waiting.is_empty() {
            self.create_waiting();
        } else if self.membership.pending.is_stalled {
            self.carry_out_creations();
        }
    }

    /// Returns problems for `margay health`. Each is a disagreement with group 0 or with another node, either about a
    /// group's history or about which group an id denotes.
    pub(crate) fn history_problems(&self) -> impl Iterator<Item = Notice> {
        let history_conflict = self.membership.history_conflict.clone();
        let mismatches = self.groups.iter().flat_map(|(id, group)| {
            let stamps = &group.stamps;
            let aside = stamps.is_aside().then(|| Notice::of_unknown_replica(id));
            let mismatches = stamps.mismatches();
            aside.into_iter().chain(
                mismatches.map(move |other| Notice::of_stamp_mismatch(id, stamps.stamp(), *other)),
            )
        });
        let history_conflict = history_conflict
            .map(Notice::of_history_mismatch)
            .into_iter();
        history_conflict
            .chain(mismatches)
            .chain(
                self.histories
                    .problems(&self.groups, &self.context, &self.repairs),
            )
            .chain(self.nodes.fork_notice())
    }
}
