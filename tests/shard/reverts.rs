//! A virtual machine goes back to a snapshot with its memory. Its process lives on, and only its connections break.
//!
//! Worlds are deterministic, so the node of a second world with the same past is such a snapshot.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::forgetting::{SECOND, count, health, standing};
use crate::memory::{state, until_equal};
use crate::options::{create_map, put};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_raft::Standing;
use margay_resources::map::Put;
use margay_types::{GroupId, Term};
use margay_wire::Refusal;

fn past() -> (World, Client, Session) {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let request = client.send_open(&mut world, 60_000);
    let session = client.bound(&mut world, request);
    world.steps(2 * SECOND);
    (world, client, session)
}

/// The node stays cut off.
fn revert(world: &mut World, mut snapshot: World, place: usize) {
    std::mem::swap(world.node(place), snapshot.node(place));
    world.isolate(place);
}

fn demand_fence_and_return(world: &mut World, place: usize) {
    world.cuts.clear();
    world.until("all its replicas are fenced", |world| {
        let standings = [GROUP, GroupId::SYSTEM].map(|it| standing(world, place, it));
        (standings == [Some(Standing::Fenced); 2]).then_some(())
    });
    world.steps(3 * SECOND);
    until_equal(world);
    assert_eq!(health(world, place), []);
}

fn terms(world: &mut World, place: usize) -> Vec<Term> {
    world
        .shard(place)
        .replicas()
        .map(|it| it.replica.term())
        .collect()
}

fn after_one_revert() -> (World, usize) {
    let (mut world, mut client, session) = past();
    let follower = (client.place + 1) % 3;
    count(&mut world, &mut client, session, 1..6);
    revert(&mut world, past().0, follower);
    demand_fence_and_return(&mut world, follower);
    (world, follower)
}

#[test]
fn a_follower_that_goes_back_with_its_memory_is_fenced_and_catches_up() {
    let (mut world, follower) = after_one_revert();
    // The second snapshot remembers that the fence has fallen.
    let leader = leader_of(&mut world, GROUP).unwrap();
    Client::connect(&mut world, leader, 2).open(&mut world);
    world.steps(2 * SECOND);
    revert(&mut world, after_one_revert().0, follower);
    demand_fence_and_return(&mut world, follower);
}

#[test]
fn a_leader_that_goes_back_keeps_none_of_the_entries_that_it_appends_in_place_of_forgotten_ones() {
    for (away_steps, appended) in [(2, 1), (2, 9), (2 * SECOND, 1), (2 * SECOND, 9)] {
        let (mut world, mut client, session) = past();
        let leader = client.place;
        count(&mut world, &mut client, session, 1..4);
        world.steps(2 * SECOND);
        revert(&mut world, past().0, leader);
        for sequence in 1..=appended {
            client.count(&mut world, session, (sequence, 1), 7);
        }
        world.steps(away_steps);
        demand_fence_and_return(&mut world, leader);
        for place in 0..3 {
            let news = world.shard(place).take_notices();
            assert!(news.iter().all(|it| it.code != Code::ReplicaDiverged));
        }
    }
}

/// Its new process cannot know which entries are of the second time. Their times or effects tell.
#[test]
fn a_leader_that_goes_back_appends_and_restarts_unseen_serves_no_state_of_its_own() {
    for appended in [1, 9] {
        let (mut world, mut client, session) = past();
        let (leader, other) = (client.place, (client.place + 1) % 3);
        count(&mut world, &mut client, session, 1..4);
        world.steps(2 * SECOND);
        revert(&mut world, past().0, leader);
        for sequence in 1..=appended {
            client.count(&mut world, session, (sequence, 1), 7);
        }
        world.steps(2 * SECOND);
        world.crash(leader);
        world.cuts.clear();
        world.start(leader);
        world.steps(20 * SECOND);
        let right = state(&mut world, other).unwrap();
        assert_eq!(state(&mut world, 3 - leader - other), Some(right));
        match state(&mut world, leader) {
            Some(own) => assert_eq!(own, right),
            None => assert_ne!(health(&mut world, leader), []),
        }
    }
}

/// Sends the first command, the same again, and another one, without waiting in between.
fn demand_only_the_same_command(world: &mut World, client: &mut Client, session: Session) {
    let requests = [7, 7, 8].map(|argument| client.count(world, session, (1, 1), argument));
    let told = requests.map(|it| client.wait(world, it));
    assert_matches!(
        told,
        [
            Told::Done(_),
            Told::Done(_),
            Told::Refused(Refusal::UnknownSession)
        ]
    );
}

#[test]
fn a_client_that_goes_back_does_not_get_the_output_of_a_forgotten_command() {
    let (mut world, mut client, session) = past();
    // While the first is under way, and when it is applied.
    demand_only_the_same_command(&mut world, &mut client, session);
    demand_only_the_same_command(&mut world, &mut client, session);
}

#[test]
fn a_checkpoint_tells_a_forgotten_command_from_a_repeated_one() {
    let mut world = formed(1, 0);
    let leader = create_map(&mut world);
    let mut client = Client::connect(&mut world, leader, 1);
    let (idle, busy) = (client.open(&mut world), client.open_many(&mut world, 1)[0]);
    let first = put(&mut world, (&mut client, idle), 1, b"a");
    for sequence in 1..=40 {
        put(&mut world, (&mut client, busy), sequence, b"a").unwrap();
    }
    world.steps(100);
    world.crash(leader);
    world.start(leader);
    world.steps(SECOND);
    let mut client = Client::connect(&mut world, leader, 2);
    let request = client.send_attach(&mut world, idle.attached.session);
    let idle = client.bound(&mut world, request);
    assert_eq!(put(&mut world, (&mut client, idle), 1, b"a"), first);
    let other = postcard::to_allocvec(&Put {
        key: b"b",
        value: b"",
    })
    .unwrap();
    let request = client.command(&mut world, idle, (1, 1), (1, &other));
    let told = client.wait(&mut world, request);
    assert_matches!(told, Told::Refused(Refusal::UnknownSession));
}

#[test]
fn a_mere_reconnection_fences_nobody_and_causes_no_election() {
    let (mut world, mut client, session) = past();
    let (before, applied) = (terms(&mut world, 0), state(&mut world, 0).unwrap().0);
    for (sequence, place) in (1..=30).zip((0..3).cycle()) {
        client.count(&mut world, session, (sequence, 1), 0);
        world.steps(1 + usize::from(sequence % 2 == 0));
        world.isolate(place);
        world.cuts.clear();
        world.steps(10);
    }
    until_equal(&mut world);
    assert!(state(&mut world, 0).unwrap().0.since(applied) >= 30);
    for place in 0..3 {
        assert_eq!(terms(&mut world, place), before);
        let news = world.shard(place).take_notices();
        assert!(news.iter().all(|it| it.code != Code::ReplicaForgot));
    }
}
