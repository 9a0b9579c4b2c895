//! Summarizes the state of a cluster from the reports of its nodes. The summary has a record for each node, totals for
//! the Raft groups, and the cluster's problems and warnings.

use super::groups::{GroupOverview, GroupState};
use super::reason::{Reason, own_reasons, reasons};
use super::snapshot::ClusterSnapshot;
use super::warning::Warning;
use margay_types::{GroupId, NodeId};
use margay_wire::admin::{MapNode, MemberType, SpaceMark, Status};
use serde::Serialize;
use std::collections::BTreeMap;

/// The state of a cluster, in the layout of the JSON output.
#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    pub(crate) cluster: String,
    pub(crate) nodes: Vec<NodeOverview>,
    pub(crate) groups: GroupsOverview,
    /// The problems of the cluster. Empty if the cluster is healthy.
    pub(crate) health: Vec<Reason>,
    pub(crate) warnings: Vec<Warning>,
}

/// The state of a node.
#[derive(Debug, Serialize)]
pub(crate) struct NodeOverview {
    pub(crate) node: u16,
    pub(crate) address: String,
    /// `ok`, `unwell` if the node reports problems or a leader reports it as behind, or `down`.
    pub(crate) state: String,
    /// The node's role in group 0 (the metadata group): `voter`, `passive` (a non-voter), `reserve` (a member without
    /// data), or empty if unknown.
    pub(crate) role: String,
    /// The number of shards (worker threads, each with its own log).
    pub(crate) shards: usize,
    pub(crate) replicas: u32,
    /// The number of groups that the node leads.
    pub(crate) leads: u32,
    /// The total number of committed entries that this node's replicas have not applied yet.
    pub(crate) lag_entries: u64,
    /// The number of client sessions in the groups that the node leads.
    pub(crate) sessions: u32,
    /// The number of requests from clients and operators since the node's process started.
    pub(crate) requests: u64,
    /// The number of requests that one shard of the node has forwarded to another.
    pub(crate) hopped_requests: u64,
    /// The state of the node's fullest log: `free` if it has enough space, `soft` or `hard` if it has reached that
    /// limit, or empty if unknown.
    pub(crate) space: String,
    pub(crate) up_ms: u64,
    pub(crate) version: String,
}

/// The state of all groups.
#[derive(Debug, Serialize)]
pub(crate) struct GroupsOverview {
    pub(crate) count: usize,
    /// Groups without a known leader.
    pub(crate) without_leader: Vec<u32>,
    /// Groups without a known leader in which fewer than a quorum of voters have reported their replica.
    pub(crate) without_quorum: Vec<u32>,
    /// Groups in which the state machine of at least one replica has stopped.
    pub(crate) stopped: Vec<u32>,
}

impl Overview {
    /// Builds the overview from the nodes' answers in `snapshot`.
    pub(crate) fn new(snapshot: &ClusterSnapshot) -> Self {
        let groups = GroupOverview::all(snapshot);
        let mut lag: BTreeMap<NodeId, u64> = BTreeMap::new();
        for member in groups.iter().flat_map(|group| &group.members) {
            *lag.entry(member.node).or_default() += member.lag_entries.unwrap_or_default();
        }
        let node = |node: &MapNode| match snapshot.status(node.node) {
            Some(status) => {
                let lag_entries = lag.get(&node.node).copied().unwrap_or_default();
                up_node_overview(snapshot, node, status, lag_entries)
            }
            None => down_node_overview(node),
        };
        Self {
            cluster: snapshot.map.cluster.to_string(),
            nodes: snapshot.map.nodes.iter().map(node).collect(),
            groups: GroupsOverview::new(&groups),
            health: reasons(snapshot, &groups),
            warnings: Warning::all(snapshot, &groups),
        }
    }

    /// Returns whether the cluster has no problems. Warnings do not count.
    pub(crate) fn is_healthy(&self) -> bool {
        self.health.is_empty()
    }
}

impl NodeOverview {
    /// Returns whether the node counts as up.
    pub(crate) fn is_up(&self) -> bool {
        self.state != DOWN
    }

    /// Formats `value` as a cell in this node's table row. Returns a dash instead if the node is down.
    pub(crate) fn cell(&self, value: impl ToString) -> String {
        if self.is_up() {
            value.to_string()
        } else {
            UNKNOWN_CELL.to_owned()
        }
    }
}

/// The value of `NodeOverview::state` for a node that counts as down, for example because it does not answer.
const DOWN: &str = "down";

/// Shown in a table when a value is unknown.
pub(crate) const UNKNOWN_CELL: &str = "-";

/// Formats a leader for the column LEADER of a table, as in `2 (n2:7400)`.
pub(crate) fn leader_cell(node: Option<u16>, address: Option<&str>) -> String {
    let known = node.zip(address);
    known.map_or(UNKNOWN_CELL.to_owned(), |(node, address)| {
        format!("{node} ({address})")
    })
}

impl GroupsOverview {
    fn new(groups: &[GroupOverview]) -> Self {
        let numbers_where = |predicate: &dyn Fn(&GroupOverview) -> bool| {
            let matching = groups.iter().filter(|group| predicate(group));
            matching.map(|group| group.group.number()).collect()
        };
        Self {
            count: groups.len(),
            without_leader: numbers_where(&|group| group.leader.is_none()),
            without_quorum: numbers_where(&|group| group.state == GroupState::NoQuorum),
            stopped: numbers_where(&|group| group.has_stopped_replica()),
        }
    }
}

/// Builds the record of a node that has answered with `status`.
fn up_node_overview(
    snapshot: &ClusterSnapshot,
    node: &MapNode,
    status: &Status,
    lag_entries: u64,
) -> NodeOverview {
    let space = status.shards.iter().map(|shard| shard.space).max();
    let state = if own_reasons(snapshot, node.node).next().is_none() {
        "ok"
    } else {
        "unwell"
    };
    NodeOverview {
        node: node.node.number(),
        address: node.address.clone(),
        state: state.to_owned(),
        role: role(node.node, status).to_owned(),
        shards: status.shards.len(),
        replicas: status.shards.iter().map(|shard| shard.replicas).sum(),
        leads: status.shards.iter().map(|shard| shard.leads).sum(),
        lag_entries,
        sessions: status.shards.iter().map(|shard| shard.sessions).sum(),
        requests: status.shards.iter().map(|shard| shard.requests).sum(),
        hopped_requests: status
            .shards
            .iter()
            .map(|shard| shard.hopped_requests)
            .sum(),
        space: space.map_or("", space_label).to_owned(),
        up_ms: status.up_ms,
        version: status.version.clone(),
    }
}

/// Builds the record of a node that counts as down. Values that only the node could report are zero or empty.
fn down_node_overview(node: &MapNode) -> NodeOverview {
    NodeOverview {
        node: node.node.number(),
        address: node.address.clone(),
        state: DOWN.to_owned(),
        role: String::new(),
        shards: usize::from(node.shards),
        replicas: 0,
        leads: 0,
        lag_entries: 0,
        sessions: 0,
        requests: 0,
        hopped_requests: 0,
        space: String::new(),
        up_ms: 0,
        version: String::new(),
    }
}

/// Returns the label for the node's role in group 0, according to the node's own replica. The label is empty if
/// `status` does not show that role.
fn role(node: NodeId, status: &Status) -> &'static str {
    let system = status
        .groups
        .iter()
        .find(|group| group.group == GroupId::SYSTEM);
    let member = system.and_then(|group| group.members.iter().find(|member| member.node == node));
    member.map_or("", |member| member_label(member.member_type))
}

/// Returns the word by which a type of member is shown to the user.
pub(crate) const fn member_label(member: MemberType) -> &'static str {
    match member {
        MemberType::Active => "voter",
        MemberType::Passive => "passive",
        MemberType::Reserve => "reserve",
    }
}

const fn space_label(space: SpaceMark) -> &'static str {
    match space {
        SpaceMark::Free => "free",
        SpaceMark::Soft => "soft",
        SpaceMark::Hard => "hard",
    }
}

#[cfg(test)]
#[path = "overview_tests.rs"]
mod tests;
