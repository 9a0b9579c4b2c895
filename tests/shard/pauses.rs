//! An entry that takes many turns.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::machine::Toil;
use crate::memory::until_equal;
use crate::world::World;
use core::assert_matches;
use margay_engine::shard::ReplicaView;
use margay_wire::client::QueryLevel;

/// Many election timeouts, with a turn or two in each step of the world.
const STEPS: u64 = 600;

fn view(world: &mut World, place: usize) -> ReplicaView<'_> {
    world
        .shard(place)
        .replicas()
        .find(|it| it.group == GROUP)
        .unwrap()
}

fn counted(count: u64) -> Told {
    Told::Done(postcard::to_allocvec(&count).unwrap())
}

/// Sends the long command, and waits until the leader has paused in it.
fn begin(world: &mut World) -> (Client, Session, u64) {
    let leader = leader_of(world, GROUP).unwrap();
    let mut client = Client::connect(world, leader, 1);
    let session = client.open(world);
    let request = client.command(
        world,
        session,
        (1, 1),
        (10, &postcard::to_allocvec(&Toil(STEPS)).unwrap()),
    );
    world.until("it pauses", |world| {
        view(world, leader).host.is_paused().then_some(())
    });
    (client, session, request)
}

#[test]
fn a_pause_causes_no_election_takes_no_log_time_and_shows_nothing_half_done() {
    let mut world = formed(3, 1);
    let (mut client, session, request) = begin(&mut world);
    let (leader, began_ns) = (client.place, world.now_ns);
    let term = view(&mut world, leader).replica.term();
    let time = view(&mut world, leader).host.log_time();
    let mut early = client.query(&mut world, QueryLevel::Causal);
    while view(&mut world, leader).host.is_paused() {
        // A query that has waited too long is refused, and asked again.
        if let Some(told) = client.answer(&world, early) {
            assert_matches!(told, Told::Refused(_));
            early = client.query(&mut world, QueryLevel::Causal);
        }
        world.step();
    }
    assert!(world.now_ns - began_ns > 2_000_000_000);
    assert_eq!(
        [request, early].map(|it| client.wait(&mut world, it)),
        [counted(STEPS), counted(STEPS)]
    );
    let mut passed_ms = |sequence, steps| {
        world.steps(steps);
        let next = client.count(&mut world, session, (sequence, sequence), 0);
        assert_matches!(client.wait(&mut world, next), Told::Done(_));
        view(&mut world, leader).host.log_time().since_ns(time) / 1_000_000
    };
    assert!(passed_ms(2, 0) < 300);
    assert!(passed_ms(3, 100) > 1_000, "the clock goes on");
    assert_eq!(view(&mut world, leader).replica.term(), term);
    until_equal(&mut world);
}

#[test]
fn a_command_is_applied_once_though_its_leader_dies_in_a_pause() {
    let mut world = formed(3, 1);
    let (client, session, _) = begin(&mut world);
    world.crash(client.place);
    world.start(client.place);
    world.steps(usize::try_from(STEPS).unwrap());
    until_equal(&mut world);
    let leader = world.until("it is led", |world| leader_of(world, GROUP));
    let mut client = Client::connect(&mut world, leader, 2);
    let request = client.send_attach(&mut world, session.attached.session);
    let session = client.bound(&mut world, request);
    let again = client.command(
        &mut world,
        session,
        (1, 1),
        (10, &postcard::to_allocvec(&Toil(STEPS)).unwrap()),
    );
    assert_eq!(client.wait(&mut world, again), counted(STEPS));
}
