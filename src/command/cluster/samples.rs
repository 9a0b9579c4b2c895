//! Builds small clusters for the tests of code that evaluates a `ClusterSnapshot`.

use super::snapshot::ClusterSnapshot;
use margay_engine::codes::{Code, Failure};
use margay_types::{
    BootId, ClusterId, GroupId, Incarnation, Index, NodeId, ReplicaNumber, ShardId, Term,
};
use margay_wire::admin::{
    Formation, GroupStatus, Keyspace, LeaderHint, Map, MapGroup, MapNode, MemberStatus, MemberType,
    ReplicaRole, Status,
};
use std::collections::BTreeMap;

pub(crate) use super::snapshot::NodeAnswer;

pub(crate) const ONE: NodeId = NodeId::new(1);
pub(crate) const TWO: NodeId = NodeId::new(2);
const CLUSTER: ClusterId = ClusterId::new([0xab; 16]);

/// Returns a cluster map with two nodes. Both nodes are members of each of `groups`.
pub(crate) fn map(groups: &[u32]) -> Map {
    let node = |node: NodeId| MapNode {
        node,
        incarnation: Incarnation::new([1; 16]),
        address: format!("n{node}:7400"),
        shards: 1,
        shard_ports: Vec::new(),
    };
    Map {
        cluster: CLUSTER,
        version: Index::new(9),
        nodes: vec![node(ONE), node(TWO)],
        keyspaces: Vec::new(),
        groups: groups
            .iter()
            .map(|group| MapGroup {
                group: GroupId::new(*group),
                incarnation: 0,
                members: vec![ONE, TWO],
                // The tested code must ignore this hint, and go by the replica that reports itself as leader.
                leader: Some(LeaderHint {
                    node: TWO,
                    term: Term::new(1),
                }),
            })
            .collect(),
    }
}

/// Returns a keyspace that consists of `groups`, and uses the state machine named `map`.
pub(crate) fn keyspace(name: &str, groups: &[u32]) -> Keyspace {
    Keyspace {
        name: name.to_owned(),
        machine: "map".to_owned(),
        machine_version: 1,
        created: Index::new(3),
        groups: groups.iter().copied().map(GroupId::new).collect(),
    }
}

/// Returns the status of one replica of `group`. Both nodes are voters. The replica number is 1, a placeholder that
/// `up` fills in.
pub(crate) fn group(group: u32, role: ReplicaRole, commit: u64, applied: u64) -> GroupStatus {
    let member = |node: NodeId| MemberStatus {
        node,
        replica: ReplicaNumber::new(node.number()),
        member_type: MemberType::Active,
        match_index: None,
        silent_ms: None,
    };
    GroupStatus {
        group: GroupId::new(group),
        replica: ReplicaNumber::new(1),
        keyspace: String::new(),
        shard: ShardId::new(0),
        role,
        term: Term::new(1),
        leader: matches!(role, ReplicaRole::Follower).then_some(ONE),
        commit: Index::new(commit),
        applied: Index::new(applied),
        last: Index::new(commit),
        durable: Index::new(commit),
        checkpoint: Index::ZERO,
        sessions: 0,
        members: vec![member(ONE), member(TWO)],
        stopped: None,
    }
}

/// Returns the answer of a running node whose replicas are `groups`. Each replica with the placeholder number 1 gets
/// the node's number instead.
pub(crate) fn up(node: NodeId, mut groups: Vec<GroupStatus>) -> NodeAnswer {
    for group in groups.iter_mut().filter(|it| it.replica.number() == 1) {
        group.replica = ReplicaNumber::new(node.number());
    }
    NodeAnswer::Up(Box::new(Status {
        version: "0.1.0".to_owned(),
        incarnation: Incarnation::new([1; 16]),
        boot_id: BootId::new(1),
        formation: Formation::Member {
            cluster: CLUSTER,
            name: "prod".to_owned(),
            node,
        },
        address: format!("n{node}:7400"),
        up_ms: 5,
        shards: Vec::new(),
        groups,
        more_from: None,
        health: Vec::new(),
    }))
}

/// Returns the answer that stands for an unreachable node. Its text names the address of node 2.
pub(crate) fn down() -> NodeAnswer {
    let failure = Failure::new(Code::Unreachable)
        .with("node", "n2:7400")
        .with("reason", "connection refused");
    NodeAnswer::Down(failure)
}

/// Returns a snapshot of a cluster with `groups`. `one` and `two` are the answers of nodes 1 and 2.
pub(crate) fn snapshot(groups: &[u32], one: NodeAnswer, two: NodeAnswer) -> ClusterSnapshot {
    ClusterSnapshot {
        map: map(groups),
        answers: BTreeMap::from([(ONE, one), (TWO, two)]),
        alternate_addresses: BTreeMap::new(),
        history_conflicts: Vec::new(),
        quorums: BTreeMap::new(),
        services: BTreeMap::new(),
        table: None,
    }
}
