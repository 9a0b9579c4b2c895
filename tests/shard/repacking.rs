//! Memory that is full of holes, and memory that checkpoints take.

use crate::builds::{enlarge, is_being_built};
use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::forgetting::{SECOND, health};
use crate::memory::{state, until_equal};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::MemoryUse;
use margay_engine::storage::payload::ChunkHeader;
use margay_types::GroupId;
use margay_wire::Refusal;

fn set_percent(world: &mut World, place: usize, used: u64, holes: u64) {
    let usage = MemoryUse::new(used << 20, 100 << 20).with_holes(holes << 20);
    world.nodes[place].disk.set_memory(Some(usage));
}

fn large(nodes: usize, groups: u32) -> (World, usize) {
    let mut world = formed(nodes, groups);
    enlarge(&mut world);
    // Otherwise a checkpoint is written, or a machine built, within one step.
    world.nodes.iter_mut().for_each(|it| it.is_slow = true);
    let leader = leader_of(&mut world, GROUP).unwrap();
    (world, leader)
}

/// The nodes that drop their machines in this time, in order. Each loses its holes by that.
fn repacked(world: &mut World, places: &[usize], seconds: usize) -> Vec<usize> {
    let mut order = Vec::new();
    for _ in 0..seconds * SECOND {
        world.step();
        let without: Vec<_> = places
            .iter()
            .copied()
            .filter(|it| is_being_built(world, *it))
            .collect();
        assert!(without.len() <= 1, "{without:?} are without their machines");
        for place in without {
            assert!(
                !world
                    .shard(place)
                    .replicas()
                    .any(|it| it.group == GROUP && it.replica.is_leader())
            );
            set_percent(world, place, 30, 0);
            order.push(place);
        }
    }
    order.dedup();
    order
}

#[test]
fn replicas_with_the_same_holes_repack_one_at_a_time_and_the_leader_last() {
    for used in [76, 91] {
        let (mut world, leader) = large(3, 1);
        (0..3).for_each(|place| set_percent(&mut world, place, used, 50));
        let order = repacked(&mut world, &[0, 1, 2], 15);
        assert_eq!((order.len(), order.last()), (3, Some(&leader)), "{order:?}");
        until_equal(&mut world);
        (0..3).for_each(|place| assert_eq!(health(&mut world, place), []));
    }
}

#[test]
fn the_only_holder_of_a_state_gets_advice() {
    let (mut world, _) = large(1, 1);
    set_percent(&mut world, 0, 85, 50);
    assert_eq!(repacked(&mut world, &[0], 10), [0; 0]);
    assert!(
        health(&mut world, 0)
            .iter()
            .any(|it| it.text.contains("A restart frees them"))
    );
}

#[test]
fn nobody_repacks_until_a_member_that_is_down_has_returned() {
    let (mut world, leader) = large(3, 1);
    let (follower, down) = ((leader + 1) % 3, (leader + 2) % 3);
    world.crash(down);
    set_percent(&mut world, follower, 85, 50);
    assert_eq!(repacked(&mut world, &[follower], 10), [0; 0]);
    world.start(down);
    assert_eq!(repacked(&mut world, &[follower], 40), [follower]);
    until_equal(&mut world);
}

#[test]
fn no_machine_is_dropped_for_a_checkpoint_that_cannot_be_read() {
    let (mut world, leader) = large(3, 1);
    let (follower, down) = ((leader + 1) % 3, (leader + 2) % 3);
    // The first pass takes the checkpoint, and is refused.
    world.nodes[down].is_paused = true;
    set_percent(&mut world, follower, 85, 50);
    world.steps(10 * SECOND);
    world.nodes[down].is_paused = false;
    world.steps(SECOND);
    world.shard(follower).take_notices();
    world.nodes[follower].damage_all(GROUP, |it| ChunkHeader::parse(it).is_some());
    // The damage brings another checkpoint about, which will do.
    assert_eq!(repacked(&mut world, &[follower], 100), [follower]);
    let news = world.shard(follower).take_notices();
    let first = |code| news.iter().position(|it| it.code == code).unwrap();
    assert!(
        first(Code::DamageFound) < first(Code::MemberBehind),
        "{news:?}"
    );
    until_equal(&mut world);
}

#[test]
fn a_tiny_state_is_never_dropped() {
    let mut world = formed(1, 1);
    set_percent(&mut world, 0, 99, 0);
    world.steps(5 * SECOND);
    assert!(state(&mut world, 0).is_some());
}

#[test]
fn a_checkpoint_that_takes_much_memory_slows_only_its_own_group() {
    let (mut world, leader) = large(3, 6);
    let other = (2..=6)
        .map(GroupId::new)
        .find(|it| leader_of(&mut world, *it) == Some(leader));
    let mut clients = [(1, GROUP), (2, other.unwrap())].map(|(number, group)| {
        let mut client = Client::connect(&mut world, leader, number);
        client.group = group;
        let sessions = client.open_many(&mut world, 8);
        (client, sessions)
    });
    // The holes bring a checkpoint about.
    set_percent(&mut world, leader, 76, 50);
    let before = world.nodes[leader].disk.written_bytes();
    world.until("the checkpoint is begun", |world| {
        (world.nodes[leader].disk.written_bytes() > before + (200 << 10)).then_some(())
    });
    set_percent(&mut world, leader, 85, 0);
    world.step();
    let mut refusals = |world: &mut World| {
        let sent = clients.each_mut().map(|(client, sessions)| {
            let requests: Vec<_> = sessions
                .iter()
                .map(|it| client.count_large(world, *it, 1, 20 << 10))
                .collect();
            (client, requests)
        });
        sent.map(|(client, requests)| {
            let told = requests.into_iter().map(|it| client.wait(world, it));
            told.filter(|it| matches!(it, Told::Refused(Refusal::Overloaded { .. })))
                .count()
        })
    };
    assert_matches!(refusals(&mut world), [1..8, 0]);
    world.steps(SECOND);
    assert_eq!(refusals(&mut world), [0, 0]);
}
