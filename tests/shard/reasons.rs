//! Every problem of a group is reported by `health` with its code, and logged once when it begins.

use crate::client::{Client, GROUP, formed, group, keyspace, leader_of};
use crate::stranger::{Mended, Mistake, mend};
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::storage::segment::{log_directory, segment_path};
use margay_types::GroupId;
use margay_wire::admin::{KeyspaceCreate, StatusRequest};
use std::path::{Path, PathBuf};

/// The codes of the problems that a node reports, each with its group.
fn health(world: &mut World, place: usize) -> Vec<(u16, Option<GroupId>)> {
    let asked = StatusRequest {
        from_group: GroupId::SYSTEM,
        groups_max: 1,
    };
    let mut operator = Client::operate(world, place, 3_000);
    world.answers.remove(&(place, operator.connection));
    let health = operator.admin(world, &asked).health;
    health.iter().map(|it| (it.code, it.group)).collect()
}

/// Fails unless the node has logged this problem.
fn demand_line(world: &mut World, place: usize, code: Code) {
    let news = world.shard(place).take_notices();
    let lines = news.iter().filter(|it| it.code == code);
    assert_eq!(lines.count(), 1, "{code}: {news:?}");
}

/// Creates group 1 with a machine that makes this mistake.
pub(crate) fn found(world: &mut World, mistake: Mistake) {
    let leader = leader_of(world, GroupId::SYSTEM).unwrap();
    let asked = KeyspaceCreate {
        name: "strangers".to_owned(),
        machine: "stranger".to_owned(),
        options: postcard::to_allocvec(&mistake).unwrap(),
        ..keyspace(1)
    };
    Client::operate(world, leader, 1).admin(world, &asked);
}

#[test]
fn a_machine_that_stopped_is_a_reason() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    client.panic(&mut world, session, 1);
    world.until("it stops", |world| group(world, 0, GROUP)?.stopped);
    let reason = (Code::StoppedMachine.number(), Some(GROUP));
    assert_eq!(health(&mut world, 0), [reason]);
    demand_line(&mut world, 0, Code::StoppedMachine);
}

#[test]
fn a_binary_that_cannot_run_a_group_is_a_reason() {
    let mut world = formed(3, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    mend(Mended::At(leader));
    found(&mut world, Mistake::New);
    let other = (leader + 1) % 3;
    world.until("it is refused", |world| group(world, other, GROUP)?.stopped);
    let reason = (Code::UnfitBinary.number(), Some(GROUP));
    assert_eq!(health(&mut world, other), [reason]);
    demand_line(&mut world, other, Code::UnfitBinary);
    mend(Mended::Nowhere);
}

#[test]
fn a_replica_that_goes_another_way_is_a_reason() {
    let mut world = formed(3, 0);
    mend(Mended::Everywhere);
    found(&mut world, Mistake::Differ);
    let leader = world.until("it is led", |world| leader_of(world, GROUP));
    let wrong = (leader + 1) % 3;
    mend(Mended::AllBut(wrong));
    let mut client = Client::connect(&mut world, leader, 2);
    let session = client.open(&mut world);
    let request = client.count(&mut world, session, (1, 1), 0);
    client.wait(&mut world, request);
    world.until("it stops", |world| group(world, wrong, GROUP)?.stopped);
    let reason = (Code::ReplicaDiverged.number(), Some(GROUP));
    assert_eq!(health(&mut world, wrong), [reason]);
    demand_line(&mut world, wrong, Code::ReplicaDiverged);
    mend(Mended::Nowhere);
}

/// The log of the node was replaced by an older copy.
#[test]
fn a_replica_that_no_log_knows_of_is_a_reason() {
    let mut world = formed(3, 0);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    let place = (leader + 1) % 3;
    let log = log_directory(Path::new("data"), 0);
    let segments = (1..4).map(|number| segment_path(&log, number));
    let manifests = ["manifest.a", "manifest.b"].map(|name| log.join(name));
    let paths: Vec<PathBuf> = segments.chain(manifests).collect();
    let copy = |world: &World| {
        let disk = &world.nodes[place].disk;
        let there = paths.iter().filter_map(|path| disk.bytes(path).ok());
        there.collect::<Vec<_>>()
    };
    // The copy must have all three segments, so wait until the spare is filled.
    world.steps(100);
    let older = copy(&world);
    crate::client::create(&mut world, leader, 1);
    world.until("it is born", |world| group(world, place, GROUP));
    world.steps(100);
    world.crash(place);
    for (path, bytes) in paths.iter().zip(&older) {
        world.nodes[place].disk.overwrite(path, 0, bytes).unwrap();
    }
    world.start(place);
    let reason = (Code::LostReplica.number(), Some(GROUP));
    world.until("it is missed", |world| {
        health(world, place).contains(&reason).then_some(())
    });
}
