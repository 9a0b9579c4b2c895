//! Defines the commands and queries with which group 0 (the metadata group) stores where each Raft group has its
//! replicas.
//!
//! A group's *placement* has two parts. The *wanted* members are the nodes on which the group should have replicas. The
//! *actual* members are those that the group's leader last reported.
//!
//! The leader of group 0 chooses the wanted members, and writes its choice into these commands. Applying a command only
//! stores the choice. Replicas with different binaries therefore stay in agreement even if their placement algorithms
//! differ.
//!
//! A *keyspace* is a named set of groups. A *forced recovery* lets a group continue without its quorum, and changes its
//! members. Each recovery has a unique number, its *ballot*. A group's *history* is the list of its recoveries.

use super::changes::{Cause, Members};
use super::keyspace::KeyspaceCreated;
use super::node_table::NodeRow;
use super::slots::SpreadCreated;
use super::system::{CreateWithSettings, SystemCommand, SystemQuery};
use margay_types::{
    Ballot, GroupId, History, Index, NodeId, OperationId, ReplicaNumber, Revision, Stamp,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Returns the ballot of the last forced recovery in `history`, or the default ballot if there was none. Each further
/// recovery of a group has a greater ballot.
#[must_use]
pub fn last_ballot(history: &History) -> Ballot {
    let last = history.recoveries().last();
    last.map_or_else(Ballot::default, |recovery| recovery.ballot)
}

/// The members that a group should have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wanted {
    /// The version of this record: the log index at which group 0 last set it. An `Edit::Want` carries the version that
    /// it expects to replace. An `Edit::Close` leaves the version unchanged.
    pub at: Index,
    /// The last recovery ballots at the time when the members were chosen, as
    /// `(ballot of group 0, ballot of this group)`.
    ///
    /// The choice may be out of date if this field is `None`, or if either group has had a forced recovery since. The
    /// group is then asked for its actual members before any replica moves.
    pub made_for: Option<(Ballot, Ballot)>,
    /// The nodes that should have replicas.
    pub members: Members,
    /// The wanted size of the group, as `(voters, passive members)`. Passive members never vote. `members` is smaller
    /// while there are not enough suitable nodes.
    pub counts: (u16, u16),
    /// The nodes that have lost their replica of the group, because their data directory was replaced. Such a node
    /// needs a new replica if it is a wanted member.
    pub renew: Vec<NodeId>,
    /// Whether a change of members is in progress: the group has not yet reported that it has the wanted members.
    pub is_open: bool,
    /// The origin of the change in progress, as `(cause of the change, previous members, previous counts)`. It is used
    /// to cancel the change, if the cause allows that.
    pub undo: Option<(Cause, Members, (u16, u16))>,
}

impl Wanted {
    /// Returns the wanted members that still need a new replica, because they are in [`Self::renew`]. The other nodes
    /// in that list matter only if they become wanted members again.
    pub fn renewed(&self) -> impl Iterator<Item = NodeId> {
        self.renew
            .iter()
            .copied()
            .filter(|it| self.members.has(*it))
    }
}

/// The committed configuration that the leader of a group reported last. Until the first report, it lists the members
/// with which the group was created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Actual {
    /// The version of the configuration: the group's history of forced recoveries, and the configuration's log index.
    pub revision: Revision,
    /// The voters, sorted by replica number.
    pub voters: Vec<(ReplicaNumber, NodeId)>,
    /// The passive members, which never vote.
    pub passive: Vec<(ReplicaNumber, NodeId)>,
    /// The nodes whose replicas will become voters once they have caught up.
    pub learners: Vec<NodeId>,
}

impl Actual {
    /// Returns a key that orders the configurations of a group. A later configuration has a greater rank.
    #[must_use]
    pub fn rank(&self) -> (Ballot, Index) {
        (last_ballot(&self.revision.history), self.revision.index)
    }

    /// Returns the nodes of the voters and of the passive members.
    #[must_use]
    pub fn members(&self) -> Members {
        let nodes = |all: &[(ReplicaNumber, NodeId)]| all.iter().map(|(_, node)| *node).collect();
        Members::new(nodes(&self.voters), nodes(&self.passive))
    }

    /// Returns the nodes of all members, including learners. A node may appear twice.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        let non_learners = self.voters.iter().chain(&self.passive);
        let non_learners = non_learners.map(|(_, node)| *node);
        non_learners.chain(self.learners.iter().copied())
    }
}

/// The wanted and the actual members of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Placement {
    /// The id of the group.
    pub group: GroupId,
    /// The number that distinguishes the group from other groups that were given the same id.
    pub stamp: Stamp,
    /// The name of the group's state machine, and the version with which the group was created. `None` for group 0.
    pub machine: Option<(String, u32)>,
    /// The members that the group should have.
    pub wanted: Wanted,
    /// The members that the group has last reported.
    pub actual: Actual,
}

/// A command that creates a keyspace, with its replicas on the nodes that the leader of group 0 has chosen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspacePlace {
    /// The description of the keyspace to create ("found"): the operator's request, and the initial settings of the
    /// groups.
    pub found: CreateWithSettings,
    /// The ballot of the last forced recovery of group 0.
    pub ballot: Ballot,
    /// The number of voters that each group should have.
    pub replicas: u16,
    /// For each group, the nodes of its first members in the order of their replica numbers.
    pub members: Vec<Vec<NodeId>>,
}

impl KeyspacePlace {
    /// Creates a command whose `members` are empty. Until the caller fills them in, the command creates nothing, and
    /// can only return an existing keyspace.
    #[must_use]
    pub const fn new(found: CreateWithSettings, ballot: Ballot) -> Self {
        Self {
            found,
            ballot,
            replicas: 0,
            members: Vec::new(),
        }
    }
}

impl SystemCommand for KeyspacePlace {
    const OPERATION: OperationId = OperationId::new(16);
    type Output = KeyspaceCreated;
}

/// Like [`KeyspacePlace`], but spreads the keys evenly over the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyspacePlaceSpread(pub KeyspacePlace);

impl SystemCommand for KeyspacePlaceSpread {
    const OPERATION: OperationId = OperationId::new(17);
    type Output = SpreadCreated;
}

/// One change of a [`Placement`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Edit {
    /// Sets the wanted members. The edit is ignored if its [`Wanted::at`] differs from the stored one, which means that
    /// the wanted members have changed in the meantime.
    Want(Wanted),
    /// Stores the actual members that the group has reported. The edit is ignored unless their [`Actual::rank`] is
    /// greater than the stored one.
    Note(Actual),
    /// Ends the change of members in progress, because the group has its wanted members. The edit is ignored unless the
    /// given index equals the stored `Wanted::at`.
    Close(Index),
    /// Like `Note`, but ignores the rank. Forced recoveries can fork a group's history. This edit replaces a stored
    /// configuration that belongs to an abandoned fork.
    Reset(Actual),
    /// Sets or removes the group's entry in [`Policies::replica_targets`]. Requires cluster version 13.
    ReplicaTarget(Option<u16>),
    /// Sets the group's entry in [`Policies::preferred_leaders`]. Requires cluster version 13.
    PreferredLeader(NodeId),
}

/// A command that applies these edits in order. Edits of groups that do not exist are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementsEdit(pub Vec<(GroupId, Edit)>);

impl SystemCommand for PlacementsEdit {
    const OPERATION: OperationId = OperationId::new(18);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// A command that sets the cluster-wide setting with this name. `None` restores the default value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingPut(pub String, pub Option<u64>);

impl SystemCommand for SettingPut {
    const OPERATION: OperationId = OperationId::new(19);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// A query for the placements of some groups, or of all groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlacementsRead {
    /// The groups whose placements are requested.
    pub groups: Vec<GroupId>,
    /// Whether the answer covers all groups, instead of only `groups`:
    ///
    /// * `None`: it covers only `groups`.
    /// * `Some(None)`: it covers all groups.
    /// * `Some(Some(index))`: it covers all groups if the caller's copy is out of date. `index` is the
    ///   [`PlacementList::reshaped`] of that copy, and is compared with the current value.
    pub reshaped: Option<Option<Index>>,
}

impl PlacementsRead {
    /// Creates a query for `groups` only.
    #[must_use]
    pub const fn of(groups: Vec<GroupId>) -> Self {
        Self {
            groups,
            reshaped: None,
        }
    }
}

impl SystemQuery for PlacementsRead {
    const OPERATION: OperationId = OperationId::new(16);
    type Output = PlacementList;
}

/// The placements of groups, and the other data that the leader of group 0 needs to choose members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlacementList {
    /// The index of the last entry that created a keyspace, deleted a keyspace, or replaced a node's data directory.
    /// Such entries change placements without a [`PlacementsEdit`].
    pub reshaped: Index,
    /// The id that the next new group will get.
    pub next_group: u32,
    /// The number of nodes with which the cluster was formed.
    pub founder_count: u16,
    /// The table of the cluster's nodes, with one row for each current or former node.
    pub rows: Vec<NodeRow>,
    /// The cluster-wide settings that have been set, sorted by name.
    pub settings: Vec<(String, u64)>,
    /// The requested placements. The `actual` members of group 0 are left empty, because its replicas can read them
    /// from their own Raft configuration.
    pub placements: Vec<Placement>,
}

/// A query for the groups of which a node is both an actual and a wanted member. Each group is returned with the index
/// of the entry that created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsOn(pub NodeId);

impl SystemQuery for GroupsOn {
    const OPERATION: OperationId = OperationId::new(17);
    type Output = Vec<(GroupId, Index)>;
}

/// The placement policies of groups, which group 0 stores since cluster version 13. They persist when the members of a
/// group change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Policies {
    /// The index of the last entry that changed the policies.
    pub changed: Index,
    /// For each group, the number of voters to which it grows as nodes join. A group is not listed if an operator chose
    /// its number of voters, or if it was created before cluster version 13.
    pub replica_targets: BTreeMap<GroupId, u16>,
    /// For each group, the node that a rebalancing chose as its leader. The preference applies only while that node has
    /// a voting replica of the group.
    pub preferred_leaders: BTreeMap<GroupId, NodeId>,
}

/// A query for the [`Policies`]. It carries the [`Policies::changed`] of the caller's copy. The output is `None` if
/// that copy is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoliciesRead(pub Index);

impl SystemQuery for PoliciesRead {
    const OPERATION: OperationId = OperationId::new(18);
    type Output = Option<Policies>;
}
