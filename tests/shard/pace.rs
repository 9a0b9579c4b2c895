//! What a member that receives the state costs the others.

use crate::client::{Client, GROUP, Session, Told, formed, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::limits::{BACKGROUND_BYTES_PER_SECOND_MIN, MemoryUse};

const LARGE: usize = 200 << 10;
/// What feeds and streams may send in a tick.
const TICK_BYTES: u64 = BACKGROUND_BYTES_PER_SECOND_MIN / 100;

/// Clients write in every tick, so the log is never at rest.
#[test]
fn a_stream_keeps_to_the_pace_while_clients_write() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let away = (leader + 1) % 3;
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    world.isolate(away);
    // The state has some megabytes of outputs that nobody has acknowledged.
    let mut hoarder = Client::connect(&mut world, leader, 2);
    for hoard in hoarder.open_many(&mut world, 2) {
        for sequence in 1..=55 {
            let kept = hoarder.count(&mut world, hoard, (sequence, 1), 60_000);
            hoarder.wait(&mut world, kept);
        }
    }
    let mut sequence = 0;
    let needs_state = |world: &mut World| {
        let [ours, theirs] = [leader, away].map(|place| {
            let mut replicas = world.shard(place).replicas();
            let found = replicas.find(|it| it.group == GROUP).unwrap();
            (found.replica.log_floor().index, found.replica.last_index())
        });
        ours.0 > theirs.1
    };
    while !needs_state(&mut world) {
        sequence += 1;
        let request = client.count_large(&mut world, session, sequence, LARGE);
        client.wait(&mut world, request);
    }
    let mut write = |world: &mut World| {
        sequence += 1;
        client.count(world, session, (sequence, sequence), 0);
        world.step();
    };
    // The writes of a virtual disk are never slowed, so the allowance would rise without a cap.
    let disk = &world.nodes[leader].disk;
    disk.set_background_cap(BACKGROUND_BYTES_PER_SECOND_MIN);
    (0..50).for_each(|_| write(&mut world));
    world.carried_bytes.clear();
    world.cuts.clear();
    let mut sent = vec![0];
    for _ in 0..80 {
        write(&mut world);
        let bytes = world.carried_bytes.get(&(leader, away));
        sent.push(bytes.copied().unwrap_or(0) as u64);
    }
    assert!(sent.last() > Some(&(1 << 20)), "the state is on its way");
    let most = sent.windows(11).map(|ten| ten[10] - ten[0]).max();
    // A stream may catch up a little, and entries come besides.
    assert!(
        most < Some(20 * TICK_BYTES + (512 << 10)),
        "{most:?} bytes in ten ticks"
    );
}

/// Writes for four seconds, faster than the disk of one member can follow. That member gets the state, falls behind,
/// and needs the next one. Returns the member, and the most segments that the leader has had.
fn outrun_a_member(world: &mut World, memory: Option<MemoryUse>) -> (usize, usize) {
    let leader = leader_of(world, GROUP).unwrap();
    let slow = (leader + 1) % 3;
    world.nodes[slow].disk.set_memory(memory);
    let mut client = Client::connect(world, leader, 1);
    let session: Session = client.open(world);
    let mut sequences = 1..;
    let (mut waits, mut segments) = (None, 0);
    for tick in 0..400 {
        world.node(slow).holds_writes = tick % 12 != 0;
        let told = waits.and_then(|request| client.answer(world, request));
        assert!(
            !matches!(told, Some(Told::Refused(_))),
            "{told:?} in tick {tick}"
        );
        if waits.is_none() || told.is_some() {
            let four = sequences.by_ref().take(4);
            let sent = four.map(|it| client.count_large(world, session, it, LARGE));
            waits = sent.last();
        }
        world.step();
        segments = segments.max(world.nodes[leader].segments());
    }
    world.node(slow).holds_writes = false;
    let told = client.wait(world, waits.unwrap());
    assert_matches!(told, Told::Done(_));
    (slow, segments)
}

/// A state that was installed and runs has fitted into memory, even if the member never caught up with it.
#[test]
fn a_slow_member_with_enough_memory_accepts_each_state_like_one_without_a_limit() {
    let ticks_to_catch_up = |memory| {
        let mut world = formed(3, 1);
        let (slow, _) = outrun_a_member(&mut world, memory);
        let last_index = |world: &mut World, place| {
            let mut replicas = world.shard(place).replicas();
            replicas
                .find(|it| it.group == GROUP)
                .unwrap()
                .replica
                .last_index()
        };
        (0..3_000).position(|_| {
            world.step();
            last_index(&mut world, slow) >= last_index(&mut world, (slow + 1) % 3)
        })
    };
    let without_limit = ticks_to_catch_up(None);
    assert!(without_limit.is_some());
    assert_eq!(
        ticks_to_catch_up(Some(MemoryUse::new(0, 1 << 30))),
        without_limit
    );
}

#[test]
fn a_member_that_cannot_keep_up_does_not_fill_the_disks_of_the_others() {
    let mut world = formed(3, 1);
    let (slow, segments) = outrun_a_member(&mut world, None);
    assert!(segments < 21, "{segments} of 24 segments were in use");
    let mut replicas = world.shard(slow).replicas();
    let refills = replicas
        .find(|it| it.group == GROUP)
        .unwrap()
        .received_checkpoints;
    assert!(
        (1..5).contains(&refills),
        "the state came {refills} times, {segments}"
    );
}
