//! A mistake in a machine stops its own group and no other. The reason is reported, and no answered command is lost.

use crate::client::{Client, GROUP, Session, Told, formed, group, keyspace, leader_of};
use crate::stranger::{Mended, Mistake, mend};
use crate::world::World;
use core::assert_matches;
use margay_types::GroupId;
use margay_wire::admin::KeyspaceCreate;

const OTHER: GroupId = GroupId::new(2);

/// Together, these commands are more than the log grows by between two checkpoints.
const COMMANDS: u64 = 60;
const COMMAND_BYTES: usize = 200 << 10;

/// Creates group 1 with a machine that works, and group 2 with one that makes this mistake.
fn formed_with(mistake: Mistake) -> World {
    let mut world = formed(1, 1);
    let mut operator = Client::operate(&mut world, 0, 1);
    let asked = KeyspaceCreate {
        name: "strangers".to_owned(),
        machine: "stranger".to_owned(),
        options: postcard::to_allocvec(&mistake).unwrap(),
        ..keyspace(1)
    };
    operator.admin(&mut world, &asked);
    world.until("it is born", |world| group(world, 0, OTHER));
    world
}

/// Sends commands until the group stops, at most `COMMANDS`. Returns how many were answered.
fn count(world: &mut World, client: &mut Client, session: Session) -> u64 {
    for sequence in 1..=COMMANDS {
        let request = client.count_large(world, session, sequence, COMMAND_BYTES);
        match client.wait(world, request) {
            Told::Done(_) => {}
            Told::Refused(_) => return sequence - 1,
        }
    }
    COMMANDS
}

fn stopped(world: &mut World) -> Option<String> {
    group(world, 0, OTHER)?.stopped
}

fn restart(world: &mut World) {
    world.crash(0);
    world.start(0);
    world.until("group 1 is led again", |world| leader_of(world, GROUP));
    world.steps(100);
}

#[test]
fn a_state_that_cannot_be_kept_stops_its_group_and_costs_nothing_that_was_answered() {
    for mistake in [
        Mistake::Freeze,
        Mistake::Encode,
        Mistake::Decode,
        Mistake::Restore,
    ] {
        let mut world = formed_with(mistake);
        world.until("it is led", |world| leader_of(world, OTHER));
        let mut client = Client::connect(&mut world, 0, 2);
        client.group = OTHER;
        let session = client.open(&mut world);
        let answered = count(&mut world, &mut client, session);
        let reason = world.until("it stops", stopped);
        assert!(answered > 0 && !reason.is_empty(), "{mistake:?}: {reason}");
        restart(&mut world);
        assert!(stopped(&mut world).is_some(), "{mistake:?} was not mended");

        mend(Mended::Everywhere);
        restart(&mut world);
        assert_eq!(stopped(&mut world), None, "{mistake:?}");
        world.until("it is led again", |world| leader_of(world, OTHER));
        let mut client = Client::connect(&mut world, 0, 3);
        client.group = OTHER;
        let request = client.send_attach(&mut world, session.attached.session);
        let session = client.bound(&mut world, request);
        let next = session.attached.next.number();
        let request = client.count_large(&mut world, session, next, 0);
        let Told::Done(output) = client.wait(&mut world, request) else {
            panic!("{mistake:?}: it does not count");
        };
        let (counted, _): (u64, Vec<u8>) = postcard::from_bytes(&output).unwrap();
        assert!(counted > answered, "{counted} after {answered} answers");
        mend(Mended::Nowhere);
    }
}

/// Only the node that leads group 0 has a binary that can run the new group.
#[test]
fn a_group_that_cannot_begin_on_a_node_holds_up_no_birth_behind_it() {
    let mut world = formed(3, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    mend(Mended::At(leader));
    let mut operator = Client::operate(&mut world, leader, 1);
    let asked = KeyspaceCreate {
        name: "strangers".to_owned(),
        machine: "stranger".to_owned(),
        options: postcard::to_allocvec(&Mistake::New).unwrap(),
        ..keyspace(1)
    };
    operator.admin(&mut world, &asked);
    operator.admin(&mut world, &keyspace(1));
    for place in 0..3 {
        let born = |world: &mut World| group(world, place, OTHER);
        assert_eq!(world.until("the next is born", born).stopped, None);
        let stopped = group(&mut world, place, GROUP).unwrap().stopped;
        assert_eq!(stopped.is_none(), place == leader, "{stopped:?}");
    }
    // Nodes that cannot apply still vote and store entries. So the node that can apply becomes leader.
    world.until("it is led", |world| leader_of(world, GROUP));
    let mut client = Client::connect(&mut world, leader, 2);
    let session = client.open(&mut world);
    let request = client.count(&mut world, session, (1, 1), 0);
    assert_matches!(client.wait(&mut world, request), Told::Done(_));
    mend(Mended::Nowhere);
}

/// One replica computes different answers. It must stop without any query, whether it leads or not, and the others
/// must continue.
#[test]
fn a_replica_that_goes_another_way_than_most_stops() {
    for is_leader_wrong in [false, true] {
        let mut world = formed(3, 0);
        let asked = KeyspaceCreate {
            name: "strangers".to_owned(),
            machine: "stranger".to_owned(),
            options: postcard::to_allocvec(&Mistake::Differ).unwrap(),
            ..keyspace(1)
        };
        let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
        mend(Mended::Everywhere);
        let mut operator = Client::operate(&mut world, leader, 1);
        operator.admin(&mut world, &asked);
        let leader = world.until("it is led", |world| leader_of(world, GROUP));
        let wrong = if is_leader_wrong {
            leader
        } else {
            (leader + 1) % 3
        };
        mend(Mended::AllBut(wrong));
        let mut client = Client::connect(&mut world, leader, 2);
        let session = client.open(&mut world);
        let request = client.count(&mut world, session, (1, 1), 0);
        client.wait(&mut world, request);
        let reason = world.until("it stops", |world| group(world, wrong, GROUP)?.stopped);
        assert!(reason.contains("Diverged"), "{reason}");
        let next = world.until("it is led by another", |world| {
            leader_of(world, GROUP).filter(|place| *place != wrong)
        });
        world.steps(20);
        let mut client = Client::connect(&mut world, next, 3);
        let request = client.send_attach(&mut world, session.attached.session);
        let session = client.bound(&mut world, request);
        let request = client.count(&mut world, session, (2, 2), 0);
        assert_eq!(client.wait(&mut world, request), Told::Done(vec![2, 0]));
        mend(Mended::Nowhere);
    }
}

/// Each replica computes another state, and nobody knows which is right. A checkpoint is the last that both applied.
#[test]
fn a_group_without_a_majority_for_any_state_stays_stopped() {
    for commands in [53, 54] {
        let mut world = formed(2, 0);
        let asked = KeyspaceCreate {
            name: "strangers".to_owned(),
            machine: "stranger".to_owned(),
            options: postcard::to_allocvec(&Mistake::Differ).unwrap(),
            ..keyspace(1)
        };
        let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
        mend(Mended::Everywhere);
        Client::operate(&mut world, leader, 1).admin(&mut world, &asked);
        let leader = world.until("it is led", |world| leader_of(world, GROUP));
        mend(Mended::AllBut(1 - leader));
        let mut client = Client::connect(&mut world, leader, 2);
        let session = client.open(&mut world);
        for sequence in 1..=commands {
            let request = client.count_large(&mut world, session, sequence, 200 << 10);
            if !matches!(client.wait(&mut world, request), Told::Done(_)) {
                break;
            }
        }
        let is_stopped = |world: &mut World| {
            (0..2).all(|place| group(world, place, GROUP).is_some_and(|it| it.stopped.is_some()))
        };
        world.until("both stop", |world| is_stopped(world).then_some(()));
        world.steps(500);
        assert!(is_stopped(&mut world), "one serves again");
        mend(Mended::Nowhere);
    }
}

/// The leader computes another state than the second replica, and the third one needs a state. With that of the leader,
/// the wrong one would have a majority.
#[test]
fn a_disputed_state_is_not_sent() {
    let mut world = formed(3, 0);
    let asked = KeyspaceCreate {
        name: "strangers".to_owned(),
        machine: "stranger".to_owned(),
        options: postcard::to_allocvec(&Mistake::Differ).unwrap(),
        ..keyspace(1)
    };
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    mend(Mended::Everywhere);
    Client::operate(&mut world, leader, 1).admin(&mut world, &asked);
    let leader = world.until("it is led", |world| leader_of(world, GROUP));
    let away = (leader + 1) % 3;
    world.steps(50);
    world.isolate(away);
    mend(Mended::AllBut(leader));
    let mut client = Client::connect(&mut world, leader, 2);
    let session = client.open(&mut world);
    let needs_state = |world: &mut World| {
        let [ours, theirs] = [leader, away].map(|place| {
            let mut replicas = world.shard(place).replicas();
            let found = replicas.find(|it| it.group == GROUP).unwrap();
            (found.replica.log_floor().index, found.replica.last_index())
        });
        ours.0 > theirs.1
    };
    let mut sequences = 1..200;
    while !needs_state(&mut world) {
        let sequence = sequences.next().expect("the log is released");
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        if !matches!(client.wait(&mut world, request), Told::Done(_)) {
            break;
        }
    }
    world.cuts.clear();
    world.until("the others stop", |world| {
        let stops = |place| group(world, place, GROUP).is_some_and(|it| it.stopped.is_some());
        let mut others = [leader, (leader + 2) % 3].map(stops).into_iter();
        others.all(|stops| stops).then_some(())
    });
    let mut replicas = world.shard(away).replicas();
    let refills = replicas
        .find(|it| it.group == GROUP)
        .unwrap()
        .received_checkpoints;
    assert_eq!(refills, 0, "it has the leader's state");
    mend(Mended::Nowhere);
}
