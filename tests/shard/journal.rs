//! The log of a node tells what has happened, once and briefly.

use crate::client::{Client, GROUP, Told, formed, formed_by, keyspace, leader_of};
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::limits::{JOURNAL_COMMANDS_MAX, JOURNAL_LINES_MAX};
use margay_engine::shard::Notice;
use margay_types::{GroupId, Rules};
use margay_wire::admin::{
    Intent, KeyspaceCreate, Raise, ReplicaReplace, SettingsRequest, UpgradeRequest,
};

/// The lines of a node since the last look, after those that were gathered have been written.
fn lines(world: &mut World, place: usize) -> Vec<Notice> {
    world.steps(120);
    world.shard(place).take_notices()
}

fn with(code: Code, lines: &[Notice]) -> Vec<&str> {
    let lines = lines.iter().filter(|it| it.code == code);
    lines.map(|it| it.text.as_str()).collect()
}

fn named(name: &str) -> KeyspaceCreate {
    KeyspaceCreate {
        name: name.to_owned(),
        ..keyspace(1)
    }
}

#[test]
fn the_death_of_a_leader_of_many_groups_is_a_few_lines() {
    let mut world = formed(3, 60);
    assert_eq!(with(Code::ClusterFormed, &lines(&mut world, 1)).len(), 1);
    world.crash(0);
    world.steps(200);
    let told = lines(&mut world, 1);
    let changes = with(Code::LeaderChanged, &told);
    assert!(
        changes
            .iter()
            .any(|it| it.starts_with("groups ") && it.ends_with("after node 1")),
        "{told:?}"
    );
    assert!(changes.len() <= 8, "{told:?}");
    assert_eq!(with(Code::LeaderMissing, &told), [""; 0]);
}

#[test]
fn a_time_without_a_leader_has_one_line_and_one_for_its_end() {
    let mut world = formed(3, 2);
    world.crash(0);
    world.crash(1);
    world.steps(1_000);
    let told = lines(&mut world, 2);
    let missing = with(Code::LeaderMissing, &told);
    assert!((1..=3).contains(&missing.len()), "{told:?}");
    world.start(0);
    world.steps(200);
    let told = lines(&mut world, 2);
    assert!(
        (1..=3).contains(&with(Code::LeaderAgain, &told).len()),
        "{told:?}"
    );
    assert_eq!(with(Code::LeaderMissing, &told), [""; 0]);
}

#[test]
fn versions_are_told_once_and_not_again_after_a_restart() {
    let mut world = formed_by(Rules::FLOOR, 1, 1);
    lines(&mut world, 0);
    let raise = Some(Raise {
        rules: Rules::NEWEST,
        machines: Vec::new(),
        without: Vec::new(),
    });
    let mut operator = Client::operate(&mut world, 0, 1);
    for _ in 0..5 {
        operator.insist(
            &mut world,
            &UpgradeRequest {
                raise: raise.clone(),
            },
        );
        world.steps(10);
    }
    let told = lines(&mut world, 0);
    let raised = with(Code::VersionsRaised, &told);
    assert!(
        raised[0].starts_with(&format!("group 0: rules {}", Rules::NEWEST)),
        "{told:?}"
    );
    assert_eq!(with(Code::OperatorCommand, &told).len(), 1, "{told:?}");
    world.crash(0);
    world.start(0);
    world.steps(200);
    let told = lines(&mut world, 0);
    assert!(
        told.iter().all(|it| it.code == Code::LeaderChanged),
        "{told:?}"
    );
}

#[test]
fn members_are_told_by_the_leader_and_not_by_the_replica_that_catches_up() {
    let mut world = formed(3, 1);
    world.steps(300);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let other = (leader + 1) % 3;
    let asked = ReplicaReplace {
        group: GROUP,
        node: crate::caller::node(other),
        replica: None,
        intent: Intent::Begin,
    };
    Client::operate(&mut world, leader, 1).insist(&mut world, &asked);
    world.steps(300);
    let told = lines(&mut world, leader);
    let last = with(Code::MembersChanged, &told).pop().unwrap();
    assert!(last.contains("voters on nodes 1 2 3 ("), "{told:?}");
    assert_eq!(
        with(Code::MembersChanged, &lines(&mut world, other)),
        [""; 0]
    );
}

#[test]
fn a_command_is_told_with_its_origin_and_its_outcome() {
    let mut world = formed(1, 0);
    lines(&mut world, 0);
    let mut operator = Client::operate(&mut world, 0, 1);
    world
        .shard(0)
        .on_client_origin(operator.connection, "10.0.0.7:4711".to_owned());
    operator.insist(&mut world, &named("a"));
    operator.insist(&mut world, &named("b\nc"));
    let expected = [
        "operator at 10.0.0.7:4711: create keyspace a with machine counter: created",
        "operator at 10.0.0.7:4711: create keyspace b\u{fffd}c with machine counter: refused: bad name",
    ];
    assert_eq!(with(Code::OperatorCommand, &lines(&mut world, 0)), expected);
}

#[test]
fn a_flood_of_commands_is_cut_short_and_counted() {
    let mut world = formed(1, 0);
    lines(&mut world, 0);
    let mut operator = Client::operate(&mut world, 0, 1);
    for number in 0..500 {
        operator.send_admin(&mut world, &named(&format!("bad name {number}")));
    }
    world.steps(1_000);
    let told = lines(&mut world, 0);
    let count = with(Code::OperatorCommand, &told).len();
    assert!(count <= JOURNAL_LINES_MAX as usize);
    assert_eq!(
        with(Code::LinesLeftOut, &told),
        [format!("left out {} lines with code M251", 500 - count)]
    );
}

#[test]
fn a_command_without_an_answer_is_told_all_the_same() {
    let mut world = formed(1, 0);
    assert_eq!(leader_of(&mut world, GroupId::SYSTEM), Some(0));
    lines(&mut world, 0);
    world.node(0).holds_writes = true;
    let mut operator = Client::operate(&mut world, 0, 1);
    for number in 0..=JOURNAL_COMMANDS_MAX {
        operator.send_admin(&mut world, &named(&format!("k{number}")));
    }
    world.steps(2);
    let told = world.shard(0).take_notices();
    let [first] = with(Code::OperatorCommand, &told)[..] else {
        panic!("{told:?}")
    };
    assert!(
        first.contains("k0 with machine counter: no answer yet"),
        "{first}"
    );
    world.steps(1_000);
    assert!(with(Code::OperatorCommand, &lines(&mut world, 0))[0].contains("k1 "));
}

fn dead_after(minutes: u64) -> SettingsRequest {
    let mut request = SettingsRequest::default();
    request.put = Some(("dead_after".to_owned(), Some(minutes * 60_000)));
    request
}

#[test]
fn operators_who_set_one_setting_at_once_are_each_answered_and_told() {
    let mut world = formed(1, 0);
    lines(&mut world, 0);
    let mut open = Vec::from([21, 22, 23].map(|it| (Client::operate(&mut world, 0, it), it)));
    for _ in 0..20 {
        open.retain_mut(|(operator, minutes)| {
            let request = operator.send_admin(&mut world, &dead_after(*minutes));
            world.steps(5);
            !matches!(operator.wait(&mut world, request), Told::Done(_))
        });
    }
    assert_eq!(open.len(), 0);
    world.steps(1_000);
    let told = lines(&mut world, 0);
    let told = with(Code::OperatorCommand, &told);
    assert!(
        told.len() == 3 && told.iter().all(|it| it.ends_with("accepted")),
        "{told:?}"
    );
}

#[test]
fn a_change_whose_operator_does_not_come_back_is_told_and_holds_up_no_other() {
    let mut world = formed(1, 0);
    lines(&mut world, 0);
    let mut steady = Client::operate(&mut world, 0, 2);
    steady.insist(&mut world, &dead_after(22)).unwrap();
    Client::operate(&mut world, 0, 1).send_admin(&mut world, &dead_after(21));
    world.steps(5);
    steady.insist(&mut world, &dead_after(22)).unwrap();
    Client::operate(&mut world, 0, 3).send_admin(&mut world, &dead_after(23));
    world.steps(1_100);
    let told = lines(&mut world, 0);
    let told = with(Code::OperatorCommand, &told);
    let (done, open) = ("accepted", "may still take effect");
    let expected = [(22, done), (21, open), (22, done), (23, open)];
    assert_eq!(told.len(), expected.len(), "{told:?}");
    for (line, (minutes, outcome)) in told.iter().zip(expected) {
        let value = format!(" to {} ms", minutes * 60_000);
        assert!(line.contains(&value) && line.ends_with(outcome), "{told:?}");
    }
}

#[test]
fn a_slow_write_is_told_when_it_ends() {
    let mut world = formed(1, 1);
    assert_eq!(with(Code::SlowWrite, &lines(&mut world, 0)), [""; 0]);
    world.node(0).holds_writes = true;
    Client::connect(&mut world, 0, 1).send_open(&mut world, 60_000);
    world.steps(80);
    world.node(0).holds_writes = false;
    let told = lines(&mut world, 0);
    let [slow] = with(Code::SlowWrite, &told)[..] else {
        panic!("{told:?}")
    };
    assert!(
        slow.ends_with("800 ms") || slow.ends_with("700 ms"),
        "{slow}"
    );
}
