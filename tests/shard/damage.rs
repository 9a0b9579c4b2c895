//! A damaged replica is replaced by itself, from what the others have.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::storage::record::{RecordKind, RecordView};
use margay_types::{GroupId, Index, ReplicaNumber};
use std::ops::RangeInclusive;

const LARGE_BYTES: usize = 200 << 10;

fn write(world: &mut World, client: &mut Client, session: Session, sequences: RangeInclusive<u64>) {
    for sequence in sequences {
        let request = client.count_large(world, session, sequence, LARGE_BYTES);
        let answer = client.wait(world, request);
        assert_matches!(answer, Told::Done(_));
    }
}

/// Its number, and what its machine has applied.
fn replica(world: &mut World, place: usize) -> Option<(ReplicaNumber, [u8; 16])> {
    let mut replicas = world.shard(place).replicas();
    let replica = replicas.find(|it| it.group == GROUP)?;
    Some((replica.replica.number(), replica.host.chain()))
}

/// The number of each replica, and what it has applied.
fn applied(world: &mut World) -> Vec<Option<(ReplicaNumber, Index)>> {
    let of = |place| {
        let mut replicas = world.shard(place).replicas();
        let replica = replicas.find(|it| it.group == GROUP)?;
        Some((replica.replica.number(), replica.host.applied_index()))
    };
    (0..3).map(of).collect()
}

/// A leader goes on behind everything that was there before, all have applied the same, and nobody needed a new
/// replica.
fn demand_all_whole(world: &mut World, before: &[Option<(ReplicaNumber, Index)>]) {
    world.until("all have the same again", |world| {
        let now = applied(world);
        let goes_on = now.iter().zip(before).all(|(now, before)| {
            let both = now.zip(*before);
            both.is_some_and(|(now, before)| now.0 == before.0 && now.1 > before.1)
        });
        let chains: Vec<_> = (0..3).map(|place| Some(replica(world, place)?.1)).collect();
        (goes_on && chains.iter().all(|chain| *chain == chains[0])).then_some(())
    });
}

/// While a replica is damaged, its node frees nothing. After its repair, the log goes on as before.
#[test]
fn a_damaged_entry_comes_from_another_member() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let place = (leader + 1) % 3;
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    write(&mut world, &mut client, session, 1..=10);
    let (old, _) = replica(&mut world, place).unwrap();
    world.crash(place);
    world.node(place).damage(GROUP);
    world.start(place);
    assert_eq!(replica(&mut world, place), None, "it takes no part");
    let (now, _) = world.until("it has the state again", |world| {
        let (own, others) = (replica(world, place)?, replica(world, leader)?);
        (own.1 == others.1).then_some(own)
    });
    assert_eq!(now, old, "no new replica was needed");
    write(&mut world, &mut client, session, 11..=130);
    world.node(place).is_mended();
    world.crash(3 - leader - place);
    write(&mut world, &mut client, session, 131..=133);
    world.crash(place);
    world.start(place);
    write(&mut world, &mut client, session, 134..=135);
}

/// No leader can be elected before they have repaired each other.
#[test]
fn members_with_different_damages_repair_each_other() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    write(&mut world, &mut client, session, 1..=10);
    world.steps(50);
    let before = applied(&mut world);
    (0..3).for_each(|place| world.crash(place));
    for place in 0..3 {
        world.node(place).damage_before(GROUP, place * 2);
        world.start(place);
        assert_eq!(replica(&mut world, place), None, "it takes no part");
    }
    demand_all_whole(&mut world, &before);
    (0..3).for_each(|place| world.node(place).is_mended());
    (0..3).for_each(|place| world.crash(place));
    (0..3).for_each(|place| world.start(place));
    demand_all_whole(&mut world, &before);
}

/// A leader was cut off with a command that nobody else has. The others have another one at its place.
#[test]
fn a_replica_whose_entries_nobody_has_is_replaced() {
    let mut world = formed(3, 1);
    let old_leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, old_leader, 1);
    let session = client.open(&mut world);
    write(&mut world, &mut client, session, 1..=3);
    world.isolate(old_leader);
    client.count_large(&mut world, session, 4, LARGE_BYTES);
    world.steps(20);
    let (old, _) = replica(&mut world, old_leader).unwrap();
    world.crash(old_leader);
    world.node(old_leader).damage(GROUP);
    world.until("another leader", |world| leader_of(world, GROUP));
    world.cuts.clear();
    world.start(old_leader);
    let (new, _) = world.until("a new replica has the state", |world| {
        let others = replica(world, (old_leader + 1) % 3)?;
        replica(world, old_leader).filter(|own| own.1 == others.1)
    });
    assert!(new > old, "{new} after {old}");
}

/// No new replica can take its place, because another node is away. The other group goes on for as long as that takes.
#[test]
fn a_damaged_replica_does_not_keep_the_log_of_others() {
    let mut world = formed(3, 2);
    let (away, place, other) = (0, 1, GroupId::new(2));
    world.steps(300);
    world.crash(away);
    world.steps(200);
    world.crash(place);
    world.node(place).may_be_damaged();
    let is_birth = |record: &RecordView<'_>| record.kind() == RecordKind::Created;
    world.node(place).damage_all(GROUP, is_birth);
    world.start(place);
    let leader = world.until("a leader", |world| leader_of(world, other));
    let mut client = Client::connect(&mut world, leader, 1);
    client.group = other;
    let session = client.open(&mut world);
    write(&mut world, &mut client, session, 1..=200);
    world.start(away);
    world.until("it is replaced", |world| replica(world, place));
}

/// It has the entry in memory, but not on disk, from where it would send it. The third node is away.
#[test]
fn a_leader_that_cannot_read_an_entry_sends_the_state() {
    let mut world = formed(3, 1);
    world.steps(300);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let (behind, away) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    world.steps(20);
    world.isolate(behind);
    write(&mut world, &mut client, session, 1..=8);
    world.steps(20);
    world.crash(away);
    world.node(leader).damage_before(GROUP, 6);
    world.cuts.clear();
    let request = client.count_large(&mut world, session, 9, 1_000);
    world.until("the command is done", |world| {
        client
            .answer(world, request)
            .filter(|told| matches!(told, Told::Done(_)))
    });
    world.node(leader).is_mended();
}

/// One bad block of a batch holds entries of many groups.
#[test]
fn many_damaged_replicas_are_repaired_at_once() {
    let mut world = formed(3, 16);
    let groups = (1..=16).map(GroupId::new);
    for group in groups.clone() {
        let leader = world.until("a leader", |world| leader_of(world, group));
        let mut client = Client::connect(&mut world, leader, group.number().into());
        client.group = group;
        let session = client.open(&mut world);
        let request = client.count_large(&mut world, session, 1, 1_000);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.steps(50);
    let numbers = |world: &mut World| -> Vec<_> {
        let replicas = world.shard(0).replicas();
        replicas.map(|it| it.replica.number()).collect()
    };
    let before = numbers(&mut world);
    world.crash(0);
    groups.for_each(|group| world.node(0).damage(group));
    // Its first questions reach nobody.
    world.isolate(0);
    world.start(0);
    world.steps(400);
    world.cuts.clear();
    world.steps(800);
    assert_eq!(numbers(&mut world), before);
}

/// It frees nothing while a replica is damaged.
#[test]
fn a_damaged_replica_is_repaired_on_a_full_disk() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let place = (leader + 1) % 3;
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    world.steps(50);
    world.nodes[place].disk.set_capacity_bytes(0);
    // Outputs that stay make checkpoints too large to free anything.
    for sequence in 1..=30 {
        let request = client.count(&mut world, session, (sequence, 1), 60_000);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    let mut other = Client::connect(&mut world, leader, 2);
    let session = other.open_many(&mut world, 1)[0];
    write(&mut world, &mut other, session, 1..=16);
    world.steps(20);
    assert!(world.shard(place).space_level() >= margay_engine::storage::SpaceLevel::Hard);
    world.crash(place);
    world.node(place).damage(GROUP);
    world.start(place);
    world.until("it is repaired", |world| replica(world, place));
}
