//! Nodes that were told the limits of their disks.

use crate::client::{Client, GROUP, Told, formed, group, leader_of};
use crate::histories::ask;
use crate::world::World;
use margay_engine::codes::Code;
use margay_wire::admin::TuningRequest;
use margay_wire::refusal::Refusal;

fn limited(iops: u64, bytes_per_second: u64) -> (World, usize) {
    let mut world = formed(3, 1);
    (0..3).for_each(|place| world.crash(place));
    for place in 0..3 {
        world.nodes[place]
            .disk
            .set_limits(Some(iops), Some(bytes_per_second));
        world.start(place);
    }
    world.steps(1_000);
    let leader = leader_of(&mut world, GROUP).unwrap();
    (world, leader)
}

/// Eight sessions write for ten seconds, and no election may happen. Returns the commands that were done and refused.
fn load(
    world: &mut World,
    leader: usize,
    bytes: usize,
    mut each_step: impl FnMut(&mut World, usize),
) -> (usize, usize) {
    let term = group(world, leader, GROUP).unwrap().term;
    let mut client = Client::connect(world, leader, 1);
    let mut writers: Vec<_> = client
        .open_many(world, 8)
        .into_iter()
        .map(|it| (it, 1, None))
        .collect();
    let (mut done, mut refused) = (0, 0);
    for step in 0..1_000 {
        let (session, sequence, request) = &mut writers[step % 8];
        let told = request.map(|it| client.answer(world, it));
        match &told {
            Some(Some(Told::Done(_))) => (done, *sequence) = (done + 1, *sequence + 1),
            Some(Some(Told::Refused(Refusal::Overloaded { .. }))) => refused += 1,
            Some(Some(other)) => panic!("{other:?}"),
            Some(None) | None => {}
        }
        if !matches!(told, Some(None)) {
            *request = Some(client.count_large(world, *session, *sequence, bytes));
        }
        each_step(world, step);
        world.step();
    }
    assert_eq!(group(world, leader, GROUP).unwrap().term, term);
    (done, refused)
}

fn delays(world: &mut World, place: usize) -> String {
    let news = world.shard(place).take_notices().into_iter();
    news.filter(|it| it.code == Code::WritesDelayed)
        .map(|it| it.text)
        .collect()
}

#[test]
fn a_budget_that_suffices_refuses_nothing_and_says_nothing() {
    let (mut world, leader) = limited(500, 60 << 20);
    let (done, refused) = load(&mut world, leader, 10_000, |_, _| ());
    assert!(done > 900 && refused == 0, "{done}, {refused}");
    assert_eq!(delays(&mut world, leader), "");
}

#[test]
fn few_operations_make_larger_batches_and_the_node_says_so() {
    let (mut world, leader) = limited(30, 60 << 20);
    let (done, _) = load(&mut world, leader, 10, |_, _| ());
    assert!(done > 500, "{done}");
    let times = ask(&mut world, leader, &TuningRequest::default()).times;
    assert!(
        times.commands > 2 && times.paced_ns > times.disk_ns,
        "{times:?}"
    );
    assert!(delays(&mut world, leader).contains("for its budget"));
}

#[test]
fn a_budget_that_is_far_too_low_refuses_load_and_causes_no_election() {
    let (mut world, leader) = limited(500, 1 << 20);
    let (done, refused) = load(&mut world, leader, 64 << 10, |_, _| ());
    assert!(
        (80..=160).contains(&done) && refused > 0,
        "{done}, {refused}"
    );
}

#[test]
fn a_device_that_stalls_within_the_budget_is_named() {
    let (mut world, leader) = limited(5_000, 600 << 20);
    load(&mut world, leader, 10, |world, step| {
        world.node(leader).holds_writes = step % 10 < 6
    });
    assert!(delays(&mut world, leader).contains("for the device"));
}
