//! Compares the replicas of this node with the groups that group 0 created and deleted.
//!
//! ```text
//!   group 0 ─> census ─> each shard: is there a group with this number and stamp?
//!                          it exists     the replica goes on
//!                          deleted       the log says that it is removed, and it is gone
//!                          unknown       the replica is set aside: it takes part in nothing, and is not deleted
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
    /// Group 0 applied an entry, which may have created or deleted groups. After a restart, group 0 first goes through
    /// states that the replicas here are already past. These say nothing.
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
            .compare_history(&mut self.context, &self.manifest, &census);
        let census = Arc::new(census);
        self.context
            .notify_siblings(|| SiblingPayload::Census(Arc::clone(&census), last_group));
        self.follow_census(census, last_group);
    }

    /// Compares all replicas of this shard with a newer census.
    pub(crate) fn follow_census(&mut self, census: Arc<Census>, last_group: GroupId) {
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
        // If its creation cannot be read, the number says enough: none is used twice.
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
            !self.tombstones.drop_those_of_deleted(&mut self.context);
        self.membership.report_deleted(&mut self.context);
    }

    /// Replicas were created or found on the disk: compares them with the census, and tells the peers of their groups
    /// before any other message does.
    pub(crate) fn announce_started(&mut self) {
        if self.membership.started.is_empty() {
            return;
        }
        let started = std::mem::take(&mut self.membership.started);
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

    /// Removes the replica of a deleted group. The record of that must be in the log before anybody is told.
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

    /// An operator deletes a replica that is set aside. Returns whether the log had room to say so.
    pub(crate) fn discard_replica(&mut self, group: GroupId) -> bool {
        let deleted = self.membership.deleted;
        self.remove_replica(group);
        let is_removed = std::mem::replace(&mut self.membership.deleted, deleted) > deleted;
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
            group.end(&mut self.context);
        }
        self.membership.deleted += 1;
    }
}

impl Membership {
    /// Is a replica of this group being created, or its removal not durable yet?
    pub(crate) fn is_in_flux<S: Environment>(
        &self,
        context: &ShardContext<S>,
        group: GroupId,
    ) -> bool {
        context.inventory.is_removing(group) || self.pending.has(group)
    }

    /// Checks that group 0, up to the manifest's `created_up_to`, still has the groups that this node created.
    fn compare_history<S: Environment>(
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
        let deleted = std::mem::take(&mut self.deleted);
        if deleted > 0 {
            context.notices.push(Notice {
                code: Code::GroupsDeleted,
                group: None,
                text: format!("replicas of deleted keyspaces that were removed here: {deleted}"),
            });
        }
    }
}
