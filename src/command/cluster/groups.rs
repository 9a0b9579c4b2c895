//! Derives the state of each Raft group from the reports of the nodes. Each node reports only on its own replica.
//!
//! * The list of members comes from the leader, or else from the most up-to-date replica. The last resort is the
//!   cluster map, which lists the nodes of each group.
//! * The state of each member comes from its own node, and is unknown if that node does not answer.
//! * The state of the group depends mainly on whether it has a leader, and on how many voters answer.
//!
//! A replica normally counts as the leader only if it reports that role itself, because the followers' view may be
//! outdated. The exception is a leader that cannot be asked: this host may reach the cluster through forwarded ports,
//! none of which leads to the leader's node. Then the leader that the followers name is accepted.

use super::snapshot::ClusterSnapshot;
use margay_machine::Stopped;
use margay_types::{GroupId, Index, NodeId, ReplicaNumber, Term};
use margay_wire::admin::{GroupStatus, Keyspace, MapGroup, MemberStatus, MemberType, ReplicaRole};
use serde::Serialize;
use std::collections::BTreeMap;

/// The name of the state machine of group 0 (the metadata group), as shown in lists of groups.
const SYSTEM_MACHINE: &str = "system";

/// The state of a group.
#[derive(Debug)]
pub(crate) struct GroupOverview<'a> {
    pub(crate) group: GroupId,
    /// The name of the keyspace (a set of groups that run the same state machine) to which the group belongs. Empty for
    /// group 0.
    pub(crate) keyspace: &'a str,
    pub(crate) machine: &'a str,
    pub(crate) state: GroupState,
    /// The node of the leader; `None` if the group has no known leader.
    pub(crate) leader: Option<NodeId>,
    /// The highest term that any replica reports.
    pub(crate) term: Term,
    /// The highest commit index that any replica reports.
    pub(crate) commit: Index,
    /// The number of open client sessions.
    pub(crate) sessions: u32,
    /// The members, sorted by node id.
    pub(crate) members: Vec<MemberOverview<'a>>,
}

/// The state of a group, from best to worst. If several apply, the group is in the worst of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupState {
    /// The group has a leader, and each member's node answers and has its replica.
    Ok,
    /// The group has a leader whose state machine runs. But a member's node does not answer or lacks the replica, or
    /// the member's machine has stopped.
    Degraded,
    /// A quorum of voters answers and has the replica, but the group has no known leader.
    NoLeader,
    /// The state machine of the leader has stopped, or that of any replica while there is no leader.
    Stopped,
    /// There is no known leader, and fewer than a quorum of voters answer and have the replica.
    NoQuorum,
}

/// The state of a member.
#[derive(Debug)]
pub(crate) struct MemberOverview<'a> {
    pub(crate) node: NodeId,
    /// The number that identifies the member's replica within the group. `None` if the member is known only from the
    /// cluster map.
    pub(crate) replica: Option<ReplicaNumber>,
    pub(crate) member_type: MemberType,
    /// The report of the member's own node; `None` if that node does not answer or has no such replica.
    pub(crate) status: Option<&'a GroupStatus>,
    /// The highest index that the leader knows to be on the member's disk.
    pub(crate) match_index: Option<Index>,
    /// The time since the member last acknowledged the leader, in milliseconds.
    pub(crate) silent_ms: Option<u64>,
    /// The number of committed entries that this member has not applied yet, measured against the group's `commit`.
    pub(crate) lag_entries: Option<u64>,
}

/// The reports about one group, from all nodes that answer.
type ReplicaReports<'a> = Vec<(NodeId, &'a GroupStatus)>;

impl<'a> GroupOverview<'a> {
    /// Returns the state of all groups of the cluster, ordered by id.
    pub(crate) fn all(snapshot: &'a ClusterSnapshot) -> Vec<Self> {
        let mut reports: BTreeMap<GroupId, ReplicaReports<'a>> = BTreeMap::new();
        for (node, status) in snapshot.up() {
            for group in &status.groups {
                reports
                    .entry(group.group)
                    .or_default()
                    .push((node.node, group));
            }
        }
        let mut keyspaces: BTreeMap<GroupId, &'a Keyspace> = BTreeMap::new();
        for keyspace in &snapshot.map.keyspaces {
            keyspaces.extend(keyspace.groups.iter().map(|group| (*group, keyspace)));
        }
        let groups = snapshot.map.groups.iter();
        groups
            .map(|group| {
                let reports = reports.remove(&group.group).unwrap_or_default();
                let mut overview = Self::new(group, keyspaces.get(&group.group).copied(), &reports);
                // If no forwarded port leads to the leader's node, accept the leader that the followers name.
                let mut named_leaders = reports.iter().filter_map(|(_, replica)| replica.leader);
                let unreachable_leader = named_leaders.find(|node| snapshot.is_out_of_reach(*node));
                overview.leader = overview.leader.or(unreachable_leader);
                overview.state = overview.state();
                overview
            })
            .collect()
    }

    /// Builds the overview from the reports. `state` gets a placeholder, which `all` replaces once the leader is
    /// settled.
    fn new(
        group: &'a MapGroup,
        keyspace: Option<&'a Keyspace>,
        reports: &ReplicaReports<'a>,
    ) -> Self {
        let is_leader =
            |(_, replica): &&(NodeId, &GroupStatus)| replica.role == ReplicaRole::Leader;
        let leader = reports
            .iter()
            .filter(is_leader)
            .max_by_key(|(_, it)| it.term);
        let members = reports.iter().filter(|it| !is_removed(it, group, reports));
        let freshest = leader.or_else(|| members.max_by_key(|(_, it)| (it.term, it.commit)));
        let commit = reports.iter().map(|(_, it)| it.commit).max();
        let commit = commit.unwrap_or_default();
        let mut members = match freshest {
            Some((_, freshest)) => members_from_report(freshest, reports),
            None => members_from_map(group),
        };
        for member in &mut members {
            member.lag_entries = member.status.map(|it| commit.since(it.applied));
        }
        members.sort_by_key(|member| member.node);
        Self {
            group: group.group,
            keyspace: keyspace.map_or("", |keyspace| keyspace.name.as_str()),
            machine: match keyspace {
                Some(keyspace) => &keyspace.machine,
                None if group.group == GroupId::SYSTEM => SYSTEM_MACHINE,
                None => "",
            },
            state: GroupState::Ok,
            leader: leader.map(|(node, _)| *node),
            term: reports
                .iter()
                .map(|(_, it)| it.term)
                .max()
                .unwrap_or_default(),
            commit,
            sessions: freshest.map_or(0, |(_, it)| it.sessions),
            members,
        }
    }

    fn state(&self) -> GroupState {
        let has_leader = self.leader.is_some();
        let is_leader = |member: &&MemberOverview| self.leader.is_none_or(|it| it == member.node);
        let is_impaired = |member: &MemberOverview| member.status.is_none() || member.has_stopped();
        if !has_leader && self.voters_present().count() < self.quorum() {
            GroupState::NoQuorum
        } else if self
            .members
            .iter()
            .filter(is_leader)
            .any(MemberOverview::has_stopped)
        {
            GroupState::Stopped
        } else if !has_leader {
            GroupState::NoLeader
        } else if self.members.iter().any(is_impaired) {
            GroupState::Degraded
        } else {
            GroupState::Ok
        }
    }

    /// Returns the members that vote.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &MemberOverview<'a>> {
        self.members
            .iter()
            .filter(|member| member.member_type == MemberType::Active)
    }

    /// Returns the voters whose nodes answer and have the replica.
    pub(crate) fn voters_present(&self) -> impl Iterator<Item = &MemberOverview<'a>> {
        self.voters().filter(|member| member.status.is_some())
    }

    /// Returns the number of voters that form a quorum.
    pub(crate) fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Returns whether the state machine of any member has stopped.
    pub(crate) fn has_stopped_replica(&self) -> bool {
        self.members.iter().any(MemberOverview::has_stopped)
    }
}

impl MemberOverview<'_> {
    /// Returns whether the member's state machine has stopped. A replica also reports `stopped` while it is loading its
    /// machine from a checkpoint, but that does not count.
    fn has_stopped(&self) -> bool {
        let reason = self.status.and_then(|it| it.stopped.as_ref());
        reason.is_some_and(|it| it != Stopped::BEING_BUILT)
    }
}

impl GroupState {
    /// Returns the word by which this state is shown to the user.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Degraded => "degraded",
            Self::NoLeader => "not-led",
            Self::Stopped => "stopped",
            Self::NoQuorum => "no-quorum",
        }
    }
}

/// Returns whether the replica that `node` reports as `own` was removed from its group, according to the cluster map or
/// to another report. The replica itself may not know that, and then reports an outdated configuration.
fn is_removed(
    (node, own): &(NodeId, &GroupStatus),
    group: &MapGroup,
    reports: &ReplicaReports<'_>,
) -> bool {
    // Replica numbers are assigned in increasing order. So a configuration with a higher number than any in `own` was
    // made after this replica joined. If that configuration lacks the replica, the replica was removed.
    let supersedes = |other: &GroupStatus| {
        let max_number = |it: &GroupStatus| it.members.iter().map(|it| it.replica).max();
        max_number(other) > max_number(own).max(Some(own.replica))
            && other.members.iter().all(|it| it.replica != own.replica)
    };
    !group.members.contains(node) || reports.iter().any(|(_, other)| supersedes(other))
}

/// Returns the members according to the configuration that the replica `freshest` reports.
fn members_from_report<'a>(
    freshest: &GroupStatus,
    reports: &ReplicaReports<'a>,
) -> Vec<MemberOverview<'a>> {
    let member = |member: &MemberStatus| {
        // Match the replica number too. While a replica is being replaced, the configuration may have both the old and
        // the new replica on the same node.
        let mut reports = reports.iter();
        let own = reports.find(|(node, own)| (*node, own.replica) == (member.node, member.replica));
        MemberOverview {
            node: member.node,
            replica: Some(member.replica),
            member_type: member.member_type,
            status: own.map(|(_, own)| *own),
            match_index: member.match_index,
            silent_ms: member.silent_ms,
            lag_entries: None,
        }
    };
    freshest.members.iter().map(member).collect()
}

/// Returns the members according to the cluster map. This is the fallback if no member has reported on the group. All
/// members are then assumed to be voters, as they are in a new group.
fn members_from_map<'a>(group: &MapGroup) -> Vec<MemberOverview<'a>> {
    let member = |node: &NodeId| MemberOverview {
        node: *node,
        replica: None,
        member_type: MemberType::Active,
        status: None,
        match_index: None,
        silent_ms: None,
        lag_entries: None,
    };
    group.members.iter().map(member).collect()
}

/// The fields that the JSON reports of `margay group list` and `margay group show` have in common.
#[derive(Debug, Serialize)]
pub(crate) struct GroupSummary {
    pub(crate) group: u32,
    /// The keyspace of the group; empty for group 0.
    pub(crate) keyspace: String,
    pub(crate) machine: String,
    pub(crate) state: &'static str,
    pub(crate) leader: Option<u16>,
    pub(crate) leader_address: Option<String>,
    pub(crate) term: u32,
    pub(crate) commit: u64,
    pub(crate) sessions: u32,
}

impl GroupSummary {
    /// Summarizes `group`. The snapshot supplies the address of the leader.
    pub(crate) fn new(snapshot: &ClusterSnapshot, group: &GroupOverview<'_>) -> Self {
        Self {
            group: group.group.number(),
            keyspace: group.keyspace.to_owned(),
            machine: group.machine.to_owned(),
            state: group.state.label(),
            leader: group.leader.map(NodeId::number),
            leader_address: group.leader.map(|node| snapshot.address(node)),
            term: group.term.number(),
            commit: group.commit.number(),
            sessions: group.sessions,
        }
    }
}

#[cfg(test)]
#[path = "groups_tests.rs"]
mod tests;
