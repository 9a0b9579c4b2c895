//! The log is read again while the replicas run, and damage is mended from memory.

use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::storage::Disk;
use margay_engine::storage::record::{RecordKind, RecordView};
use margay_engine::storage::segment::segment_path;
use margay_types::Index;
use std::path::PathBuf;

/// Reads all segments of a node, some more than once. Returns how often damage was found.
fn check_all(world: &mut World, place: usize) -> usize {
    let mut found = 0;
    for _ in 0..24 {
        world.shard(place).scrub_next_segment();
        world.steps(150);
        let news = world.shard(place).take_notices();
        let damages = news.iter().filter(|news| news.code == Code::DamageFound);
        found += damages.count();
    }
    found
}

/// Look at the restart: nothing of the damaged file is needed any more.
#[test]
fn what_a_disk_has_lost_is_written_again_before_anybody_needs_it() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..=8 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.steps(100);
    let place = (leader + 1) % 3;
    let disk = world.nodes[place].disk.clone();
    let log = PathBuf::from("data/log-0");
    let files = disk.run(disk.list(&log)).unwrap();
    let segments = files.iter().filter(|file| file.ends_with(".segment"));
    // The oldest commands, by the sequence of the first batch in their segment.
    let written = segments.filter_map(|file| {
        let path = log.join(file);
        let bytes = disk.bytes(&path).unwrap();
        let sequence = u64::from_le_bytes(bytes[4_120..4_128].try_into().unwrap());
        let command = bytes.windows(64).position(|bytes| bytes == [7; 64])?;
        (sequence > 0).then_some((sequence, path, command))
    });
    let (_, path, command) = written.min().unwrap();
    disk.flip_bit(&path, command as u64 + 1_000, 2).unwrap();
    assert!(check_all(&mut world, place) > 0, "nobody noticed");
    world.steps(300);
    world.crash(place);
    // It finds no damaged replica.
    world.start(place);
    world.until("it is back", |world| {
        let mut replicas = world.shard(place).replicas();
        let own = replicas.find(|it| it.group == GROUP)?.host.applied_index();
        drop(replicas);
        let mut replicas = world.shard(leader).replicas();
        (replicas.find(|it| it.group == GROUP)?.host.applied_index() == own).then_some(())
    });
}

#[test]
fn a_damaged_header_of_a_segment_is_found_and_written_again() {
    let mut world = formed(3, 1);
    world.steps(300);
    let disk = world.nodes[0].disk.clone();
    for path in (1..8).map(|number| segment_path(&PathBuf::from("data/log-0"), number)) {
        if disk.bytes(&path).is_ok_and(|bytes| bytes[0] != 0) {
            disk.flip_bit(&path, 20, 1).unwrap();
        }
    }
    assert!(check_all(&mut world, 0) > 0, "nobody noticed");
    assert_eq!(check_all(&mut world, 0), 0);
}

/// A group that writes little may have everything in the segment that its log writes to.
#[test]
fn the_segment_that_is_written_to_is_read_again_too() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let place = (leader + 1) % 3;
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..=4 {
        let request = client.count_large(&mut world, session, sequence, 1_000);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    world.steps(300);
    world.node(place).damage_before(GROUP, 2);
    assert!(check_all(&mut world, place) > 0, "nobody noticed");
    world.node(place).is_mended();
    world.crash(place);
    world.start(place);
    let mut replicas = world.shard(place).replicas();
    assert!(replicas.any(|it| it.group == GROUP), "it was damaged");
}

/// It is larger than all entries in the log, so no other reason makes the group write it again.
#[test]
fn a_damaged_checkpoint_is_written_again_however_large_it_is() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let place = (leader + 1) % 3;
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    let mut hoarder = Client::connect(&mut world, leader, 2);
    for hoard in hoarder.open_many(&mut world, 2) {
        for sequence in 1..=40 {
            let kept = hoarder.count(&mut world, hoard, (sequence, 1), 60_000);
            assert_matches!(hoarder.wait(&mut world, kept), Told::Done(_));
        }
    }
    let ends = |world: &mut World| {
        let mut replicas = world.shard(place).replicas();
        let found = replicas.find(|it| it.group == GROUP).unwrap();
        (found.host.applied_index(), found.replica.log_floor().index)
    };
    let (hoarded, _) = ends(&mut world);
    let mut sequences = 1..300;
    while ends(&mut world).1 <= hoarded {
        let sequence = sequences.next().expect("a checkpoint");
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
        world.steps(20);
    }
    world.steps(1_000);
    let newest = std::cell::Cell::new(Index::ZERO);
    let is_chunk = |record: &RecordView<'_>| record.kind() == RecordKind::CheckpointChunk;
    world.node(place).damage_all(GROUP, |record| {
        if is_chunk(record) {
            newest.set(newest.get().max(record.index()));
        }
        false
    });
    let is_newest = |record: &RecordView<'_>| is_chunk(record) && record.index() == newest.get();
    world.node(place).damage_all(GROUP, is_newest);
    assert!(check_all(&mut world, place) > 0, "nobody noticed");
    world.steps(1_000);
    world.node(place).is_mended();
    world.crash(place);
    world.start(place);
    let mut replicas = world.shard(place).replicas();
    assert!(replicas.any(|it| it.group == GROUP), "it was damaged");
}
