//! Fences and versions are serial numbers. They never go back under the name of a keyspace, whatever happens to it.

use crate::client::{Client, GROUP, Told, create, formed, keyspace, leader_of};
use crate::deletions::delete;
use crate::histories::{ask, await_same, run, take_over, write};
use crate::world::World;
use margay_types::GroupId;
use margay_wire::admin::{GroupsCountOn, KeyspaceCreate, RecoveryRestart};

/// Runs a command, and returns its serial number.
fn serial(world: &mut World, group: u32) -> u64 {
    let group = GroupId::new(group);
    let leader = world.until("it is led", |world| leader_of(world, group));
    world.steps(20);
    let mut client = Client::connect(world, leader, 500 + world.now_ns);
    client.group = group;
    let request = client.send_replace(world);
    let session = client.bound(world, request);
    let sequence = session.attached.next.number();
    let request = client.command(world, session, (sequence, 1), (9, &[]));
    match client.wait(world, request) {
        Told::Done(output) => postcard::from_bytes(&output).unwrap(),
        Told::Refused(refusal) => panic!("{refusal:?}"),
    }
}

fn create_again(world: &mut World) {
    delete(world);
    let leader = leader_of(world, GroupId::SYSTEM).unwrap();
    create(world, leader, 1);
}

#[test]
fn a_keyspace_that_is_made_anew_goes_on_above_its_earlier_numbers() {
    let mut world = formed(3, 1);
    let mut last = serial(&mut world, 1);
    assert!(last < 10, "at first it is the index");
    for group in [2, 3] {
        create_again(&mut world);
        let next = serial(&mut world, group);
        assert!(next > last, "{next} after {last}");
        (0..3).for_each(|place| world.crash(place));
        (0..3).for_each(|place| world.start(place));
        last = serial(&mut world, group);
        assert!(last > next && last < next + 10, "{last} after {next}");
    }
}

/// The replica that is kept lacks the last entries. The others are filled anew, and must compute the same.
#[test]
fn a_recovered_group_goes_on_above_the_numbers_that_it_lost() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let [kept, other] = [1, 2].map(|more| (leader + more) % 3);
    world.steps(150);
    world.isolate(kept);
    write(&mut world, leader, 10);
    let lost = serial(&mut world, 1);
    world.crash(leader);
    world.crash(other);
    world.cuts.clear();
    take_over(&mut world, kept, GROUP, 1);
    let recovered = serial(&mut world, 1);
    assert!(recovered > lost, "{recovered} after {lost}");
    world.start(leader);
    world.start(other);
    world.steps(300);
    create_again(&mut world);
    assert!(serial(&mut world, 2) > recovered + 1_000);
}

#[test]
fn all_replicas_of_a_recovered_group_have_the_same_numbers() {
    let mut world = formed(3, 1);
    let kept = leader_of(&mut world, GROUP).unwrap();
    let others = [1, 2].map(|more| (kept + more) % 3);
    world.steps(150);
    others.iter().for_each(|place| world.crash(*place));
    take_over(&mut world, kept, GROUP, 1);
    serial(&mut world, 1);
    others.iter().for_each(|place| world.start(*place));
    await_same(&mut world, &[0, 1, 2]);
    serial(&mut world, 1);
    await_same(&mut world, &[0, 1, 2]);
}

#[test]
fn a_group_that_starts_again_empty_goes_on_above_its_earlier_numbers() {
    let mut world = formed(3, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let replicas = 1;
    let alone = KeyspaceCreate {
        replicas,
        ..keyspace(1)
    };
    ask(&mut world, leader, &alone);
    let before = serial(&mut world, 1);
    let lost = leader_of(&mut world, GROUP).unwrap();
    world.steps(100);
    world.crash(lost);
    let asked = RecoveryRestart(run(&world, 5), GROUP);
    ask(&mut world, (lost + 1) % 3, &asked);
    assert!(serial(&mut world, 1) > before + 1_000);
}

/// The entries that group 0 has lost may have created a keyspace of any name.
#[test]
fn keyspaces_begin_in_a_later_era_after_a_recovery_of_group_0() {
    let mut world = formed(1, 0);
    let asked = GroupsCountOn(world.genesis().cluster_id(), GroupId::new(10));
    ask(&mut world, 0, &asked);
    create(&mut world, 0, 1);
    assert!(serial(&mut world, 11) > 1_000);
}
