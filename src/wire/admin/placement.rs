//! What group 0 keeps about the members of each group: those that it wants, and those that the group last reported.
//!
//! The leader of group 0 makes all choices and writes them into these commands. Apply only stores them, so the choices
//! can improve without new rules.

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

/// The last ballot of a history. A descendant has a greater one than its prefixes.
#[must_use]
pub fn last_ballot(history: &History) -> Ballot {
    let last = history.recoveries().last();
    last.map_or_else(Ballot::default, |recovery| recovery.ballot)
}

/// The members that a group should have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Wanted {
    /// The entry of group 0 that last changed this. In an edit: the one that the leader saw.
    pub at: Index,
    /// The last ballots of group 0 and of the group when this was chosen. With other ones, or without, it may be out
    /// of date, and the group is asked first.
    pub made_for: Option<(Ballot, Ballot)>,
    /// The nodes.
    pub members: Members,
    /// The number of voters and of passive members. `members` has fewer while no node can take them.
    pub counts: (u16, u16),
    /// The nodes that have another data directory now, so that their replicas are lost.
    pub renew: Vec<NodeId>,
    /// The group has not said yet that it has these members.
    pub is_open: bool,
    /// The change that an operator can cancel, with the members and counts that were wanted before.
    pub undo: Option<(Cause, Members, (u16, u16))>,
}

impl Wanted {
    /// The members that need a new replica. The rest of [`Self::renew`] matters only if it is wanted again.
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
    /// The history of the group, and the index of the configuration.
    pub revision: Revision,
    /// The voters, by number.
    pub voters: Vec<(ReplicaNumber, NodeId)>,
    /// The members that never vote.
    pub passive: Vec<(ReplicaNumber, NodeId)>,
    /// The nodes whose replicas shall vote once they are filled.
    pub learners: Vec<NodeId>,
}

impl Actual {
    /// Of two configurations of a group, the later one has the greater rank.
    #[must_use]
    pub fn rank(&self) -> (Ballot, Index) {
        (last_ballot(&self.revision.history), self.revision.index)
    }

    /// The nodes of the voters and of the passive members.
    #[must_use]
    pub fn members(&self) -> Members {
        let nodes = |all: &[(ReplicaNumber, NodeId)]| all.iter().map(|(_, node)| *node).collect();
        Members::new(nodes(&self.voters), nodes(&self.passive))
    }

    /// The nodes of all members, learners included. A node may come twice.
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
    /// The group.
    pub group: GroupId,
    /// Its stamp.
    pub stamp: Stamp,
    /// Its machine, with the version that it was created with. Group 0 has none.
    pub machine: Option<(String, u32)>,
    /// What group 0 wants.
    pub wanted: Wanted,
    /// What the group has.
    pub actual: Actual,
}

/// Creates a keyspace on the nodes that the leader chose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyspacePlace {
    /// The request and the settings.
    pub found: KeyspaceFound,
    /// The last ballot of group 0.
    pub ballot: Ballot,
    /// The number of voters that each group should have.
    pub replicas: u16,
    /// For each group, the nodes of its first members in the order of their replica numbers.
    pub members: Vec<Vec<NodeId>>,
}

impl KeyspacePlace {
    /// A command without members, which only finds a keyspace that exists.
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
    /// This is wanted from now on, unless [`Wanted::at`] is another one by now.
    Want(Wanted),
    /// The group has reported this. It is ignored if a later one is known.
    Note(Actual),
    /// The group has the members that were wanted by this entry.
    Close(Index),
    /// The group has reported this from a fork of lower rank, and the known one has ended.
    Reset(Actual),
    /// Sets or removes the group's entry in [`Policies::replica_targets`]. It needs rules 13.
    ReplicaTarget(Option<u16>),
    /// Sets the group's entry in [`Policies::preferred_leaders`]. It needs rules 13.
    PreferredLeader(NodeId),
}

/// Changes placements, in this order. Edits of groups that do not exist are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementsEdit(pub Vec<(GroupId, Edit)>);

impl SystemCommand for PlacementsEdit {
    const OPERATION: OperationId = OperationId::new(18);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// Gives a setting of the cluster a value, or its default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingPut(pub String, pub Option<u64>);

impl SystemCommand for SettingPut {
    const OPERATION: OperationId = OperationId::new(19);
    const IS_UPKEEP: bool = true;
    type Output = ();
}

/// Asks for the placements of some groups, or of all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlacementsRead {
    /// The groups.
    pub groups: Vec<GroupId>,
    /// If this is given, and is not [`PlacementList::reshaped`], all groups are meant.
    pub reshaped: Option<Option<Index>>,
}

impl PlacementsRead {
    /// Asks for these groups only.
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

/// Placements, with all else that the leader of group 0 needs to choose members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PlacementList {
    /// The last entry that changed placements other than by a [`PlacementsEdit`].
    pub reshaped: Index,
    /// The id of the next group.
    pub next_group: u32,
    /// The number of nodes of the genesis.
    pub founder_count: u16,
    /// The table of nodes, tombstones included.
    pub rows: Vec<NodeRow>,
    /// The settings of the cluster that do not have their defaults, by name.
    pub settings: Vec<(String, u64)>,
    /// The placements. That of group 0 has no actual members: its replicas know them.
    pub placements: Vec<Placement>,
}

/// Asks for the groups that have a replica on a node and shall keep it, each with the entry that created it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupsOn(pub NodeId);

impl SystemQuery for GroupsOn {
    const OPERATION: OperationId = OperationId::new(17);
    type Output = Vec<(GroupId, Index)>;
}

/// The placement policies of groups, which group 0 stores since rules 13. They outlast changes of the members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Policies {
    /// The index of the last entry that changed the policies.
    pub changed: Index,
    /// The number of voters to which a group grows as nodes join. A group has no entry if an operator chose its
    /// number, or if it was created under older rules.
    pub replica_targets: BTreeMap<GroupId, u16>,
    /// The node that a rebalancing chose to lead a group. The entry counts only while that node has a voter.
    pub preferred_leaders: BTreeMap<GroupId, NodeId>,
}

/// Asks for the [`Policies`], unless their [`Policies::changed`] is this index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoliciesRead(pub Index);

impl SystemQuery for PoliciesRead {
    const OPERATION: OperationId = OperationId::new(18);
    type Output = Option<Policies>;
}
