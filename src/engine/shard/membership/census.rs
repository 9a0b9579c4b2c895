//! Compares the replicas of this node with the groups that group 0 created and deleted.
//!
//! ```text
//!   group 0 ─> census ─> each shard: is there a group with this number and stamp?
//!                          it exists     the replica goes on
//!                          deleted       the log says that it is removed, and it is gone
//!                          unknown       the replica is set aside: it takes part in nothing, and is not deleted
//! ```

use super::stamps::ask_for_stamps;
use crate::codes::Code;
use crate::shard::context::ShardContext;
use crate::shard::control::manifest::Manifest;
use crate::shard::health::News;
use crate::shard::links::message::Word;
use crate::shard::links::seams::Seams;
use crate::shard::membership::Membership;
use crate::shard::shard::Shard;
use crate::storage::{Sequence, record};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, Rules, Stamp};
use margay_wire::admin::{Census, CensusRequest, LastGroup, Standing};
use margay_wire::refusal::Refusal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a shard knows about the groups that group 0 created and deleted.
#[derive(Debug, Default)]
pub(crate) struct GroupInventory {
    /// `None` until group 0 has applied what it had applied in earlier lives, and under rules without stamps.
    pub(super) census: Option<Arc<Census>>,
    /// After a recovery of group 0: the census knows all groups up to this one. The index at which a forgotten group
    /// was created may lie ahead for ever.
    last_group: GroupId,
    /// Replicas that were created or found on the disk, and that no peer was told about.
    pub(super) started: Vec<GroupId>,
    /// Deleted replicas whose removal is not durable yet.
    removing: BTreeMap<GroupId, Sequence>,
    /// The log had no space to remove a replica, so all are compared again later.
    pub(super) is_behind: bool,
    /// Replicas that were deleted since the log of the process last said so.
    deleted: usize,
    /// Why this node creates no groups: an entry of group 0 that it has carried out is another one now.
    pub(super) barred: Option<String>,
}

impl GroupInventory {
    /// What became of a group. `None` if that is not known.
    pub(super) fn standing_of(
        &self,
        group: GroupId,
        (created, stamp): (Index, Stamp),
    ) -> Option<Standing> {
        let census = self.census.as_ref()?;
        (group != GroupId::SYSTEM && (created <= census.taken || group <= self.last_group))
            .then(|| census.standing_of(group, stamp))
    }

    /// Has group 0 said which groups there are?
    pub(crate) fn has_census(&self) -> bool {
        self.census.is_some()
    }

    /// The stamp of a group that exists.
    pub(crate) fn stamp_of(&self, group: GroupId) -> Stamp {
        let census = self.census.as_ref();
        census
            .and_then(|census| census.stamp_of(group))
            .unwrap_or_default()
    }

    /// The stamp of the groups that this entry of group 0 created.
    pub(super) fn stamp_at(&self, created: Index) -> Stamp {
        let census = self.census.as_ref();
        census.map_or(Stamp::new(0), |census| census.stamp_at(created))
    }

    /// The answer to requests for a group that has no replica here. That it was deleted is said only when a restart
    /// cannot bring it back.
    pub(crate) fn refusal_of(&self, group: GroupId) -> Refusal {
        if self.removing.contains_key(&group) {
            return Refusal::NotReady {
                retry_after_ms: crate::limits::NOT_READY_RETRY_MS,
            };
        }
        let census = self.census.as_ref();
        match census.is_some_and(|census| census.is_deleted(group)) {
            true => Refusal::NotFound,
            false => Refusal::UnknownGroup,
        }
    }

    /// Everything up to this batch is durable.
    pub(crate) fn on_durable(&mut self, durable: Sequence) {
        self.removing.retain(|_, removed| *removed > durable);
    }
}

impl<S: Seams> Shard<S> {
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
        let known = self.context.inventory.census.as_ref();
        let known = known.filter(|_| last_group == self.context.inventory.last_group);
        let known = known.map(|census| census.changed);
        let Ok(Some(census)) = self.system().ask(&CensusRequest { known }) else {
            return;
        };
        compare_history(&mut self.context, &self.manifest, &census);
        let census = Arc::new(census);
        self.context
            .tell_siblings(|| Word::Census(Arc::clone(&census), last_group));
        self.follow_census(census, last_group);
    }

    /// Compares all replicas of this shard with a newer census.
    pub(crate) fn follow_census(&mut self, census: Arc<Census>, last_group: GroupId) {
        self.context.inventory.last_group = last_group;
        self.context.inventory.census = Some(census);
        self.compare_all();
    }

    /// Compares all replicas of this shard with the census.
    pub(super) fn compare_all(&mut self) {
        self.context.inventory.is_behind = false;
        for group in self.groups.keys().collect::<Vec<_>>() {
            self.compare(group);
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
        let is_deleted = |group| {
            let census = self.context.inventory.census.as_ref();
            census.is_some_and(|census| census.is_deleted(group))
        };
        let nameless = self
            .repairs
            .damaged()
            .iter()
            .filter(|it| it.origin.is_none());
        let nameless = nameless.map(|it| it.group).filter(|it| is_deleted(*it));
        for group in nameless.collect::<Vec<_>>() {
            self.remove_replica(group);
        }
        self.tombstones.drop_those_of_deleted(&mut self.context);
        report_deleted(&mut self.context);
    }

    /// Replicas were created or found on the disk: compares them with the census, and tells the peers of their groups
    /// before any other message does.
    pub(crate) fn announce_started(&mut self) {
        if self.context.inventory.started.is_empty() {
            return;
        }
        let started = std::mem::take(&mut self.context.inventory.started);
        for group in &started {
            self.compare(*group);
        }
        report_deleted(&mut self.context);
        ask_for_stamps(&self.groups, &mut self.context, &self.repairs, &started);
    }

    fn compare(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else {
            return;
        };
        let origin = group.identity.description.origin();
        match self.context.inventory.standing_of(id, origin) {
            Some(Standing::Living) | None => {}
            Some(Standing::Deleted) => self.remove_replica(id),
            Some(Standing::Unknown) if group.is_set_aside() => {}
            Some(Standing::Unknown) => {
                group.set_aside(&mut self.context);
                self.context.news.tell(News::of_aside(id));
            }
        }
    }

    /// Removes the replica of a deleted group. The record of that must be in the log before anybody is told.
    fn remove_replica(&mut self, group: GroupId) {
        if !self
            .context
            .log
            .make_room_for_upkeep(record::record_bytes(0))
        {
            self.context.inventory.is_behind = true;
            return;
        }
        if mutant::is(Mutant::DeletionUnrecorded) {
            return self.drop_replica(group);
        }
        match self.context.log.remove_group(group) {
            Ok(removed) => {
                self.context.inventory.removing.insert(group, removed);
                let bytes = self.groups.get(&group).map_or(0, |it| it.state_bytes());
                self.context.log.on_deleted(bytes);
                self.drop_replica(group);
            }
            Err(error) => self.context.fail(error.into()),
        }
    }

    /// An operator deletes a replica that is set aside. Returns whether the log had room to say so.
    pub(crate) fn discard_replica(&mut self, group: GroupId) -> bool {
        let deleted = self.context.inventory.deleted;
        self.remove_replica(group);
        let is_removed = std::mem::replace(&mut self.context.inventory.deleted, deleted) > deleted;
        if is_removed && self.repairs.damaged().is_empty() {
            self.context.log.let_go_of_damage();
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
        self.context.inventory.deleted += 1;
    }
}

impl Membership {
    /// Is a replica of this group being created, or its removal not durable yet?
    pub(crate) fn is_in_flux<S: Seams>(&self, context: &ShardContext<S>, group: GroupId) -> bool {
        context.inventory.removing.contains_key(&group) || self.pending.has(group)
    }
}

/// Checks that group 0, up to the manifest's `created_up_to`, still has the groups that this node created.
fn compare_history<S: Seams>(
    context: &mut ShardContext<S>,
    manifest: &Manifest<S::Disk>,
    census: &Census,
) {
    let (created, stamp) = (
        manifest.current().created_up_to,
        manifest.current().created_stamp,
    );
    if census.fits(created, stamp) {
        context.inventory.barred = None;
        return;
    }
    let text = format!("entry {created} is another one than when this node carried it out");
    if context.inventory.barred.is_none() {
        context.news.tell(News::of_other_history(text.clone()));
    }
    context.inventory.barred = Some(text);
}

fn report_deleted<S: Seams>(context: &mut ShardContext<S>) {
    let deleted = std::mem::take(&mut context.inventory.deleted);
    if deleted > 0 {
        context.news.tell(News {
            code: Code::GroupsDeleted,
            group: None,
            text: format!("replicas of deleted keyspaces that were removed here: {deleted}"),
        });
    }
}
