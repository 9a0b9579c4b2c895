//! Deletes keyspaces in `System`, the state machine of group 0 (the metadata group). A keyspace is stored by one or
//! more Raft groups, which are deleted with it.
//!
//! This file also answers queries for the *census*, which lists the existing groups and the most recently deleted ones.
//! Nodes compare their replicas with the census, so a node that was down during a deletion still learns of it.
//!
//! A group id is normally never reused. But group 0 may lose entries in a *forced recovery*, in which an operator lets
//! it continue without a quorum. It may then assign an id a second time. To tell such groups apart, each new group gets
//! a *stamp*: a hash of the index and the time of the entry that created it.

use super::eras;
use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, View, shared};
use margay_types::{GroupId, Index, LogTime, Stamp};
use margay_wire::admin::{
    Census, CensusRequest, GroupsCountOn, Keyspace, KeyspaceCreated, KeyspaceDelete,
    KeyspaceDeleted, LastGroup, Origin,
};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// The first version of the machine that gives stamps to groups and can delete keyspaces.
const DELETION_SINCE: u32 = 4;

/// The maximum number of keyspace deletions that group 0 remembers. Beyond it, the oldest deletion is forgotten. If a
/// node stays down from a deletion until that deletion is forgotten, the affected replicas remain on its disk, unused.
/// Test: `the_oldest_deletions_are_forgotten`.
pub(super) const DELETIONS_MAX: usize = 8_192;

/// The record that group 0 keeps of deleted keyspaces.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Deletions {
    /// The greatest group id that was deleted, or that a forced recovery of group 0 may have lost. New groups get
    /// greater ids.
    pub(super) last_group: u32,
    /// The remembered deletions, by the index of the deleting entry. An `Origin` identifies the keyspace's groups.
    pub(super) known: shared::Map<u64, Origin>,
    /// The greatest creation index among the keyspaces whose deletions were dropped from `known`.
    forgotten: Index,
}

impl Default for Deletions {
    fn default() -> Self {
        Self {
            last_group: 0,
            known: shared::Map::new(),
            forgotten: Index::ZERO,
        }
    }
}

impl Deletions {
    /// Records that the entry at index `deleted` deleted the groups in `origin`.
    fn add(&mut self, deleted: Index, origin: Origin) {
        self.last_group = self.last_group.max(origin.last.number());
        self.known.insert(deleted.number(), origin);
        if self.known.len() > DELETIONS_MAX
            && let Some((oldest, origin)) = self.known.first()
        {
            self.forgotten = self.forgotten.max(origin.created);
            let oldest = *oldest;
            self.known.remove(&oldest);
        }
    }
}

impl System {
    /// Records the stamp for the groups of a newly created keyspace. Does nothing before version `DELETION_SINCE`.
    pub(super) fn stamp(&mut self, created: &KeyspaceCreated, time: LogTime, version: u32) {
        if let KeyspaceCreated::Created(keyspace) = created
            && version >= DELETION_SINCE
        {
            let stamp = stamp_of(keyspace.created, time);
            self.stamps.insert(keyspace.name.clone(), stamp);
        }
    }

    /// Returns the census record of a keyspace: its range of group ids, its creation index and its stamp.
    fn origin_of(&self, keyspace: &Keyspace) -> Option<Origin> {
        let stamp = self.stamps.get(&keyspace.name);
        Some(Origin {
            first: *keyspace.groups.first()?,
            last: *keyspace.groups.last()?,
            created: keyspace.created,
            stamp: stamp.copied().unwrap_or(Stamp::new(0)),
        })
    }

    /// Returns the index of the last entry that created or deleted a keyspace.
    pub(super) fn last_change(&self) -> Index {
        let created = self.groups.last().map(|(_, last)| last.created);
        let deleted = self.deletions.known.last();
        let deleted = deleted.map(|(index, _)| Index::new(*index));
        created.max(deleted).unwrap_or(Index::ZERO)
    }
}

/// Returns the stamp for the groups that are created by the entry with this index and time. The result is never 0,
/// which stands for a group without a stamp.
fn stamp_of(created: Index, time: LogTime) -> Stamp {
    let (created, time) = (created.number(), time.number());
    let bytes = [created.to_le_bytes(), time.to_le_bytes()].concat();
    Stamp::new(xxh3_64(&bytes).max(1))
}

impl Apply<KeyspaceDelete> for System {
    type Output = KeyspaceDeleted;
    const OUTPUT_BYTES_MAX: usize = 16 << 10;
    const SINCE: u32 = DELETION_SINCE;

    fn apply(
        &mut self,
        commit: Commit<KeyspaceDelete>,
        context: &mut Context<Self>,
    ) -> KeyspaceDeleted {
        let KeyspaceDelete { name, created } = commit.command;
        let known = self.keyspaces.get(&name);
        let Some(keyspace) = known.filter(|known| known.created == created).cloned() else {
            return KeyspaceDeleted::Gone;
        };
        if let Some(origin) = self.origin_of(&keyspace) {
            self.deletions.add(commit.index, origin);
        }
        if context.version() >= eras::VERSION {
            let recoveries = self.recovery_count_of(&keyspace);
            let settings = self.creation_settings.get(&name).map(|it| &it.settings[..]);
            self.eras.on_deleted(&name, settings, recoveries);
        }
        for group in &keyspace.groups {
            self.groups.remove(&group.number());
            self.placements.remove_group(*group);
            self.policies.remove_group(*group, commit.index);
        }
        self.keyspaces.remove(&name);
        self.creation_settings.remove(&name);
        self.slots.remove(&name);
        self.stamps.remove(&name);
        KeyspaceDeleted::Deleted(keyspace)
    }
}

impl Apply<GroupsCountOn> for System {
    type Output = ();
    const SINCE: u32 = 6;

    /// Skips the group ids up to the one in the command. The command is sent after a forced recovery of group 0, which
    /// may have lost the entries that assigned these ids.
    ///
    /// From version 7 on, it also makes future keyspaces start in a later *era* (the high part of a fencing token).
    /// Their tokens should then exceed those of the lost keyspaces.
    fn apply(&mut self, commit: Commit<GroupsCountOn>, context: &mut Context<Self>) {
        if context.version() >= eras::VERSION {
            let existing = self
                .creation_settings
                .iter()
                .map(|(_, it)| &it.settings[..]);
            self.eras.on_recovered(existing);
        }
        // Cap the id in the command, so that even a huge value leaves ids for new groups.
        let last = commit.command.1.number().min(u32::MAX / 2);
        self.deletions.last_group = self.deletions.last_group.max(last);
    }
}

impl Answer<LastGroup> for System {
    type Output<'a> = GroupId;

    /// Returns the id just below the one that the next new group will get.
    fn answer(&self, _: LastGroup, _: &View) -> GroupId {
        GroupId::new(self.next_group_id() - 1)
    }
}

impl Answer<CensusRequest> for System {
    type Output<'a> = Option<Census>;

    /// Returns the census, or `None` if the requester already has the current one.
    fn answer(&self, query: CensusRequest, view: &View) -> Option<Census> {
        let changed = self.last_change();
        if query.known == Some(changed) {
            return None;
        }
        let sorted_by_group = |mut origins: Vec<Origin>| {
            origins.sort_by_key(|origin: &Origin| -> GroupId { origin.first });
            origins
        };
        let existing = self.keyspaces.iter();
        let existing = existing.filter_map(|(_, keyspace)| self.origin_of(keyspace));
        let deleted = self.deletions.known.iter().map(|(_, origin)| *origin);
        Some(Census {
            changed,
            taken: view.index,
            living: sorted_by_group(existing.collect()),
            deleted: sorted_by_group(deleted.collect()),
            forgotten: self.deletions.forgotten,
        })
    }
}
