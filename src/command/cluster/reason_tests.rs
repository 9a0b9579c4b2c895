//! Tests the problems of small clusters, and their texts.

use super::super::samples::{NodeAnswer, ONE, TWO, down, group, snapshot, up};
use super::*;
use margay_wire::admin::{GroupStatus, HealthReason, ReplicaRole};

fn found(snapshot: &ClusterSnapshot) -> Vec<Reason> {
    reasons(snapshot, &GroupOverview::all(snapshot))
}

#[test]
fn a_group_without_a_quorum_names_who_is_there_and_who_is_missing() {
    let one = up(ONE, vec![group(1, ReplicaRole::Candidate, 5, 5)]);
    let reasons = found(&snapshot(&[1], one, down()));
    let [_, reason] = &reasons[..] else {
        panic!("{reasons:?}")
    };
    assert_eq!(
        (reason.code, reason.group, &reason.node),
        (305, Some(1), &None)
    );
    assert_eq!(
        reason.text,
        "needs 2 of 2 voters, has node 1 (n1:7400) only; missing: node 2 (n2:7400)"
    );
}

#[test]
fn a_group_whose_voters_answer_and_do_not_elect_is_told_apart() {
    let follower = |node| up(node, vec![group(1, ReplicaRole::Follower, 5, 5)]);
    let reasons = found(&snapshot(&[1], follower(ONE), follower(TWO)));
    let [reason] = &reasons[..] else {
        panic!("{reasons:?}")
    };
    assert_eq!((reason.code, reason.group), (304, Some(1)));
    assert!(
        reason.text.starts_with("2 of 2 voters answer"),
        "{}",
        reason.text
    );
}

/// Both answer, but one of them forgot what it acknowledged. So an operator has to decide.
#[test]
fn a_group_with_too_few_whole_voters_points_to_the_recovery() {
    let follower = |node| up(node, vec![group(1, ReplicaRole::Follower, 5, 5)]);
    let NodeAnswer::Up(mut status) = follower(TWO) else {
        unreachable!()
    };
    status.health.push(HealthReason {
        code: Code::ReplicaForgot.number(),
        since_ms: 5,
        shard: None,
        group: Some(GroupId::new(1)),
        text: "node 1 remembers entry 7".to_owned(),
    });
    let reasons = found(&snapshot(&[1], follower(ONE), NodeAnswer::Up(status)));
    let codes: Vec<u16> = reasons.iter().map(|it| it.code).collect();
    assert_eq!(codes, [204, 305]);
    assert_eq!(reasons[0].text, "node 1 (n1:7400) remembers entry 7");
    let text = &reasons[1].text;
    assert!(
        text.contains("has 1: see `margay recover plan 1`"),
        "{text}"
    );
}

/// Look at the number of lines: one for the pair of nodes, however many groups they share.
#[test]
fn a_member_that_its_leader_does_not_hear_is_named_once_for_all_groups() {
    let leader = |number, silent_ms| {
        let mut replica = group(number, ReplicaRole::Leader, 5, 5);
        replica.members[1].silent_ms = Some(silent_ms);
        replica
    };
    let followers = [1, 2, 3].map(|number| group(number, ReplicaRole::Follower, 5, 5));
    let leaders: Vec<GroupStatus> = vec![leader(1, 7_000), leader(2, 9_000), leader(3, 60)];
    let reasons = found(&snapshot(
        &[1, 2, 3],
        up(ONE, leaders),
        up(TWO, followers.to_vec()),
    ));
    let [reason] = &reasons[..] else {
        panic!("{reasons:?}")
    };
    assert_eq!((reason.code, reason.since_ms), (407, Some(9_000)));
    assert_eq!(reason.node.as_deref(), Some("n1:7400"));
    assert!(
        reason
            .text
            .contains("leads 2 groups; node 2 (n2:7400) is up"),
        "{}",
        reason.text
    );
}

#[test]
fn a_node_that_has_lost_everything_or_has_just_returned_is_not_healthy() {
    let one = || {
        let groups = [0, 1, 2].map(|number| group(number, ReplicaRole::Leader, 5, 5));
        up(ONE, groups.to_vec())
    };
    let codes_with = |two: Vec<GroupStatus>| -> Vec<(u16, Option<u32>)> {
        let reasons = found(&snapshot(&[0, 1, 2], one(), up(TWO, two)));
        reasons.iter().map(|it| (it.code, it.group)).collect()
    };
    let follower = |number| group(number, ReplicaRole::Follower, 5, 5);
    let waiting = |number| GroupStatus {
        leader: None,
        ..follower(number)
    };
    assert_eq!(codes_with([0, 1, 2].map(follower).to_vec()), []);
    assert_eq!(codes_with([0, 1, 2].map(waiting).to_vec()), [(217, None)]);
    assert_eq!(codes_with(Vec::new()), [(213, Some(0))]);
}

/// Node 1 leads group 1, and has not heard from node 2 for this long.
fn leader_that_waits(silent_ms: u64) -> NodeAnswer {
    let mut replica = group(1, ReplicaRole::Leader, 5, 5);
    replica.members[1].silent_ms = Some(silent_ms);
    up(ONE, vec![replica])
}

fn reporting(mut node: NodeAnswer, code: Code, group: Option<GroupId>) -> NodeAnswer {
    if let NodeAnswer::Up(status) = &mut node {
        status.health.push(HealthReason {
            code: code.number(),
            since_ms: 5,
            shard: None,
            group,
            text: String::new(),
        });
    }
    node
}

fn codes(one: NodeAnswer, two: NodeAnswer) -> Vec<u16> {
    let reasons = found(&snapshot(&[1], one, two));
    reasons.iter().map(|reason| reason.code).collect()
}

#[test]
fn a_voter_whose_node_is_up_without_a_replica_is_named_once_unless_it_is_being_born() {
    let empty = || up(TWO, Vec::new());
    assert_eq!(codes(leader_that_waits(300), empty()), [0; 0]);
    assert_eq!(codes(leader_that_waits(5_000), empty()), [241]);
    let lost = reporting(empty(), Code::LostReplica, Some(GroupId::new(1)));
    assert_eq!(codes(leader_that_waits(5_000), lost), [213]);
}

#[test]
fn a_disk_that_hangs_is_not_taken_for_a_fault_of_the_network() {
    let follower = |node| up(node, vec![group(1, ReplicaRole::Follower, 5, 5)]);
    let hung = || reporting(follower(TWO), Code::DiskHangs, None);
    assert_eq!(codes(leader_that_waits(5_000), hung()), [240]);
    assert_eq!(codes(follower(ONE), hung()), [240, 305]);
    let complaining = || {
        let mut leader = reporting(leader_that_waits(0), Code::MemberBehind, None);
        if let NodeAnswer::Up(status) = &mut leader {
            status.health[0].text = "node 2 is 9 entries behind in 1 group".to_owned();
        }
        leader
    };
    assert_eq!(codes(complaining(), hung()), [240]);
    assert_eq!(codes(complaining(), follower(TWO)), [217]);
}

#[test]
fn a_member_whose_node_is_down_is_named_by_its_node_alone() {
    let mut replica = group(1, ReplicaRole::Leader, 5, 5);
    replica.members[1].silent_ms = Some(60_000);
    let reasons = found(&snapshot(&[1], up(ONE, vec![replica]), down()));
    let codes: Vec<u16> = reasons.iter().map(|reason| reason.code).collect();
    assert_eq!(codes, [141]);
}

#[test]
fn reasons_that_differ_in_their_group_only_are_one_row() {
    let reason = |group, text: &str| Reason {
        group,
        ..Reason::new(Code::NoQuorum, text.to_owned())
    };
    let mut reasons: Vec<Reason> = (1..=10).map(|group| reason(Some(group), "a")).collect();
    reasons.push(reason(Some(11), "b"));
    reasons.push(reason(None, "a"));
    let rows = rows(&reasons);
    assert_eq!(
        rows[0],
        [
            "M305",
            "a group has no quorum",
            "groups 1 2 3 4 5 6 7 8 and 2 more",
            "a"
        ]
    );
    assert_eq!(rows[1][2..], ["group 11", "b"]);
    assert_eq!(rows[2][2..], ["", "a"]);
}

#[test]
fn a_row_says_where_and_for_how_long_and_not_the_title_twice() {
    let reason = Reason {
        node: Some("n2:7400".to_owned()),
        node_number: Some(2),
        shard: Some(3),
        since_ms: Some(41_700),
        ..Reason::new(
            Code::Unreachable,
            format!("{}: so", Code::Unreachable.title()),
        )
    };
    let unknown = Reason {
        code: 999,
        ..reason.clone()
    };
    assert_eq!(
        rows(&[reason])[0],
        [
            "M141",
            "the node cannot be reached",
            "node 2 (n2:7400) shard 3",
            "so, for 41s"
        ]
    );
    assert_eq!(rows(&[unknown])[0][1], "", "a code of a later version");
}

#[test]
fn a_time_is_read_in_the_units_that_matter() {
    for (milliseconds, text) in [(0, "0ms"), (999, "999ms"), (61_700, "1m 1s")] {
        assert_eq!(time(milliseconds), text);
    }
}

#[test]
fn a_node_without_its_log_is_named_also_while_group_0_has_no_leader() {
    let follower = up(ONE, vec![group(0, ReplicaRole::Follower, 5, 5)]);
    let reasons = found(&snapshot(&[0], follower, up(TWO, Vec::new())));
    assert_eq!(
        reasons.iter().map(|it| it.code).collect::<Vec<_>>(),
        [213, 305]
    );
}
