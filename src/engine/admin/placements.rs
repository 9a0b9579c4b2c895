//! Stores the placement of each group, and the cluster-wide settings, in the state machine of group 0 (the metadata
//! group).
//!
//! A placement has two parts. The *wanted* members are the nodes on which the group should have replicas. The *actual*
//! members are those that the group's leader last reported. The leader of group 0 moves replicas until the two agree
//! (see `shard::control::changes`). This file applies the commands that record its decisions.
//!
//! A placement is *unconfirmed* if it may be out of date, for example if `Wanted::made_for` is `None`. The group is
//! then asked for its current members before any replica moves.
//!
//! A group that was created before version 6 of the machine initially has no stored placement. Its first members then
//! serve as an unconfirmed placement, so an upgrade to version 6 needs no conversion of the state.
//!
//! In a *forced recovery*, an operator lets a group continue without its quorum. A `Ballot` is the id of such a
//! recovery.

use super::nodes::Table;
use super::policies;
use super::system::System;
use margay_machine::{Answer, Apply, Commit, Context, View, shared};
use margay_types::{Ballot, GroupId, Index, NodeId, Rules};
use margay_wire::admin::placement::{
    Actual, Edit, GroupsOn, Placement, PlacementList, PlacementsEdit, PlacementsRead, SettingPut,
    Wanted,
};
use margay_wire::admin::system::{Creation, DirectoryGroup};
use margay_wire::admin::{ClusterSetting, Keyspace, NodeRow};
use serde::{Deserialize, Serialize};

/// The part of group 0's state that holds the placements of the groups and the cluster-wide settings.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Placements {
    /// The placement of each group, by group id.
    groups: shared::Map<u32, (Wanted, Actual)>,
    /// The index of the last entry that replaced a node, by giving its node number to a new data directory.
    replaced: Index,
    /// The cluster-wide settings that have been set, by name.
    settings: shared::Map<String, u64>,
}

impl Placements {
    /// Returns the initial state. `initial_rules` is the cluster version with which the cluster was formed.
    ///
    /// Versions before `Rules::MEMBERS` cannot move replicas. In a cluster that was formed with such a version, the
    /// setting `dead_after` starts as `never`. Otherwise an upgrade would start to move replicas off dead nodes,
    /// although no operator asked for that.
    pub(super) fn new(initial_rules: Rules) -> Self {
        let mut settings = shared::Map::new();
        if initial_rules < Rules::MEMBERS {
            let name = ClusterSetting::DEAD_AFTER.name.to_owned();
            settings.insert(name, ClusterSetting::NEVER);
        }
        Self {
            groups: shared::Map::new(),
            replaced: Index::ZERO,
            settings,
        }
    }

    /// Removes the placement of a deleted group.
    pub(super) fn remove_group(&mut self, group: GroupId) {
        self.groups.remove(&group.number());
    }
}

/// Returns the unconfirmed placement of a group that still has the members with which it was created. All of them are
/// voters, so the second number in `counts` (the non-voting members) is 0.
fn initial_placement(creation: &Creation) -> (Wanted, Actual) {
    let (mut wanted, mut actual) = (Wanted::default(), Actual::default());
    let members = creation.members.iter();
    actual.voters = members.map(|it| (it.replica, it.node)).collect();
    wanted.at = creation.created;
    wanted.members = actual.members();
    wanted.counts = (u16::try_from(actual.voters.len()).unwrap_or(u16::MAX), 0);
    (wanted, actual)
}

impl System {
    /// Returns the wanted and actual members of a group, or `None` if the group does not exist. Without a stored
    /// placement, group 0 gets an empty one, and any other group gets its initial one.
    fn wanted_and_actual(&self, group: GroupId) -> Option<(Wanted, Actual)> {
        let known = self.placements.groups.get(&group.number()).cloned();
        let initial = || self.groups.get(&group.number()).map(initial_placement);
        let of_group_0 = || (group == GroupId::SYSTEM).then(Default::default);
        known.or_else(initial).or_else(of_group_0)
    }

    /// Returns the highest number of forced recoveries that any group of `keyspace` has reported.
    pub(super) fn recovery_count_of(&self, keyspace: &Keyspace) -> usize {
        let groups = keyspace.groups.iter();
        let known = groups.filter_map(|group| self.placements.groups.get(&group.number()));
        let counts = known.map(|(_, actual)| actual.revision.history.recoveries().len());
        counts.max().unwrap_or(0)
    }

    fn all_groups(&self) -> impl Iterator<Item = GroupId> {
        let others = self.groups.iter().map(|(_, creation)| creation.group);
        std::iter::once(GroupId::SYSTEM).chain(others)
    }

    /// Stores the placements of a new keyspace's groups as confirmed, so that these groups need not be asked for their
    /// members. `replicas` is the wanted number of voters, and `ballot` identifies the last forced recovery of group 0.
    ///
    /// A placement counts as confirmed while `made_for` names the last forced recoveries of group 0 and of the group
    /// itself. A new group has had none, so it gets the default ballot.
    pub(super) fn confirm_placements(
        &mut self,
        keyspace: &Keyspace,
        replicas: u16,
        ballot: Ballot,
    ) {
        for group in &keyspace.groups {
            if let Some((mut wanted, actual)) = self.wanted_and_actual(*group) {
                wanted.made_for = Some((ballot, Ballot::default()));
                wanted.counts.0 = replicas;
                let groups = &mut self.placements.groups;
                groups.insert(group.number(), (wanted, actual));
            }
        }
    }

    /// Stores the node table that the entry at `index` has produced. If a node has been replaced by one with a new data
    /// directory, its replicas are lost, and are marked to be created again.
    pub(super) fn change_table(&mut self, table: Table, index: Index) {
        let before = self.table().rows;
        let is_replacement = |new: &&NodeRow| {
            before.iter().any(|row| row.node == new.node)
                && before.iter().all(|row| row.incarnation != new.incarnation)
        };
        for row in table.live_rows().filter(is_replacement) {
            self.mark_for_renewal(row.node, index);
        }
        self.put_table(table);
    }

    /// Adds `node` to `Wanted::renew`, the list of nodes that need a new replica. Does so for group 0, and for each
    /// group that has or wants a member on `node`. Also sets `is_open`, which marks a change as in progress.
    fn mark_for_renewal(&mut self, node: NodeId, index: Index) {
        self.placements.replaced = index;
        for group in self.all_groups().collect::<Vec<_>>() {
            if let Some((mut wanted, actual)) = self.wanted_and_actual(group)
                && (wanted.members.has(node)
                    || actual.nodes().any(|it| it == node)
                    || group == GroupId::SYSTEM)
            {
                wanted.renew.retain(|other| *other != node);
                wanted.renew.push(node);
                (wanted.at, wanted.is_open) = (index, true);
                let groups = &mut self.placements.groups;
                groups.insert(group.number(), (wanted, actual));
            }
        }
    }

    /// Returns a group's entry for the cluster map that clients receive. The entry lists the actual members. Its
    /// `incarnation` is the number of the group's forced recoveries.
    pub(super) fn map_entry_of(&self, creation: &Creation) -> DirectoryGroup {
        let known = self.placements.groups.get(&creation.group.number());
        let (mut members, recovery_count): (Vec<NodeId>, _) = match known {
            Some((_, actual)) => (
                actual.members().nodes().collect(),
                actual.revision.history.recoveries().len(),
            ),
            None => (creation.members.iter().map(|it| it.node).collect(), 0),
        };
        members.sort_unstable();
        DirectoryGroup {
            group: creation.group,
            incarnation: u32::try_from(recovery_count).unwrap_or(u32::MAX),
            members,
        }
    }

    fn placement_of(&self, group: GroupId) -> Option<Placement> {
        let mut placement = Placement::default();
        placement.group = group;
        (placement.wanted, placement.actual) = self.wanted_and_actual(group)?;
        let creation = self.groups.get(&group.number());
        let stamp = creation.and_then(|creation| self.stamps.get(&creation.keyspace));
        placement.stamp = stamp.copied().unwrap_or_default();
        placement.machine = creation.map(|it| (it.machine.clone(), it.machine_version));
        Some(placement)
    }
}

impl Apply<PlacementsEdit> for System {
    type Output = ();
    const SINCE: u32 = 6;

    /// Applies the edits in order:
    ///
    /// * `Want` sets the wanted members, and `Close` records that the group has reached them. Both name the value of
    ///   `Wanted::at` on which they are based, and are ignored if it has changed since.
    /// * `Note` sets the actual members if its report is newer than the stored one. `Reset` sets them unconditionally.
    /// * `ReplicaTarget` and `PreferredLeader` set a policy of the group (see `policies`).
    fn apply(&mut self, commit: Commit<PlacementsEdit>, context: &mut Context<Self>) {
        let has_policies = context.version() >= policies::VERSION;
        for (group, edit) in commit.command.0 {
            let Some((mut wanted, mut actual)) = self.wanted_and_actual(group) else {
                continue;
            };
            match edit {
                Edit::Want(new) if new.at == wanted.at => {
                    wanted = new;
                    wanted.at = commit.index;
                }
                Edit::Note(new) if new.rank() > actual.rank() => actual = new,
                Edit::Reset(new) => actual = new,
                Edit::Close(at) if at == wanted.at => {
                    (wanted.is_open, wanted.undo) = (false, None);
                    wanted.renew.clear();
                }
                Edit::ReplicaTarget(target) if has_policies => {
                    self.policies
                        .set_replica_target(group, target, commit.index);
                }
                Edit::PreferredLeader(node) if has_policies => {
                    self.policies
                        .set_preferred_leader(group, node, commit.index);
                }
                Edit::Want(_) | Edit::Note(_) | Edit::Close(_) | _ => continue,
            }
            let groups = &mut self.placements.groups;
            groups.insert(group.number(), (wanted, actual));
        }
    }
}

impl Apply<SettingPut> for System {
    type Output = ();
    const SINCE: u32 = 6;

    fn apply(&mut self, commit: Commit<SettingPut>, _: &mut Context<Self>) {
        let SettingPut(name, value) = commit.command;
        self.placements.settings.remove(&name);
        if let Some(value) = value {
            self.placements.settings.insert(name, value);
        }
    }
}

impl Answer<PlacementsRead> for System {
    type Output<'a> = PlacementList;

    /// Returns the requested placements, together with the node table and the settings.
    ///
    /// `list.reshaped` is the index of the last entry that created or deleted a keyspace, or replaced a node. If the
    /// query has a `reshaped` value that does not match it, the caller is out of date and gets all groups.
    fn answer(&self, query: PlacementsRead, _: &View) -> PlacementList {
        let mut list = PlacementList::default();
        list.reshaped = self.last_change().max(self.placements.replaced);
        list.next_group = self.next_group_id();
        list.founder_count = u16::try_from(self.initial_nodes.len()).unwrap_or(u16::MAX);
        list.rows = self.table().rows;
        let settings = self.placements.settings.iter();
        list.settings = settings.map(|(name, it)| (name.clone(), *it)).collect();
        let groups = match query.reshaped {
            Some(known) if known != Some(list.reshaped) => self.all_groups().collect(),
            Some(_) | None => query.groups,
        };
        let groups = groups.into_iter();
        list.placements = groups.filter_map(|it| self.placement_of(it)).collect();
        list
    }
}

impl Answer<GroupsOn> for System {
    type Output<'a> = Vec<(GroupId, Index)>;

    fn answer(&self, GroupsOn(node): GroupsOn, _: &View) -> Vec<(GroupId, Index)> {
        let is_on_node = |creation: &&Creation| {
            let record = self.wanted_and_actual(creation.group);
            record.is_some_and(|(wanted, it)| wanted.members.has(node) && it.members().has(node))
        };
        let creations = self.groups.iter().map(|(_, creation)| creation);
        let on_node = creations.filter(is_on_node);
        on_node.map(|it| (it.group, it.created)).collect()
    }
}
