//! Data that the disk cannot read.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::forgetting::health;
use crate::memory::until_equal;
use crate::world::{World, log_options};
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::shard::RewriteStatus;

use margay_engine::storage::segment::segment_path;
use std::path::Path;

/// Makes all segments of a node unreadable, except for blocks that are written later.
fn fail_reads(world: &mut World, place: usize) {
    let disk = &world.node(place).disk;
    let segments = (0..30).map(|number| segment_path(Path::new("data/log-0"), number));
    let failing = segments.filter(|path| {
        disk.fail_reads(path, 0..log_options().segment_bytes)
            .is_ok()
    });
    assert!(failing.count() > 1);
}

/// The follower lacks entries that the leader's disk cannot read. The other follower has them.
#[test]
fn a_follower_catches_up_although_its_leader_cannot_read_what_it_needs() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    let away = (leader + 1) % 3;
    world.isolate(away);
    for sequence in 1..=10 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        let answer = client.wait(&mut world, request);
        assert_matches!(answer, Told::Done(_));
    }
    let last = group(&mut world, leader, GROUP).unwrap().last;
    fail_reads(&mut world, leader);
    world.cuts.clear();
    world.until("the one that was away has all", |world| {
        (group(world, away, GROUP)?.durable >= last).then_some(())
    });
}

/// The replica has just restarted, so the entries that it must apply are only on its disk.
#[test]
fn a_replica_that_cannot_read_what_it_must_apply_stops_and_says_why() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..=10 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        let answer = client.wait(&mut world, request);
        assert_matches!(answer, Told::Done(_));
    }
    let follower = (leader + 1) % 3;
    world.isolate(follower);
    world.crash(follower);
    world.start(follower);
    world.until("it is there", |world| group(world, follower, GROUP));
    fail_reads(&mut world, follower);
    world.cuts.clear();
    let stopped = world.until("it stops", |world| group(world, follower, GROUP)?.stopped);
    assert!(stopped.starts_with("Unreadable at index "), "{stopped}");
    assert!(stopped.contains("unreadable sector"), "{stopped}");
    let request = client.count(&mut world, session, (11, 1), 0);
    assert_matches!(client.wait(&mut world, request), Told::Done(_));
}

/// The node goes on with its open file, and would miss the segment only at its next start.
#[test]
fn a_deleted_segment_is_written_again_from_memory() {
    // The later the deletion, the further a new spare has got.
    for (nodes, later) in [(3, 0)].into_iter().chain((0..8).map(|later| (1, later))) {
        let mut world = formed(nodes, 1);
        world.steps(70);
        let leader = leader_of(&mut world, GROUP).unwrap();
        let mut client = Client::connect(&mut world, leader, 1);
        let session = client.open(&mut world);
        for sequence in 1..=10 {
            let request = client.count_large(&mut world, session, sequence, 200 << 10);
            assert_matches!(client.wait(&mut world, request), Told::Done(_));
        }
        world.steps(later);
        let disk = &world.nodes[leader].disk;
        let paths = (0..30).map(|number| segment_path(Path::new("data/log-0"), number));
        assert!(paths.filter(|path| disk.lose_file(path).is_ok()).count() > 3);
        let mut has_reason = |is_wanted: bool| {
            world.until("health follows the repair", |world| {
                let has_it = health(world, leader)
                    .iter()
                    .any(|it| it.code == Code::DamageFound.number());
                (has_it == is_wanted).then_some(())
            });
        };
        has_reason(true);
        has_reason(false);

        let news = world.shard(leader).take_notices();
        assert!(news.iter().any(|it| it.text.contains("of the log is gone")));

        world.crash(leader);
        world.start(leader);
        world.until("a leader", |world| leader_of(world, GROUP));
        if nodes == 3 {
            until_equal(&mut world);
        }
        assert_eq!(health(&mut world, leader), []);
    }
}

fn with_deleted_segments() -> World {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    for sequence in 1..=10 {
        let request = client.count_large(&mut world, session, sequence, 200 << 10);
        assert_matches!(client.wait(&mut world, request), Told::Done(_));
    }
    for node in &world.nodes {
        let paths = (0..30).map(|number| segment_path(Path::new("data/log-0"), number));
        assert!(
            paths
                .filter(|path| node.disk.lose_file(path).is_ok())
                .count()
                > 3
        );
    }
    world
}

#[test]
fn a_stop_that_cannot_write_deleted_segments_again_is_a_failure() {
    let mut world = with_deleted_segments();
    world.node(0).holds_writes = true;
    world.shard(0).request_stop();
    world.until("it gives up", |world| {
        world.shard(0).is_ready_to_stop().then_some(())
    });
    assert_eq!(
        world.shard(0).unfinished_rewrite(),
        Some(RewriteStatus::GivenUp)
    );
}

#[test]
fn a_stop_waits_until_deleted_segments_are_written_again() {
    let mut world = with_deleted_segments();
    (0..3).for_each(|place| world.shard(place).request_stop());
    world.until("all have stopped", |world| {
        for place in 0..3 {
            let Some(shard) = &mut world.node(place).shard else {
                continue;
            };
            if shard.is_ready_to_stop() {
                assert_eq!(shard.unfinished_rewrite(), None);
                world.crash(place);
            }
        }
        world
            .nodes
            .iter()
            .all(|it| it.shard.is_none())
            .then_some(())
    });
    (0..3).for_each(|place| world.start(place));
    world.steps(200);
    until_equal(&mut world);
    (0..3).for_each(|place| assert_eq!(health(&mut world, place), []));
}
