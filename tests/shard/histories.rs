//! A recovery is decided once, and replicas of different histories tell each other apart.

use crate::client::{Client, GROUP, Told, formed, keyspace, leader_of};
use crate::recovering::{applied, count, look};
use crate::world::World;
use core::assert_matches;
use margay_types::{Ballot, ClusterId, GroupId};
use margay_wire::admin::{
    GroupsCountOn, KeyspaceCreate, KeyspaceCreated, RecoverStep, RecoveryAction, RecoveryAnswer,
    RecoveryPromise, RecoveryRestart, RecoveryStep, ReplicaCondition, ReplicaRecover,
    ReplicaRecovered, Request, Run, StatusRequest, Survivor,
};
use margay_wire::refusal::Refusal;

const DONE: RecoveryAnswer = RecoveryAnswer::Step(ReplicaRecovered::Done);
const SET_ASIDE: u16 = 224;
const FORKED: u16 = 225;

pub(crate) fn ask<R: Request>(world: &mut World, place: usize, asked: &R) -> R::Answer {
    Client::operate(world, place, 8_000 + world.now_ns).insist(world, asked)
}

pub(crate) fn run(world: &World, ballot: u64) -> Run {
    Run::new(world.genesis().cluster_id(), Ballot::new(ballot))
}

pub(crate) fn survivor(world: &mut World, place: usize, group: GroupId, ballot: u64) -> Survivor {
    try_survivor(world, place, group, ballot).expect("it has a replica")
}

pub(crate) fn try_survivor(
    world: &mut World,
    place: usize,
    group: GroupId,
    ballot: u64,
) -> Option<Survivor> {
    let look = RecoveryAction::Step(RecoverStep::Look);
    let asked = RecoveryStep::new(run(world, ballot), (group, Default::default()), look);
    let RecoveryAnswer::Found(survivor) = ask(world, place, &asked) else {
        return None;
    };
    Some(*survivor)
}

fn step(
    world: &mut World,
    place: usize,
    group: GroupId,
    ballot: u64,
    action: RecoveryAction,
) -> RecoveryStep {
    let stamp = survivor(world, place, group, 0).stamp.unwrap();
    RecoveryStep::new(run(world, ballot), (group, stamp), action)
}

fn take_over_step(world: &mut World, place: usize, group: GroupId, ballot: u64) -> RecoveryStep {
    let remains = world.until("it gives up its leader", |world| {
        Some(look(world, place, group)).filter(|it| it.leader.is_none())
    });
    let (last, greatest) = (remains.last, remains.greatest);
    let action = RecoveryAction::Step(RecoverStep::TakeOver { last, greatest });
    step(world, place, group, ballot, action)
}

pub(crate) fn take_over(
    world: &mut World,
    place: usize,
    group: GroupId,
    ballot: u64,
) -> RecoveryAnswer {
    let asked = take_over_step(world, place, group, ballot);
    ask(world, place, &asked)
}

pub(crate) fn drop_replica(world: &mut World, place: usize, group: GroupId) -> RecoveryAnswer {
    let asked = step(world, place, group, 0, RecoveryAction::Drop);
    ask(world, place, &asked)
}

pub(crate) fn reasons(world: &mut World, place: usize) -> Vec<u16> {
    let asked = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 100,
    };
    let reasons = ask(world, place, &asked).health.into_iter();
    reasons.map(|reason| reason.code).collect()
}

pub(crate) fn await_aside(world: &mut World, place: usize) {
    world.until("it is set aside", |world| {
        reasons(world, place).contains(&SET_ASIDE).then_some(())
    });
}

pub(crate) fn write(world: &mut World, place: usize, commands: u64) {
    let mut client = Client::connect(world, place, world.now_ns);
    let session = client.open(world);
    count(world, &mut client, session, 1..=commands);
}

pub(crate) fn await_same(world: &mut World, places: &[usize]) {
    world.until("they have the same", |world| {
        let first = applied(world, places[0])?;
        let mut others = places.iter();
        others
            .all(|it| applied(world, *it) == Some(first))
            .then_some(())
    });
}

/// Five replicas, of which two survive.
fn two_of_five() -> World {
    let mut world = formed(5, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let replicas = 5;
    ask(
        &mut world,
        leader,
        &KeyspaceCreate {
            replicas,
            ..keyspace(1)
        },
    );
    let leader = world.until("it is led", |world| leader_of(world, GROUP));
    write(&mut world, leader, 3);
    world.steps(150);
    (2..5).for_each(|place| world.crash(place));
    world
}

/// Each run has looked before the other one changed anything, and keeps another survivor.
#[test]
fn of_two_runs_only_the_one_with_the_greater_ballot_takes_over() {
    let mut world = two_of_five();
    let (lower, greater) = (
        take_over_step(&mut world, 0, GROUP, 5),
        take_over_step(&mut world, 1, GROUP, 6),
    );
    for (ballot, place) in [(5, 0), (5, 1), (6, 0), (6, 1)] {
        let asked = RecoveryPromise(run(&world, ballot));
        assert_eq!(ask(&mut world, place, &asked), Ballot::new(ballot));
    }
    world.crash(0);
    world.start(0);
    let outvoted = RecoveryAnswer::Outvoted(Ballot::new(6));
    assert_eq!(
        ask(&mut world, 0, &lower),
        outvoted,
        "the promise is durable"
    );
    assert_eq!(ask(&mut world, 1, &greater), DONE);
    await_same(&mut world, &[1, 0]);
    assert_eq!(ask(&mut world, 1, &greater), DONE, "it can be repeated");
}

#[test]
fn a_promise_alone_blocks_no_election() {
    let mut world = two_of_five();
    for place in 0..2 {
        let asked = RecoveryPromise(run(&world, 9));
        ask(&mut world, place, &asked);
    }
    world.steps(100);
    world.start(2);
    let leader = world.until("it is led", |world| leader_of(world, GROUP));
    write(&mut world, leader, 1);
}

#[test]
fn a_run_for_another_cluster_or_another_group_changes_nothing() {
    let mut world = two_of_five();
    let mut asked = take_over_step(&mut world, 0, GROUP, 5);
    asked.stamp = Default::default();
    assert_eq!(ask(&mut world, 0, &asked), RecoveryAnswer::OtherGroup);
    asked.run.cluster = ClusterId::new([9; 16]);
    let mut operator = Client::operate(&mut world, 0, 1);
    let request = operator.send_admin(&mut world, &asked);
    assert_eq!(
        operator.wait(&mut world, request),
        Told::Refused(Refusal::NotFormed)
    );
    assert_eq!(look(&mut world, 0, GROUP).voters.len(), 5);
}

#[test]
fn a_take_over_is_reported_when_a_crash_cannot_undo_it() {
    for steps in 0..8 {
        let mut world = two_of_five();
        let asked = take_over_step(&mut world, 0, GROUP, 5);
        let mut operator = Client::operate(&mut world, 0, 1);
        let is_done = (0..steps).any(|_| {
            let request = operator.send_admin(&mut world, &asked);
            matches!(operator.wait(&mut world, request), Told::Done(_))
        });
        world.crash(0);
        world.start(0);
        let is_recovered = !survivor(&mut world, 0, GROUP, 0).history.is_first();
        assert!(is_recovered || !is_done, "after {steps} steps");
        assert!(is_done || steps < 7);
        if !is_recovered {
            assert_eq!(take_over(&mut world, 0, GROUP, 6), DONE);
        }
        await_same(&mut world, &[0, 1]);
    }
}

/// The survivors cannot see each other, so each is declared lost.
#[test]
fn of_a_fork_nothing_passes_and_nothing_is_erased_until_an_operator_chooses() {
    let mut world = two_of_five();
    world.isolate(0);
    for place in 0..2 {
        assert_eq!(take_over(&mut world, place, GROUP, 5 + place as u64), DONE);
        write(&mut world, place, 2 + place as u64);
    }
    let before = [0, 1].map(|place| survivor(&mut world, place, GROUP, 0));
    world.cuts.clear();
    world.steps(300);
    for (place, before) in before.iter().enumerate() {
        let now = survivor(&mut world, place, GROUP, 0);
        assert_eq!(
            (&now.history, now.remains.replica),
            (&before.history, before.remains.replica)
        );
        assert!(now.committed >= before.committed);
        assert!(reasons(&mut world, place).contains(&FORKED));
    }
    assert_eq!(drop_replica(&mut world, 0, GROUP), DONE);
    await_same(&mut world, &[1, 0]);
    assert_eq!(survivor(&mut world, 0, GROUP, 0).history, before[1].history);
    assert!(!reasons(&mut world, 1).contains(&FORKED));
    assert_eq!(drop_replica(&mut world, 1, GROUP), RecoveryAnswer::InUse);
}

/// Each run lets the other survivor stand aside, and neither has a ballot.
#[test]
fn two_runs_of_an_older_command_line_erase_nothing() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    write(&mut world, leader, 3);
    world.steps(150);
    world.crash(2);
    world.isolate(0);
    let mut ends = Vec::new();
    for place in 0..2 {
        let remains = world.until("it gives up", |world| {
            Some(look(world, place, GROUP)).filter(|it| it.leader.is_none())
        });
        let (last, greatest) = (remains.last, remains.greatest);
        let aside = RecoverStep::StandAside { kept: greatest };
        for step in [aside, RecoverStep::TakeOver { last, greatest }] {
            let told = ask(&mut world, place, &ReplicaRecover { group: GROUP, step });
            assert_eq!(told, ReplicaRecovered::Done);
        }
        ends.push((remains.replica, last));
    }
    world.cuts.clear();
    world.steps(300);
    for (place, (replica, last)) in ends.into_iter().enumerate() {
        let now = look(&mut world, place, GROUP);
        assert!(reasons(&mut world, place).contains(&FORKED));
        assert!(now.replica == replica && now.last > last, "{now:?}");
    }
}

/// They were given up, and a majority of them returns while the kept node is away.
#[test]
fn what_lost_nodes_wrote_meanwhile_is_set_aside_and_they_stop() {
    let mut world = formed(3, 1);
    world.steps(150);
    (1..3).for_each(|place| world.crash(place));
    assert_eq!(take_over(&mut world, 0, GROUP, 5), DONE);
    world.isolate(0);
    (1..3).for_each(|place| world.start(place));
    let old = world.until("they go on", |world| {
        (1..3).find(|place| {
            let it = look(world, *place, GROUP);
            it.leader.is_some() && it.leader == it.replica
        })
    });
    write(&mut world, old, 4);
    let written = look(&mut world, old, GROUP).committed;
    world.cuts.clear();
    for _ in 0..2 {
        (1..3).for_each(|place| await_aside(&mut world, place));
        world.steps(200);
        let now = look(&mut world, old, GROUP);
        assert!(now.state == ReplicaCondition::Split && now.last.index >= written);
        world.crash(old);
        world.start(old);
    }
    (1..3).for_each(|place| assert_eq!(drop_replica(&mut world, place, GROUP), DONE));
    await_same(&mut world, &[0, 1, 2]);
}

/// It knows of no commit behind its gap, but the entries there can be read, and were answered.
#[test]
fn a_damaged_replica_with_a_longer_log_is_set_aside() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let [kept, damaged] = [1, 2].map(|more| (leader + more) % 3);
    write(&mut world, leader, 2);
    world.steps(150);
    world.isolate(kept);
    let mut client = Client::connect(&mut world, leader, 7);
    let session = client.open(&mut world);
    for sequence in 3..=5 {
        let request = client.count_large(&mut world, session, sequence, 1_000);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.steps(20);
    world.crash(leader);
    world.crash(damaged);
    world.node(damaged).damage_before(GROUP, 2);
    world.cuts.clear();
    assert_eq!(take_over(&mut world, kept, GROUP, 5), DONE);
    world.start(damaged);
    await_aside(&mut world, damaged);
    world.steps(200);
    assert_eq!(
        look(&mut world, damaged, GROUP).state,
        ReplicaCondition::Damaged
    );
    assert_eq!(drop_replica(&mut world, damaged, GROUP), DONE);
    await_same(&mut world, &[kept, damaged]);
}

fn create(world: &mut World, place: usize, name: &str) -> GroupId {
    let mut asked = keyspace(1);
    asked.name = name.to_owned();
    let answer = ask(world, place, &asked);
    let KeyspaceCreated::Created(keyspace) = answer else {
        panic!("{answer:?}")
    };
    keyspace.groups[0]
}

#[test]
fn the_leader_of_a_group_that_group_0_has_forgotten_resigns() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let [kept, other] = [1, 2].map(|more| (leader + more) % 3);
    world.steps(150);
    world.isolate(kept);
    let asked = KeyspaceCreate {
        name: "forgotten".to_owned(),
        replicas: 1,
        ..keyspace(3)
    };
    ask(&mut world, leader, &asked);
    let group = world.until("one of them is led there", |world| {
        let mut replicas = world.shard(other).replicas();
        let led = replicas.find(|it| it.group > GROUP && it.replica.is_leader());
        led.map(|it| it.group)
    });
    world.crash(leader);
    assert_eq!(take_over(&mut world, kept, GroupId::SYSTEM, 5), DONE);
    let asked = GroupsCountOn(run(&world, 0).cluster, group);
    ask(&mut world, kept, &asked);
    world.cuts.clear();
    await_aside(&mut world, other);
    assert_eq!(drop_replica(&mut world, other, GroupId::SYSTEM), DONE);
    let unknown = world.until("it is set aside", |world| {
        Some(survivor(world, other, group, 0)).filter(|it| it.is_unknown)
    });
    assert_eq!(unknown.remains.leader, None);
}

/// The kept log lacks keyspaces that the other survivor has created replicas for, at indexes that are now used again.
#[test]
fn a_survivor_creates_replicas_after_group_0_has_gone_back() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let [kept, other] = [1, 2].map(|more| (leader + more) % 3);
    world.steps(150);
    world.isolate(kept);
    let forgotten =
        ["a", "b", "c", "d", "e", "f", "g", "h"].map(|name| create(&mut world, leader, name))[7];
    world.steps(200);
    world.crash(leader);
    assert_eq!(take_over(&mut world, kept, GroupId::SYSTEM, 5), DONE);
    let asked = GroupsCountOn(run(&world, 0).cluster, forgotten);
    ask(&mut world, kept, &asked);
    world.cuts.clear();
    await_aside(&mut world, other);
    assert_eq!(drop_replica(&mut world, other, GroupId::SYSTEM), DONE);
    world.until("both vote", |world| {
        (look(world, kept, GroupId::SYSTEM).voters.len() == 2).then_some(())
    });
    world.steps(100);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let new = create(&mut world, leader, "new");
    assert!(new > forgotten);
    for _ in 0..2 {
        world.until("the new group is led", |world| leader_of(world, new));
        world.until("the forgotten one is set aside", |world| {
            survivor(world, other, forgotten, 0)
                .is_unknown
                .then_some(())
        });
        assert!(!reasons(&mut world, other).contains(&222));
        world.crash(other);
        world.start(other);
    }
    world.until("it is set aside again", |world| {
        survivor(world, other, forgotten, 0).is_aside.then_some(())
    });
    assert_eq!(drop_replica(&mut world, other, forgotten), DONE);
}

#[test]
fn a_group_without_any_replica_starts_again_empty_on_another_node() {
    let mut world = formed(3, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let replicas = 1;
    ask(
        &mut world,
        leader,
        &KeyspaceCreate {
            replicas,
            ..keyspace(1)
        },
    );
    let lost = world.until("it is led", |world| leader_of(world, GROUP));
    write(&mut world, lost, 3);
    world.steps(100);
    world.crash(lost);
    let new = (lost + 1) % 3;
    let asked = RecoveryRestart(run(&world, 5), GROUP);
    for _ in 0..2 {
        assert_eq!(ask(&mut world, new, &asked), DONE);
        world.until("it is led", |world| leader_of(world, GROUP));
        world.steps(20);
        write(&mut world, new, 2);
        world.crash(new);
        world.start(new);
        world.steps(100);
    }
    world.start(lost);
    await_aside(&mut world, lost);
    assert_eq!(leader_of(&mut world, GROUP), Some(new));
}

/// The group may be in the entries that the replica of group 0 there still lacks.
#[test]
fn a_node_whose_group_0_is_behind_does_not_call_a_lost_group_unknown() {
    let mut world = formed(3, 0);
    world.steps(100);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let behind = (leader + 1) % 3;
    world.isolate(behind);
    world.steps(200);
    let asked = RecoveryRestart(run(&world, 5), GROUP);
    let [current, behind] = [leader, behind].map(|place| {
        let mut operator = Client::operate(&mut world, place, 70);
        let request = operator.send_admin(&mut world, &asked);
        operator.wait(&mut world, request)
    });
    assert_matches!(current, Told::Refused(Refusal::UnknownGroup));
    assert_matches!(behind, Told::Refused(Refusal::NotReady { .. }));
}
