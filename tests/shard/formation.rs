//! A cluster is formed only once, whatever requests arrive at the same time, and wherever the power fails.

use crate::client::{Client, Told, create, formed, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::limits::{MAP_CONFIRMATION_MS, WAITING_BOOTSTRAPS_MAX};
use margay_simulation::disk_fault::FaultPlan;
use margay_types::{GroupId, Rules};
use margay_wire::admin::{
    Bootstrap, BootstrapAnswer, ClusterMap, MapFields, MapRequest, read_answer,
};
use margay_wire::genesis::Genesis;
use margay_wire::refusal::Refusal;

fn bootstrap(genesis: &Genesis) -> Bootstrap {
    Bootstrap {
        genesis: genesis.encode(),
    }
}

/// The same nodes with another cluster name, so it counts as another attempt.
fn other(genesis: &Genesis) -> Genesis {
    Genesis::new("other".to_owned(), genesis.nodes().to_vec()).unwrap()
}

#[test]
fn an_attempt_goes_on_after_a_power_cut_and_no_other_takes_its_place() {
    for crash_after in 0..16 {
        let mut world = World::blank(1);
        let genesis = world.genesis();
        let disk = world.nodes[0].disk.clone();
        disk.set_plan(FaultPlan::crash_at(disk.operation_count() + crash_after));
        let mut operator = Client::operate(&mut world, 0, 1);
        let request = operator.send_admin(&mut world, &bootstrap(&genesis));
        world.steps(50);
        let was_told = operator.answer(&world, request).is_some();
        world.crash(0);
        world.start(0);
        let is_formed = world.shard(0).cluster_and_node().is_some();
        assert!(
            is_formed || !was_told,
            "forgotten after operation {crash_after}"
        );
        let mut operator = Client::operate(&mut world, 0, 2);
        let answer = operator.admin(&mut world, &bootstrap(&genesis));
        assert_matches!(
            answer,
            BootstrapAnswer::Formed | BootstrapAnswer::SameAttempt
        );
        let answer = operator.admin(&mut world, &bootstrap(&other(&genesis)));
        assert_matches!(answer, BootstrapAnswer::OtherCluster { .. });
        world.until("it leads", |world| leader_of(world, GroupId::SYSTEM));
    }
}

#[test]
fn of_two_attempts_at_once_the_first_counts_and_the_other_is_told_so() {
    let mut world = World::blank(1);
    let genesis = world.genesis();
    let mut operators = [1, 2, 3].map(|number| Client::operate(&mut world, 0, number));
    let lists = [&genesis, &other(&genesis), &genesis];
    let requests: Vec<u64> = operators
        .iter_mut()
        .zip(lists)
        .map(|(operator, list)| operator.send_admin(&mut world, &bootstrap(list)))
        .collect();
    let answers: Vec<BootstrapAnswer> = operators
        .iter()
        .zip(requests)
        .map(
            |(operator, request)| match operator.wait(&mut world, request) {
                Told::Done(output) => read_answer::<Bootstrap>(&output).unwrap(),
                Told::Refused(refusal) => panic!("refused: {refusal:?}"),
            },
        )
        .collect();
    assert_matches!(
        answers[..],
        [
            BootstrapAnswer::Formed,
            BootstrapAnswer::OtherCluster { .. },
            BootstrapAnswer::Formed
        ],
        "{answers:?}"
    );
}

/// The disk is slow, and more and more bootstrap requests arrive. Only a limited number may wait for the formation.
#[test]
fn founders_who_wait_are_bounded() {
    let mut world = World::blank(1);
    let genesis = world.genesis();
    world.node(0).holds_writes = true;
    let mut operator = Client::operate(&mut world, 0, 1);
    let waiting: Vec<u64> = (0..WAITING_BOOTSTRAPS_MAX)
        .map(|_| operator.send_admin(&mut world, &bootstrap(&genesis)))
        .collect();
    let beyond = operator.send_admin(&mut world, &bootstrap(&genesis));
    let answer = operator.wait(&mut world, beyond);
    assert_matches!(answer, Told::Refused(Refusal::Overloaded { .. }));
    world.node(0).holds_writes = false;
    for request in waiting {
        let answer = operator.wait(&mut world, request);
        assert_matches!(answer, Told::Done(_));
    }
}

/// Followers learn about an entry with the next heartbeat. If one of them is asked before that, it must not answer
/// that the keyspace does not exist.
#[test]
fn a_keyspace_that_was_answered_is_on_the_map_of_every_node() {
    let mut world = formed(3, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    create(&mut world, leader, 1);
    for place in 0..3 {
        let mut client = Client::connect(&mut world, place, 1);
        let map = client.admin(&mut world, &MapRequest);
        assert!(map.keyspace("counters").is_some(), "at node {place}");
    }
}

/// After a restart, all clients request the map at once. A client that reads slowly is told to try again later.
#[test]
fn all_who_ask_for_the_map_at_once_get_it() {
    let mut world = formed(1, 1);
    let mut clients: Vec<Client> = (1..=200)
        .map(|number| Client::connect(&mut world, 0, number))
        .collect();
    let mut ask = |world: &mut World| -> Vec<Told> {
        let ask = |client: &mut Client| client.send_admin(world, &MapRequest);
        let requests: Vec<u64> = clients.iter_mut().map(ask).collect();
        let wait = |(client, request): (&mut Client, u64)| client.wait(world, request);
        clients.iter_mut().zip(requests).map(wait).collect()
    };
    for told in ask(&mut world) {
        let Told::Done(output) = told else {
            panic!("{told:?}");
        };
        let map = read_answer::<MapRequest>(&output).unwrap();
        assert!(map.keyspace("counters").is_some());
    }
    world.node(0).crowd(true);
    let told = ask(&mut world);
    let is_later = |told: &Told| matches!(told, Told::Refused(Refusal::NotReady { .. }));
    assert!(told.iter().all(is_later), "{told:?}");
}

#[test]
fn only_the_map_of_a_node_that_is_cut_off_is_marked_as_unconfirmed() {
    let mut world = formed(3, 1);
    let fields = MapFields::of_protocol(Rules::MEMBERS.number());
    let mut clients = [0, 1, 2].map(|place| Client::connect(&mut world, place, 1));
    let mut is_marked = |world: &mut World, place: usize| {
        let client = &mut clients[place];
        let request = client.send(world, |out, number| fields.write_request(out, number));
        let Told::Done(output) = client.wait(world, request) else {
            panic!("every node gives a map");
        };
        ClusterMap::decode(&output, fields).unwrap().is_unconfirmed
    };
    assert_eq!([0, 1, 2].map(|at| is_marked(&mut world, at)), [false; 3]);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    for place in [(leader + 1) % 3, leader] {
        world.isolate(place);
        assert!(is_marked(&mut world, place));
    }
}

/// A node that is cut off from the others still answers with the map.
#[test]
fn a_map_is_given_without_a_leader() {
    let mut world = formed(3, 1);
    world.isolate(0);
    for steps in [0, 300] {
        world.steps(steps);
        let mut client = Client::connect(&mut world, 0, 1);
        let before_ns = world.now_ns;
        let map = client.admin(&mut world, &MapRequest);
        assert!(map.keyspace("counters").is_some());
        let waited_ms = (world.now_ns - before_ns) / 1_000_000;
        assert!(waited_ms < MAP_CONFIRMATION_MS + 200, "{waited_ms} ms");
    }
}
