//! Defines the commands and queries with which group 0 (the metadata group) stores where each group has its replicas.
//!
//! A group's *placement* has two parts. The *wanted* members are the nodes on which the group should have replicas. The
//! *actual* members are those that the group's leader last reported.
//!
//! The leader of group 0 chooses the wanted members, and writes its choice into these commands. Applying a command only
//! stores the choice. So the placement algorithm can be improved without a new cluster version.
//!
//! A *forced recovery* lets a group continue without its quorum, and changes its members. Each recovery has a unique
//! number, its *ballot*. A group's *history* is the list of its recoveries.

use super::changes::{Cause, Members};
use super::keyspace::KeyspaceCreated;
use super::node_table::NodeRow;
use super::slots::SpreadCreated;
use super::system::{KeyspaceFound, SystemCommand, SystemQuery};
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
    /// The index of the entry of group 0 that last changed the wanted members. In an `Edit::Want`, it is the index that
    /// the leader saw when it made the edit.
    pub at: Index,
    /// The last ballots of group 0 and of this group, in that order, when the members were chosen.
    ///
    /// If this is `None`, or if either group has been recovered since, the choice may be out of date. The group is then
    /// asked for its actual members before any replica moves.
    pub made_for: Option<(Ballot, Ballot)>,
    /// The nodes that should have replicas.
    pub members: Members,
    /// The wanted numbers of voters and of passive (non-voting) members. `members` has fewer as long as no node can
    /// take the missing replicas.
    pub counts: (u16, u16),
    /// The nodes whose data directory was replaced, so that their old replicas are lost.
    pub renew: Vec<NodeId>,
    /// Whether the change is still in progress: the group has not yet reported that it has these members.
    pub is_open: bool,
    /// The data for cancelling the current change: its cause, and the `members` and `counts` that were wanted before
    /// it.
    pub undo: Option<(Cause, Members, (u16, u16))>,
}

impl Wanted {
    /// Returns the nodes in [`Self::renew`] that are wanted members, and therefore need a new replica. The other nodes
    /// in that list matter only if they become wanted members again.
    pub fn renewed(&self) -> impl Iterator<Item = NodeId> {
        self.renew
            .iter()
            .copied()
            .filter(|it| self.members.has(*it))
    }
}

/// The committed configuration that the leader of a group reported last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Actual {
    /// The history of the group, and the log index of the configuration.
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
        let whole = self.voters.iter().chain(&self.passive);
        let whole = whole.map(|(_, node)| *node);
        whole.chain(self.learners.iter().copied())
    }
}

/// The wanted and the actual members of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Placement {
    /// The id of the group.
    pub group: GroupId,
    /// The group's stamp, which distinguishes it from other groups that were given the same id.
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
    /// The operator's request, and the settings with which the groups start.
    pub found: KeyspaceFound,
    /// The ballot of the last forced recovery of group 0.
    pub ballot: Ballot,
    /// The number of voters that each group should have.
    pub replicas: u16,
    /// For each group, the nodes of its first members in the order of their replica numbers.
    pub members: Vec<Vec<NodeId>>,
}

impl KeyspacePlace {
    /// Creates a command without members. Such a command can only return a keyspace that already exists.
    #[must_use]
    pub const fn new(found: KeyspaceFound, ballot: Ballot) -> Self {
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
    /// Stores the configuration that the group has reported. The edit is ignored unless it is later than the stored
    /// one.
    Note(Actual),
    /// Records that the group has reached its wanted members. The edit is ignored unless the index equals `Wanted::at`.
    Close(Index),
    /// Stores the configuration that the group has reported, even if it has a lower rank than the stored one. This is
    /// needed when forced recoveries have forked the group's history, and the stored configuration belongs to the fork
    /// that has ended.
    Reset(Actual),
    /// Sets or removes the group's entry in [`Policies::replica_targets`]. Requires rules (cluster version) 13.
    ReplicaTarget(Option<u16>),
    /// Sets the group's entry in [`Policies::preferred_leaders`]. Requires rules (cluster version) 13.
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
    /// Selects the groups in the answer:
    ///
    /// * `None`: only `groups`.
    /// * `Some(None)`: all groups.
    /// * `Some(Some(index))`: only `groups` if [`PlacementList::reshaped`] still equals `index`, and otherwise all
    ///   groups.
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
    /// The index of the last entry that changed placements without a [`PlacementsEdit`]: by creating or deleting a
    /// keyspace, or by replacing a node's data directory.
    pub reshaped: Index,
    /// The id that the next new group will get.
    pub next_group: u32,
    /// The number of nodes with which the cluster was formed.
    pub founder_count: u16,
    /// The rows of the node table, including those of nodes that are gone.
    pub rows: Vec<NodeRow>,
    /// The cluster-wide settings that have been set, sorted by name.
    pub settings: Vec<(String, u64)>,
    /// The requested placements. The placement of group 0 lists no actual members, because its replicas know those
    /// themselves.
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

/// The placement policies of groups, which group 0 stores since rules (cluster version) 13. They persist when the
/// members of a group change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Policies {
    /// The index of the last entry that changed the policies.
    pub changed: Index,
    /// The number of voters to which a group grows as nodes join. A group has no entry if an operator chose its number
    /// of voters, or if it was created under older rules.
    pub replica_targets: BTreeMap<GroupId, u16>,
    /// The node that a rebalancing chose to lead a group. The entry counts only while that node has a voting replica of
    /// the group.
    pub preferred_leaders: BTreeMap<GroupId, NodeId>,
}

/// A query for the [`Policies`]. The output is `None` if their [`Policies::changed`] equals this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoliciesRead(pub Index);

impl SystemQuery for PoliciesRead {
    const OPERATION: OperationId = OperationId::new(18);
    type Output = Option<Policies>;
}
