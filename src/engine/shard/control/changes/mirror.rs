//! Holds the *mirror*: a cache of the placements that group 0 (the metadata group) stores. A placement holds a group's
//! *wanted* members, which it should have, and the *actual* members that it last reported. The `PlacementDriver` runs
//! on the leader of group 0, and plans membership changes from the mirror.
//!
//! Placements normally change only through the driver's own edits. After the first read, the driver therefore rereads
//! only the placements of group 0 and of the groups that it has edited. It rereads all placements if a keyspace was
//! created or deleted, or a node was replaced.
//!
//! A *forced recovery* restarts a group that has lost its quorum. Each one has a unique number, its *ballot*.

use super::PlacementDriver;
use super::automatic::{adopt_actual, system_voters_max};
use crate::shard::control::SystemGroup;
use crate::shard::parts::Environment;
use crate::shard::replica::Group;
use margay_raft::Member;
use margay_types::{Ballot, GroupId, History, Index, NodeId, Revision};
use margay_wire::admin::placement::{
    Actual, Placement, PlacementList, PlacementsRead, Policies, PoliciesRead, last_ballot,
};
use margay_wire::admin::{ClusterSetting, NodeRow, NodeState};
use margay_wire::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};

/// The driver's cached copy of the nodes, settings, placements and policies in group 0.
#[derive(Default)]
pub(super) struct PlacementMirror {
    /// The log position that group 0 had applied when it was last read. `None` before the first read.
    revision: Option<Revision>,
    /// The result of the last read, with the nodes and the settings. Its placements have been moved to `placements`.
    list: PlacementList,
    placements: BTreeMap<GroupId, Placement>,
    policies: Policies,
    /// The groups for which the driver has proposed edits. The set is cleared once the entry at `last_proposed` is
    /// applied.
    edited: BTreeSet<GroupId>,
    /// The index of the last entry that the driver has proposed.
    last_proposed: Index,
    /// Whether placements or policies may have changed since the last plan.
    is_changed: bool,
}

impl PlacementMirror {
    /// Returns the rows of the cluster's node table, including those of nodes that are no longer in the cluster.
    pub(super) fn rows(&self) -> &[NodeRow] {
        &self.list.rows
    }

    pub(super) fn settings(&self) -> &[(String, u64)] {
        &self.list.settings
    }

    pub(super) fn setting(&self, setting: ClusterSetting) -> u64 {
        setting.among(self.settings()).unwrap_or(setting.default_ms)
    }

    /// Returns the id that the next new group will get.
    pub(super) fn next_group(&self) -> u32 {
        self.list.next_group
    }

    pub(super) fn get(&self, group: GroupId) -> Option<&Placement> {
        self.placements.get(&group)
    }

    /// Returns the number of voters to which a group grows as nodes join, or `None` if the group does not grow.
    pub(super) fn replica_target(&self, group: GroupId) -> Option<u16> {
        self.policies.replica_targets.get(&group).copied()
    }

    /// Returns the node that a rebalancing last chose to lead a group. That node may no longer be a voter.
    pub(super) fn preferred_leader(&self, group: GroupId) -> Option<NodeId> {
        self.policies.preferred_leaders.get(&group).copied()
    }

    pub(super) fn set_policies(&mut self, policies: Policies) {
        (self.policies, self.is_changed) = (policies, true);
    }

    /// Returns the placements of all groups, including group 0.
    pub(super) fn all(&self) -> impl Iterator<Item = &Placement> {
        self.placements.values()
    }

    /// Returns the placements of all groups except group 0.
    pub(super) fn user_groups(&self) -> impl Iterator<Item = &Placement> {
        self.all().filter(|it| it.group != GroupId::SYSTEM)
    }

    pub(super) fn applied_index(&self) -> Index {
        self.revision
            .as_ref()
            .map_or(Index::ZERO, |revision| revision.index)
    }

    /// Returns the list of the forced recoveries of group 0.
    pub(super) fn history(&self) -> History {
        let revision = self.revision.as_ref();
        revision.map_or(History::FIRST, |revision| revision.history.clone())
    }

    /// Returns the ballot of the last forced recovery of group 0, or the default ballot if there was none.
    pub(super) fn ballot(&self) -> Ballot {
        let revision = self.revision.as_ref();
        revision.map_or_else(Ballot::default, |revision| last_ballot(&revision.history))
    }

    /// Returns whether a group's wanted members are newer than the last forced recovery of group 0, and than the last
    /// one of the group itself. Otherwise they may be stale, and must not cause a replica to be moved or removed.
    pub(super) fn is_confirmed(&self, placement: &Placement) -> bool {
        placement.wanted.made_for == Some((self.ballot(), placement.actual.rank().0))
    }

    /// Returns whether the driver has proposed an entry that is not applied yet.
    pub(super) fn has_unapplied(&self) -> bool {
        self.applied_index() < self.last_proposed
    }

    /// Returns whether an edit of `group` has been proposed, and may not be applied yet.
    pub(super) fn is_edited(&self, group: GroupId) -> bool {
        self.edited.contains(&group)
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// Records that the driver is planning from the current contents of the mirror. Clears `is_changed`.
    pub(super) fn on_planned(&mut self) {
        self.is_changed = false;
    }

    /// Records that the driver has proposed the entry at `index`, which edits `groups`.
    pub(super) fn on_proposed(&mut self, index: Index, groups: impl IntoIterator<Item = GroupId>) {
        (self.last_proposed, self.is_changed) = (index, true);
        self.edited.extend(groups);
    }

    /// Updates the mirror with a `list` that was read from group 0. `system` holds the actual members of group 0
    /// itself.
    ///
    /// Returns `true` on the first read, and if `list` differs from the previous one in more than its placements: for
    /// example in the nodes or the settings.
    pub(super) fn update(
        &mut self,
        revision: Revision,
        mut list: PlacementList,
        system: Actual,
    ) -> bool {
        let placements = std::mem::take(&mut list.placements);
        let needs_plan = self.revision.is_none() || self.list != list;
        if self.list.reshaped != list.reshaped {
            self.placements.clear();
        }
        (self.revision, self.list) = (Some(revision), list);
        for mut placement in placements {
            if placement.group == GroupId::SYSTEM {
                self.fill_in_group_0(&mut placement, system.clone());
            }
            self.is_changed |= self.get(placement.group) != Some(&placement);
            self.placements.insert(placement.group, placement);
        }
        if !self.has_unapplied() {
            self.edited.clear();
        }
        needs_plan
    }

    /// Fills in the placement of group 0 itself. `actual` comes from the leader's own Raft configuration, which saves
    /// writing a log entry about it. Unless the stored wanted members pass `is_confirmed`, they are derived from
    /// `actual`.
    fn fill_in_group_0(&self, system: &mut Placement, actual: Actual) {
        system.actual = actual;
        system.wanted.counts = (system_voters_max(self.list.founder_count), 0);
        if self.is_confirmed(system) {
            return;
        }
        let has_row = |node: NodeId, predicate: fn(&NodeRow) -> bool| {
            self.rows()
                .iter()
                .any(|row| row.node == node && predicate(row))
        };
        let is_member = |node| has_row(node, |row| !row.is_gone());
        system.wanted = adopt_actual(&system.wanted, &system.actual, self.ballot(), is_member);
        let renew = &mut system.wanted.renew;
        renew.retain(|node| has_row(*node, |row| row.state == NodeState::Joining));
        system.wanted.is_open = !renew.is_empty();
    }
}

/// Returns the members in the Raft configuration that a replica has applied last.
fn actual_members(group: &Group) -> Actual {
    let (index, configuration) = &group.machine.applied_configuration;
    let mut actual = Actual::default();
    actual.revision = Revision::new(configuration.history.clone(), *index);
    for Member { number, node } in configuration.members() {
        if configuration.is_voter(number) {
            actual.voters.push((number, node));
        } else if configuration.is_passive(number) {
            actual.passive.push((number, node));
        } else {
            actual.learners.push(node);
        }
    }
    actual
}

impl PlacementDriver {
    /// Updates the mirror if group 0 has applied entries since the last call.
    pub(super) fn refresh_mirror<S: Environment>(
        &mut self,
        system: &mut SystemGroup<'_, S>,
    ) -> Result<(), Refusal> {
        let mirror = &mut self.mirror;
        let Some(group) = system.replica() else {
            return Err(Refusal::NotFormed);
        };
        if mirror.revision.is_some() && mirror.applied_index() == group.machine.host.applied_index()
        {
            return Ok(());
        }
        let (revision, actual) = (group.applied_revision(), actual_members(group));
        if let Some(policies) = system.ask(&PoliciesRead(mirror.policies.changed))? {
            mirror.set_policies(policies);
        }
        let groups = mirror.edited.iter().copied().chain([GroupId::SYSTEM]);
        let mut query = PlacementsRead::of(groups.collect());
        query.reshaped = Some(mirror.revision.as_ref().map(|_| mirror.list.reshaped));
        if mirror.update(revision, system.ask(&query)?, actual) {
            self.planned_tick = None;
        }
        Ok(())
    }
}
