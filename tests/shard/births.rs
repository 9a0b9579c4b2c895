//! A replica acts only after its birth is durable in two places: in the log, as a record, and in the manifest, which
//! says up to which index groups were created.

use crate::client::{Client, create, formed, group, keyspace, leader_of};
use crate::world::World;
use core::assert_matches;
use margay_engine::storage::manifest::{ManifestCopy, ManifestKind};
use margay_engine::storage::node_manifest::NodeManifest;
use margay_simulation::disk_fault::FaultPlan;
use margay_types::{GroupId, Index};
use margay_wire::admin::{KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal};
use std::path::Path;

/// The index up to which groups are created, by the newest copy of a node's manifest.
fn created_up_to(world: &World, place: usize) -> Index {
    let copy = |name| {
        let bytes = world.nodes[place]
            .disk
            .bytes(&Path::new("data").join(name))
            .unwrap();
        ManifestCopy::parse(ManifestKind::Node, &bytes).ok()
    };
    let newest = ["manifest.a", "manifest.b"]
        .into_iter()
        .filter_map(copy)
        .max_by_key(|copy| copy.counter);
    NodeManifest::parse(&newest.unwrap().body)
        .unwrap()
        .created_up_to
}

/// A keyspace with three groups is created. In each run, the power fails at another operation of the disk.
#[test]
fn a_replica_acts_when_the_manifest_knows_of_it_wherever_the_power_went_off() {
    let ids = [1, 2, 3].map(GroupId::new);
    for crash_after in 0..24 {
        let mut world = formed(1, 0);
        let disk = world.nodes[0].disk.clone();
        disk.set_plan(FaultPlan::crash_at(disk.operation_count() + crash_after));
        let mut operator = Client::operate(&mut world, 0, 1);
        world.node(0).watched = Some(Vec::new());
        operator.send_create(&mut world, 3);
        world.steps(100);
        let turns = world.node(0).watched.take().unwrap();
        world.crash(0);
        let has_acted = turns.iter().any(|turn| turn.groups.contains_key(&ids[0]));
        assert!(!has_acted || created_up_to(&world, 0) > Index::ZERO);
        world.start(0);
        world.until("the restarted node leads", |world| {
            leader_of(world, GroupId::SYSTEM)
        });
        create(&mut world, 0, 3);
        for id in ids {
            let what = format!("group {id} acts after a crash at operation {crash_after}");
            world.until(&what, |world| group(world, 0, id));
            assert!(
                created_up_to(&world, 0) > Index::ZERO,
                "{what}, and the manifest is silent"
            );
        }
    }
}

/// More replicas are created at once than the log has memory for. They must be born one after the other, and a power
/// cut in between must lose none of them.
#[test]
fn births_that_find_no_room_wait_for_it() {
    let mut world = formed(1, 0);
    let mut operator = Client::operate(&mut world, 0, 1);
    let asked = KeyspaceCreate {
        options: vec![7; 60 << 10],
        ..keyspace(80)
    };
    operator.send_admin(&mut world, &asked);
    let born = |world: &mut World, id| group(world, 0, GroupId::new(id));
    world.until("the first is born, or more", |world| born(world, 1));
    world.crash(0);
    world.start(0);
    world.steps(50);
    for id in [1, 40, 80] {
        world.until("every one is born", |world| born(world, id));
    }
}

/// The group count is legal, but the segment heads of this log have no room for that many groups.
#[test]
fn groups_that_the_log_cannot_take_are_refused() {
    let mut world = formed(1, 0);
    let mut operator = Client::operate(&mut world, 0, 1);
    let answer = operator.admin(&mut world, &keyspace(1_000));
    assert_matches!(
        answer,
        KeyspaceCreated::Refused(KeyspaceRefusal::BadGroupCount { max: 500.. })
    );
}

/// The disk is full while a keyspace is created, and groups make room with checkpoints from the reserve. Then the disk
/// has room again, and the node restarts twice, the second time soon after the first. It must continue with the
/// births.
#[test]
fn a_node_that_was_full_in_the_middle_of_births_starts_again() {
    for crash_after in (0..150).step_by(30) {
        let mut world = formed(1, 1);
        let mut operator = Client::operate(&mut world, 0, 1);
        let asked = |name: &str, groups| KeyspaceCreate {
            name: name.to_owned(),
            options: vec![7; 60 << 10],
            ..keyspace(groups)
        };
        operator.admin(&mut world, &asked("bulk", 4));
        world.until("bulk is born", |world| group(world, 0, GroupId::new(5)));
        world.steps(50);
        world.nodes[0].disk.set_capacity_bytes(0);
        operator.send_admin(&mut world, &asked("others", 100));
        world.steps(600);
        world.crash(0);
        world.nodes[0].disk.set_capacity_bytes(1 << 30);
        world.start(0);
        let disk = world.nodes[0].disk.clone();
        disk.set_plan(FaultPlan::crash_at(disk.operation_count() + crash_after));
        world.steps(100);
        world.crash(0);
        world.start(0);
        world.until("every one is born", |world| {
            group(world, 0, GroupId::new(105))
        });
    }
}
