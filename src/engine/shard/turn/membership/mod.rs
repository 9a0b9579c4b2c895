//! Which replicas a shard has: how they come and go.
//!
//! ```text
//!   group 0 ──> replica_creation, sibling_creation ─┐
//!   leader: reconfiguration ──> invitations ────────┼──> it runs ──> census: it is deleted, or set aside
//!   an earlier life of the process: restart ────────┘                tombstones: it has left its group
//! ```
//!
//! `step_routing` carries the orders of group 0 to the leaders, which change their members in `replica::members`.
//!
//! What adds a replica to the shard or removes one is a method of `Shard`, because every subject must learn of it.
//! Which *nodes* there are is in `control`.

mod census;
mod invitations;
mod lost;
mod pending;
mod replica_creation;
mod restart;
mod sibling_creation;
mod step_routing;
pub(crate) mod tombstones;

use crate::shard::control::SystemGroup;
use crate::shard::control::recovery::system_history::SystemHistory;
use crate::shard::parts::{Environment, Notice};
use crate::shard::repair::Repairs;
use crate::shard::replica::Groups;
use crate::shard::stored::recovery::RecoveredReplica;
use crate::shard::turn::shard::Shard;
use crate::storage::Sequence;
use margay_types::{GroupId, Index};
use pending::PendingReplicas;
use std::rc::Rc;

pub use restart::trial_restore;
pub(crate) use step_routing::hurry_changes;
pub(crate) use tombstones::Tombstones;

/// What a shard knows about the replicas that it should have.
pub(crate) struct Membership {
    pending: PendingReplicas,
    /// The groups of this node according to group 0, with the index of that state.
    created_here: (Index, Rc<[(GroupId, Index)]>),
    /// Replicas that were created or found on the disk, and that no peer was told about.
    started: Vec<GroupId>,
    /// The log had no space to remove a replica, so all are compared again later.
    has_pending_removals: bool,
    /// Replicas that were deleted since the log of the process last said so.
    deleted: usize,
    /// Why this node creates no groups: an entry of group 0 that it has carried out is another one now.
    history_conflict: Option<String>,
}

impl Membership {
    /// Earlier lives have carried out the creations up to this entry of group 0.
    pub(crate) fn new(created_up_to: Index) -> Self {
        Self {
            pending: PendingReplicas::after(created_up_to),
            created_here: Default::default(),
            started: Vec::new(),
            has_pending_removals: false,
            deleted: 0,
            history_conflict: None,
        }
    }

    /// This node belongs to a cluster from now on, and creates nothing for entries up to this one.
    pub(crate) fn begin_after(&mut self, created_up_to: Index) {
        self.pending.begin_after(created_up_to);
    }

    /// Is a replica that a leader has asked for being created?
    pub(crate) fn has_invited(&self) -> bool {
        self.pending.has_invited()
    }

    /// A group has one thing on a shard: an intact replica, a damaged one, a creation under way, or a tombstone.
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
        for (id, _) in tombstones.left_groups() {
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

    /// Is a replica of this group being created because its leader has asked for it?
    pub(crate) fn has_invited_of(&self, group: GroupId) -> bool {
        self.pending.has_invited_of(group)
    }
}

impl<S: Environment> Shard<S> {
    /// Starts the replicas that recovery found, and says so if that of group 0 is not among them.
    pub(crate) fn restart_replicas(&mut self, found: Vec<RecoveredReplica>) {
        for replica in found {
            self.add_recovered(replica);
        }
        let has_system =
            self.groups.contains_key(&GroupId::SYSTEM) || self.repairs.is_damaged(GroupId::SYSTEM);
        if self.manifest.can_write() && self.membership().is_some() && !has_system {
            self.context.notices.push(Notice::of_lost_system());
        }
    }

    /// Group 0 applied entries, which may have created or deleted groups, or replaced nodes.
    pub(crate) fn follow_system(&mut self) {
        let is_followed = self.follow_system_history();
        if is_followed {
            self.learn_census();
        }
        let system = &mut SystemGroup::of(&mut self.groups, &mut self.context);
        let (manifest, repairs, promised) = (
            &mut self.manifest,
            &self.repairs,
            self.recovery_ballot.ballot(),
        );
        self.nodes.learn_table(system, manifest, repairs, promised);
        self.nodes.learn_replacements(system, manifest, repairs);
        if is_followed {
            self.carry_out_creations();
        }
    }

    /// Returns whether the indexes in the manifest belong to the history of group 0 here. Nothing is created before.
    fn follow_system_history(&mut self) -> bool {
        let system = SystemGroup::of(&mut self.groups, &mut self.context);
        let is_creating = !self.membership.pending.is_idle();
        match SystemHistory::follow(&system, &mut self.manifest, is_creating) {
            SystemHistory::Followed => return true,
            SystemHistory::Waiting => {}
            SystemHistory::GoingBack(index) => {
                self.membership.pending.go_back_to(index);
                self.context.inventory.forget_census();
                self.membership.history_conflict = None;
            }
        }
        false
    }

    /// Everything up to this batch is durable, so creations and removals may take their next step.
    pub(crate) fn on_records_durable(&mut self, durable: Sequence) {
        self.membership.pending.on_durable(durable);
        self.context.inventory.on_durable(durable);
        self.record_creations();
    }

    /// Periodic: removes the deleted replicas for whose removal the log had no space.
    pub(crate) fn retry_removals(&mut self) {
        if self.membership.has_pending_removals {
            self.reconcile_all();
        }
    }

    /// Periodic: creates the replicas for which the log had no space.
    pub(crate) fn retry_creations(&mut self) {
        if !self.follow_system_history() {
            return;
        }
        if !self.membership.pending.waiting.is_empty() {
            self.create_waiting();
        } else if self.membership.pending.is_stalled {
            self.carry_out_creations();
        }
    }

    /// Where the history of this node differs from that of group 0 or of its peers, for `health`.
    pub(crate) fn history_problems(&self) -> impl Iterator<Item = Notice> {
        let history_conflict = self.membership.history_conflict.clone();
        let others = self.groups.iter().flat_map(|(id, group)| {
            let stamps = &group.stamps;
            let aside = stamps.is_aside().then(|| Notice::of_set_aside(id));
            let others = stamps.others();
            aside
                .into_iter()
                .chain(others.map(move |other| Notice::of_other_group(id, stamps.stamp(), *other)))
        });
        let history_conflict = history_conflict.map(Notice::of_other_history).into_iter();
        history_conflict
            .chain(others)
            .chain(
                self.histories
                    .problems(&self.groups, &self.context, &self.repairs),
            )
            .chain(self.nodes.fork_notice())
    }
}
