//! Removes the replicas of deleted groups, and *sets aside* (quarantines) the replicas of groups that the cluster does
//! not know.
//!
//! Group 0, the cluster's metadata group, creates and deletes all other groups. A node can miss a deletion while it is
//! down. Group 0 can also lose the entry that created a group. To detect both cases, shard 0 reads the *census*, group
//! 0's list of the existing and the deleted groups. Every shard then compares its replicas with the census:
//!
//! | the group is | the replica |
//! | --- | --- |
//! | existing | keeps running |
//! | deleted | is dropped, after a removal record is appended to the log |
//! | unknown | is set aside: it stays on disk, but is inactive |
//!
//! A group is identified by its id and its *stamp*, which distinguishes groups that were given the same id. A group's
//! *origin* is its stamp together with the index of the entry that created the group.

use crate::codes::Code;
use crate::shard::control::Manifest;
use crate::shard::parts::{Environment, Notice, SiblingPayload};
use crate::shard::replica::ShardContext;
use crate::shard::replica::members::stamps::ask_for_stamps;
use crate::shard::turn::membership::Membership;
use crate::shard::turn::shard::Shard;
use crate::storage::record;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Rules};
use margay_wire::admin::{Census, CensusRequest, LastGroup, Standing};
use std::sync::Arc;

impl<S: Environment> Shard<S> {
    /// Reads the census from group 0, and distributes it to all shards if it has changed. Called after group 0 has
    /// applied entries, which may have created or deleted groups.
    ///
    /// Does nothing while group 0 replays its log after a restart, and has not yet reached the last creation on this
    /// node. A census from that time would lack groups that exist.
    pub(super) fn refresh_census(&mut self) {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return;
        };
        let is_replaying =
            system.machine.host.applied_index() < self.manifest.current().created_up_to;
        if is_replaying || system.machine.host.rules() < Rules::HEALING {
            return;
        }
        let last_group = match self.manifest.current().created_history {
            0 => GroupId::SYSTEM,
            _ => self.system().ask(&LastGroup).unwrap_or_default(),
        };
        let last_change = self.context.inventory.last_change(last_group);
        let Ok(Some(census)) = self.system().ask(&CensusRequest { known: last_change }) else {
            return;
        };
        self.membership
            .check_for_lost_entries(&mut self.context, &self.manifest, &census);
        let census = Arc::new(census);
        self.context
            .notify_siblings(|| SiblingPayload::Census(Arc::clone(&census), last_group));
        self.adopt_census(census, last_group);
    }

    /// Stores a new census, and compares all replicas of this shard with it. The census counts as up to date for all
    /// group ids up to `last_group`.
    pub(crate) fn adopt_census(&mut self, census: Arc<Census>, last_group: GroupId) {
        self.context.inventory.set_census(census, last_group);
        self.reconcile_all();
    }

    /// Compares all replicas of this shard with the census.
    pub(super) fn reconcile_all(&mut self) {
        self.membership.has_pending_removals = false;
        for group in self.groups.keys().collect::<Vec<_>>() {
            self.reconcile_replica(group);
        }
        let damaged = self.repairs.damaged().iter();
        let damaged = damaged.filter_map(|damaged| Some((damaged.group, damaged.origin?)));
        let not_running: Vec<_> = self
            .membership
            .pending
            .interrupted()
            .chain(damaged)
            .collect();
        for (group, origin) in not_running {
            if self.context.inventory.status_of(group, origin) == Some(Standing::Deleted) {
                self.remove_replica(group);
            }
        }
        // If the creation record of a damaged replica is unreadable, its stamp is unknown. Match it by group id alone.
        // That is safe because the id of a deleted group is not reused.
        let is_deleted = |group| self.context.inventory.is_deleted(group);
        let without_stamp = self
            .repairs
            .damaged()
            .iter()
            .filter(|it| it.origin.is_none());
        let without_stamp = without_stamp
            .map(|it| it.group)
            .filter(|it| is_deleted(*it));
        for group in without_stamp.collect::<Vec<_>>() {
            self.remove_replica(group);
        }
        self.membership.has_pending_removals |=
            !self.tombstones.drop_for_deleted_groups(&mut self.context);
        self.membership.report_deleted(&mut self.context);
    }

    /// Announces the replicas that have started since the last call. Compares them with the census, and exchanges
    /// stamps with the other members of their groups. Must run before these replicas send any other message.
    pub(crate) fn announce_started(&mut self) {
        if self.membership.unannounced.is_empty() {
            return;
        }
        let started = std::mem::take(&mut self.membership.unannounced);
        for group in &started {
            self.reconcile_replica(*group);
        }
        self.membership.report_deleted(&mut self.context);
        ask_for_stamps(
            &self.groups,
            &mut self.context,
            self.repairs.damaged(),
            &started,
        );
    }

    /// Compares one running replica with the census, and removes it or sets it aside if necessary.
    fn reconcile_replica(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else {
            return;
        };
        let origin = group.identity.description().origin();
        match self.context.inventory.status_of(id, origin) {
            Some(Standing::Living) | None => {}
            Some(Standing::Deleted) => self.remove_replica(id),
            Some(Standing::Unknown) if group.is_set_aside() => {}
            Some(Standing::Unknown) => {
                group.set_aside(&mut self.context);
                self.context.notices.push(Notice::of_unknown_replica(id));
            }
        }
    }

    /// Removes a replica permanently: appends the removal record to the log, and then calls `drop_replica`. If the log
    /// has no space, only sets `has_pending_removals`, so that the removal is retried.
    fn remove_replica(&mut self, group: GroupId) {
        if !self
            .context
            .log
            .make_space_using_reserve(record::record_bytes(0))
        {
            self.membership.has_pending_removals = true;
            return;
        }
        if mutant::is(Mutant::DeletionUnrecorded) {
            return self.drop_replica(group);
        }
        match self.context.log.remove_group(group) {
            Ok(removed) => {
                self.context.inventory.on_removed(group, removed);
                let bytes = self.groups.get(&group).map_or(0, |it| it.state_bytes());
                self.context.log.on_group_deleted(bytes);
                self.drop_replica(group);
            }
            Err(error) => self.context.fail(error.into()),
        }
    }

    /// Removes a replica although its group was not deleted. This happens on an operator's request, or to make way for
    /// a replica from a forced recovery (in which an operator lets a group continue without its quorum). Returns
    /// `false` if the replica was not removed, for example because the log has no space.
    pub(crate) fn discard_replica(&mut self, group: GroupId) -> bool {
        // A successful removal increments this counter. Restore it afterwards, because no group was deleted.
        let deleted = self.membership.unreported_deletions;
        self.remove_replica(group);
        let is_removed =
            std::mem::replace(&mut self.membership.unreported_deletions, deleted) > deleted;
        if is_removed && self.repairs.damaged().is_empty() {
            self.context.log.release_held_segments();
        }
        is_removed
    }

    /// Shuts a replica down, and erases the state that the shard's components keep for it in memory.
    fn drop_replica(&mut self, id: GroupId) {
        self.histories.forget(id);
        self.membership.pending.forget_interrupted(id);
        self.repairs.forget(id);
        self.take_overs.forget(id);
        if let Some(group) = self.groups.remove(&id) {
            group.shut_down(&mut self.context);
        }
        self.membership.unreported_deletions += 1;
    }
}

impl Membership {
    /// Returns whether the group's replica is being created or removed. A removal lasts until its record is durable.
    pub(crate) fn is_in_flux<S: Environment>(
        &self,
        context: &ShardContext<S>,
        group: GroupId,
    ) -> bool {
        context.inventory.is_removing(group) || self.pending.has(group)
    }

    /// Checks whether group 0 has lost the entry that last created replicas on this node.
    ///
    /// The node's manifest file stores the index of that entry (`created_up_to`) and its stamp. If they do not match
    /// the census, sets `history_conflict`. The node then creates no replicas of new groups.
    fn check_for_lost_entries<S: Environment>(
        &mut self,
        context: &mut ShardContext<S>,
        manifest: &Manifest<S::Disk>,
        census: &Census,
    ) {
        let (created, stamp) = (
            manifest.current().created_up_to,
            manifest.current().created_stamp,
        );
        if census.fits(created, stamp) {
            self.history_conflict = None;
            return;
        }
        let text = format!("entry {created} is another one than when this node carried it out");
        if self.history_conflict.is_none() {
            context
                .notices
                .push(Notice::of_history_mismatch(text.clone()));
        }
        self.history_conflict = Some(text);
    }

    fn report_deleted<S: Environment>(&mut self, context: &mut ShardContext<S>) {
        let deleted = std::mem::take(&mut self.unreported_deletions);
        if deleted > 0 {
            context.notices.push(Notice {
                code: Code::GroupsDeleted,
                group: None,
                text: format!("replicas of deleted keyspaces that were removed here: {deleted}"),
            });
        }
    }
}
