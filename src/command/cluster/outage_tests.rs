//! Tests of what a failure would do.

use super::*;
use crate::cluster::samples::{NodeAnswer, ONE, TWO, down, group, map, up};
use crate::cluster::{Overview, samples};
use margay_types::mutant::Guard;
use margay_types::{ReplicaNumber, Revision, ShardId};
use margay_wire::admin::{
    HealthReason, JointVoters, MapNode, MemberStatus, NodeRow, NodeState, NodeTable, QuorumsReport,
    ReplicaRole,
};

const THREE: NodeId = NodeId::new(3);
const FOUR: NodeId = NodeId::new(4);
const GROUP: GroupId = GroupId::new(1);

/// These nodes vote in group 1, and the first has this role.
fn voting(count: u16, first: ReplicaRole) -> ClusterSnapshot {
    let mut snapshot = samples::snapshot(&[1], down(), down());
    let nodes: Vec<NodeId> = (1..=count).map(NodeId::new).collect();
    snapshot.map.groups[0].members.clone_from(&nodes);
    snapshot.map.nodes.clear();
    for node in nodes.iter().copied() {
        let mut replica = group(
            1,
            if node == ONE {
                first
            } else {
                ReplicaRole::Follower
            },
            9,
            9,
        );
        let member = |node: &NodeId| MemberStatus {
            node: *node,
            replica: ReplicaNumber::new(node.number()),
            ..replica.members[0]
        };
        replica.members = nodes.iter().map(member).collect();
        let mut seen = up(node, vec![replica]);
        if let NodeAnswer::Up(status) = &mut seen {
            status.up_ms = 9_000;
        }
        snapshot.answers.insert(node, seen);
        snapshot.quorums.insert(node, QuorumsReport::default());
        snapshot.map.nodes.push(MapNode {
            node,
            address: format!("n{node}:7400"),
            ..map(&[]).nodes[0].clone()
        });
    }
    snapshot
}

fn without(snapshot: &ClusterSnapshot, away: &[NodeId]) -> Option<Outage> {
    find_outages(snapshot, &GroupOverview::all(snapshot), away, |_, _| true).pop()
}

#[test]
fn a_voter_that_has_forgotten_counts_for_nothing() {
    let mut snapshot = voting(3, ReplicaRole::Follower);
    snapshot.answers.insert(THREE, down());
    assert_eq!(without(&snapshot, &[THREE]), None);
    let Some(NodeAnswer::Up(status)) = snapshot.answers.get_mut(&TWO) else {
        unreachable!("it is up")
    };
    let code = Code::ReplicaForgot.number();
    status.health.push(HealthReason {
        code,
        since_ms: 0,
        shard: None,
        group: Some(GROUP),
        text: String::new(),
    });
    let outage = without(&snapshot, &[THREE]).unwrap();
    assert!(outage.may_lose_writes && outage.needs_recovery);
    assert_eq!(
        (outage.connected_ready, outage.unready),
        (vec![ONE], vec![TWO])
    );
}

#[test]
fn a_broken_rule_of_outages_is_noticed() {
    let test = "cluster::outage::tests::a_voter_that_has_forgotten_counts_for_nothing";
    mutant::demand_noticed([Guard::of(Mutant::ForgetfulVoterCounted, test)]);
}

#[test]
fn one_of_two_voters_has_all_writes_and_no_quorum() {
    let outage = without(&voting(2, ReplicaRole::Follower), &[TWO]).unwrap();
    assert!(outage.needs_recovery && !outage.may_lose_writes);
}

#[test]
fn followers_that_cannot_reach_each_other_need_their_leader_and_health_says_so() {
    let mut snapshot = voting(3, ReplicaRole::Leader);
    assert!(Overview::new(&snapshot).is_healthy());
    snapshot
        .quorums
        .get_mut(&TWO)
        .unwrap()
        .silent
        .push((ShardId::FIRST, THREE));
    assert_eq!(without(&snapshot, &[TWO]), None);
    assert!(!without(&snapshot, &[ONE]).unwrap().needs_recovery);
    let reasons = Overview::new(&snapshot).health;
    assert_eq!(reasons[0].code, Code::PeerUnreachable.number());
    assert!(
        reasons[0]
            .text
            .contains("1 group would stop without node 1"),
        "{reasons:?}"
    );
}

#[test]
fn each_half_of_a_joint_configuration_needs_its_majority() {
    let mut snapshot = voting(5, ReplicaRole::Leader);
    assert_eq!(without(&snapshot, &[TWO, THREE]), None);
    let halves = [vec![ONE, TWO, THREE], vec![ONE, FOUR, NodeId::new(5)]];
    snapshot
        .quorums
        .get_mut(&ONE)
        .unwrap()
        .joint
        .push(JointVoters::new(GROUP, halves));
    assert_eq!(
        without(&snapshot, &[TWO, THREE]).unwrap().connected_ready,
        [ONE]
    );
    assert_eq!(without(&snapshot, &[TWO, FOUR]), None);
}

#[test]
fn the_voters_that_an_open_change_wants_count_too() {
    let mut snapshot = voting(3, ReplicaRole::Leader);
    assert_eq!(without(&snapshot, &[THREE, FOUR]), None);
    snapshot
        .quorums
        .get_mut(&ONE)
        .unwrap()
        .wanted
        .push((GROUP, vec![ONE, THREE, FOUR]));
    assert_eq!(
        without(&snapshot, &[THREE, FOUR]).unwrap().connected_ready,
        [ONE]
    );
    // The wanted voter does not answer, has nothing that could be lost, and counts once it runs.
    assert_eq!(without(&snapshot, &[THREE]).unwrap().unready, [FOUR]);
    snapshot.quorums.get_mut(&ONE).unwrap().wanted[0].1 = vec![FOUR];
    assert!(!without(&snapshot, &[FOUR]).unwrap().may_lose_writes);
    snapshot.quorums.get_mut(&ONE).unwrap().wanted[0].1 = vec![ONE, THREE, FOUR];
    snapshot.answers.insert(FOUR, up(FOUR, Vec::new()));
    assert_eq!(without(&snapshot, &[THREE]), None);
}

#[test]
fn a_zone_that_can_stop_a_group_and_a_drained_node_are_warned_of() {
    let warnings = |zones: [&str; 4], state, is_fourth_up: bool| {
        let mut snapshot = voting(3, ReplicaRole::Leader);
        let fourth = if is_fourth_up {
            up(FOUR, Vec::new())
        } else {
            down()
        };
        snapshot.answers.insert(FOUR, fourth);
        let row = |(node, zone): (u16, &str)| {
            let mut row = NodeRow::from(&MapNode {
                node: NodeId::new(node),
                ..snapshot.map.nodes[0].clone()
            });
            (row.zone, row.state) = (
                zone.to_owned(),
                if node == 2 { state } else { NodeState::Active },
            );
            row
        };
        snapshot.table = Some(NodeTable::new(
            Revision::default(),
            (1..).zip(zones).map(row).collect(),
        ));
        let warnings = Overview::new(&snapshot).warnings;
        Vec::from_iter(warnings.iter().map(ToString::to_string))
    };
    let codes = |zones, state| {
        let texts = warnings(zones, state, true).into_iter();
        Vec::from_iter(texts.map(|it| it[9..13].to_owned()))
    };
    let advice =
        [true, false].map(|it| warnings(["a", "a", "b", "c"], NodeState::Active, it).concat());
    assert!(advice[0].contains("rebalance --apply"), "{advice:?}");
    assert!(advice[1].contains("bring zone c back") && !advice[1].contains("rebalance"));
    assert_eq!(codes(["a", "a", "b", "c"], NodeState::Active), ["M370"]);
    assert_eq!(codes(["a", "b", "c", "a"], NodeState::Draining), ["M371"]);
    // No placement survives the loss of either of two zones.
    assert!(codes(["a", "a", "b", "b"], NodeState::Active).is_empty());
    assert!(codes([""; 4], NodeState::Active).is_empty());
}
