//! Idle groups cost nothing. They must react at once when a client needs them, or when their leader is gone.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_types::GroupId;
use margay_wire::client::QueryLevel;

/// After this many steps, idle groups are at rest.
const CALM: usize = 300;

/// How many bytes the nodes send to each other in one second.
fn bytes_in_a_second(world: &mut World) -> usize {
    let sum = |world: &World| world.carried_bytes.values().sum::<usize>();
    let before = sum(world);
    world.steps(100);
    sum(world) - before
}

/// The number of bytes must not grow with the number of groups.
#[test]
fn idle_groups_send_nothing() {
    let sent = |groups| {
        let mut world = formed(3, groups);
        world.steps(CALM);
        bytes_in_a_second(&mut world)
    };
    let (few, many) = (sent(2), sent(40));
    assert_eq!(few, many);
}

#[test]
fn a_group_at_rest_takes_commands_and_questions_at_once() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..=3 {
        world.steps(CALM);
        let before = world.now_ns;
        let request = client.query(&mut world, QueryLevel::Linearizable);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
        world.steps(CALM);
        let request = client.count(&mut world, session, (sequence, sequence), 0);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
        let waited_ns = world.now_ns - before - CALM as u64 * 10_000_000;
        assert!(waited_ns < 200_000_000, "{waited_ns}");
    }
    assert_eq!(leader_of(&mut world, GROUP), Some(leader));
}

/// If the process of the leader ends, its connections end too. If the leader is cut off, they stay open. Both must be
/// noticed as fast as without rest.
#[test]
fn a_group_at_rest_whose_leader_is_gone_elects_another_one() {
    for is_cut_off in [false, true] {
        let mut world = formed(3, 1);
        let leader = leader_of(&mut world, GROUP).unwrap();
        world.steps(CALM);
        if is_cut_off {
            world.node(leader).is_paused = true;
        } else {
            world.crash(leader);
        }
        world.steps(150);
        let others = (0..3).filter(|place| *place != leader);
        let mut seen = others.filter_map(|place| group(&mut world, place, GROUP));
        let leads = |it: &margay_wire::admin::GroupStatus| {
            it.role == margay_wire::admin::ReplicaRole::Leader
        };
        assert!(seen.any(|it| leads(&it)), "cut off: {is_cut_off}");
    }
}

/// A follower returns and finds its leader. Then the group must rest again.
#[test]
fn groups_rest_again_when_everybody_is_back() {
    let mut world = formed(3, 8);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    world.steps(CALM);
    let calm = bytes_in_a_second(&mut world);
    let away = (leader + 1) % 3;
    world.crash(away);
    world.steps(CALM);
    assert!(bytes_in_a_second(&mut world) > calm);
    world.start(away);
    world.until("all rest", |world| {
        world.steps(CALM);
        (bytes_in_a_second(world) == calm).then_some(())
    });
}
