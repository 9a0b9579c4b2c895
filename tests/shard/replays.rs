//! A machine applies the entries behind its checkpoint again, after a start.

use crate::client::{Client, GROUP, formed, leader_of};
use crate::forgetting::{SECOND, count, health};
use crate::memory::until_equal;
use crate::world::World;
use margay_engine::codes::Code;
use margay_types::LogTime;

/// Returns the leader, too.
fn written() -> (World, usize) {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    count(&mut world, &mut client, session, 1..6);
    world.steps(2 * SECOND);
    (world, leader)
}

/// Its replay lasts for as long as its reads are held back.
fn restart_slowly(world: &mut World, place: usize) {
    world.crash(place);
    world.start(place);
    world.node(place).holds_tasks = true;
}

fn log_time(world: &mut World, place: usize) -> LogTime {
    let view = world.shard(place).replicas().find(|it| it.group == GROUP);
    view.unwrap().host.log_time()
}

#[test]
fn a_replay_is_not_healthy_and_takes_no_log_time() {
    let (mut world, _) = written();
    let before = log_time(&mut world, 0);
    (0..3).for_each(|place| restart_slowly(&mut world, place));
    let leader = world.until("a leader", |world| leader_of(world, GROUP));
    world.steps(8 * SECOND);
    assert_eq!(leader_of(&mut world, GROUP), Some(leader));
    for place in 0..3 {
        let mut reasons = health(&mut world, place).into_iter();
        assert!(
            reasons.any(|it| it.code == Code::MemberBehind.number() && it.group == Some(GROUP))
        );
        assert!(world.shard(place).sample().starting_replicas > 0);
    }
    (0..3).for_each(|place| world.node(place).holds_tasks = false);
    world.steps(SECOND);
    Client::connect(&mut world, leader, 2).open(&mut world);
    until_equal(&mut world);
    let passed_ms = log_time(&mut world, leader).since_ns(before) / 1_000_000;
    assert!((500..1_500).contains(&passed_ms), "{passed_ms}");
    assert_eq!(health(&mut world, leader), []);
    assert_eq!(world.shard(leader).sample().starting_replicas, 0);
}

#[test]
fn a_leader_that_stops_passes_over_a_member_that_replays() {
    for more in [1, 2] {
        let (mut world, leader) = written();
        let slow = (leader + more) % 3;
        restart_slowly(&mut world, slow);
        world.steps(SECOND);
        world.shard(leader).request_stop();
        world.steps(20);
        assert_eq!(leader_of(&mut world, GROUP), Some(3 - leader - slow));
    }
}
