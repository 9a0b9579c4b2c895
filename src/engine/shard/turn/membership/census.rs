//! Removes the replicas of deleted groups, and quarantines the replicas of groups that the cluster does not know.
//!
//! Group 0, the cluster's metadata group, creates and deletes all other groups. A node may have been down during a
//! deletion, and group 0 may have lost entries. So shard 0 reads the *census*, which lists the existing and the deleted
//! groups, and every shard compares its replicas with that list. A group is identified by its id and its *stamp*, which
//! distinguishes groups that were given the same id.
//!
//! ```text
//!   group 0 ─> census ─> each shard looks up the id and stamp of each replica's group:
//!                          exists    the replica keeps running
//!                          deleted   a removal record is appended to the log, and the replica is dropped
//!                          unknown   the replica is set aside: it stays on disk, but is inactive
//! ```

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
    /// After a restart, group 0 replays states that are older than the replicas on this node. These states are ignored.
    pub(super) fn learn_census(&mut self) {
        let Some(system) = self.groups.get(&GroupId::SYSTEM) else {
            return;
        };
        let is_early = system.machine.host.applied_index() < self.manifest.current().created_up_to;
        if is_early || system.machine.host.rules() < Rules::HEALING {
            return;
        }
        let last_group = match self.manifest.current().created_history {
            0 => GroupId::SYSTEM,
            _ => self.system().ask(&LastGroup).unwrap_or_default(),
        };
        let known = self.context.inventory.last_change(last_group);
        let Ok(Some(census)) = self.system().ask(&CensusRequest { known }) else {
            return;
        };
        self.membership
            .check_for_lost_entries(&mut self.context, &self.manifest, &census);
        let census = Arc::new(census);
        self.context
            .notify_siblings(|| SiblingPayload::Census(Arc::clone(&census), last_group));
        self.adopt_census(census, last_group);
    }

    /// Stores a new census, and compares all replicas of this shard with it.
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
        let unused: Vec<_> = self
            .membership
            .pending
            .interrupted()
            .chain(damaged)
            .collect();
        for (group, origin) in unused {
            if self.context.inventory.standing_of(group, origin) == Some(Standing::Deleted) {
                self.remove_replica(group);
            }
        }
        // If the creation record of a damaged replica is unreadable, its stamp is unknown. The group id is enough here,
        // because the id of a deleted group is not reused.
        let is_deleted = |group| self.context.inventory.is_deleted(group);
        let nameless = self
            .repairs
            .damaged()
            .iter()
            .filter(|it| it.origin.is_none());
        let nameless = nameless.map(|it| it.group).filter(|it| is_deleted(*it));
        for group in nameless.collect::<Vec<_>>() {
            self.remove_replica(group);
        }
        self.membership.has_pending_removals |=
            !self.tombstones.drop_for_deleted_groups(&mut self.context);
        self.membership.report_deleted(&mut self.context);
    }

    /// Compares the replicas that have started since the last call with the census, and sends their stamps to the other
    /// members. Must run before these replicas send any other message.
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

    fn reconcile_replica(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else {
            return;
        };
        let origin = group.identity.description().origin();
        match self.context.inventory.standing_of(id, origin) {
            Some(Standing::Living) | None => {}
            Some(Standing::Deleted) => self.remove_replica(id),
            Some(Standing::Unknown) if group.is_set_aside() => {}
            Some(Standing::Unknown) => {
                group.set_aside(&mut self.context);
                self.context.notices.push(Notice::of_set_aside(id));
            }
        }
    }

    /// Removes a replica for good. Appends the removal record to the log, and then drops the replica. If the log has no
    /// space, only sets `has_pending_removals`.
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
                self.context.log.on_deleted(bytes);
                self.drop_replica(group);
            }
            Err(error) => self.context.fail(error.into()),
        }
    }

    /// Removes a replica although its group was not deleted. This happens on an operator's request, or to make way for
    /// the replica that a forced recovery has produced. Returns whether the replica was removed, which needs space in
    /// the log.
    pub(crate) fn discard_replica(&mut self, group: GroupId) -> bool {
        let deleted = self.membership.unreported_deletions;
        self.remove_replica(group);
        let is_removed =
            std::mem::replace(&mut self.membership.unreported_deletions, deleted) > deleted;
        if is_removed && self.repairs.damaged().is_empty() {
            self.context.log.release_held_segments();
        }
        is_removed
    }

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
    /// Returns whether a replica of this group is being created, or has been removed by a record that is not durable
    /// yet.
    pub(crate) fn is_in_flux<S: Environment>(
        &self,
        context: &ShardContext<S>,
        group: GroupId,
    ) -> bool {
        context.inventory.is_removing(group) || self.pending.has(group)
    }

    /// Checks whether group 0 has lost entries that this node has already carried out.
    ///
    /// The node's manifest file names the last such entry (`created_up_to`), with its stamp. If the census disagrees,
    /// this node stops creating the replicas that group 0 orders.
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
            context.notices.push(Notice::of_other_history(text.clone()));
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
