//! Options that an operator changes.

use crate::client::{Client, GROUP, Session, Told, formed, keyspace, leader_of};
use crate::forgetting::health;
use crate::histories::ask;
use crate::memory::until_equal;
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::OPTIONS_BYTES_MAX;
use margay_resources::map::{Full, Limits, Put, Written};
use margay_types::GroupId;
use margay_wire::Refusal;
use margay_wire::admin::{
    GroupOptions, KeyspaceCreate, OptionsAnswer, OptionsChange, OptionsRequest,
};

/// Returns the leader.
pub(crate) fn create_map(world: &mut World) -> usize {
    let system = leader_of(world, GroupId::SYSTEM).unwrap();
    ask(
        world,
        system,
        &KeyspaceCreate {
            machine: "map".to_owned(),
            ..keyspace(1)
        },
    );
    world.until("the map has a leader", |world| leader_of(world, GROUP))
}

fn limit(state_bytes_max: u64) -> Vec<u8> {
    postcard::to_allocvec(&Limits { state_bytes_max }).unwrap()
}

fn in_force(world: &mut World, leader: usize) -> GroupOptions {
    ask(world, leader, &OptionsRequest::new(GROUP, None)).unwrap()
}

fn change(world: &mut World, leader: usize, change: OptionsChange) -> OptionsAnswer {
    let answer = ask(world, leader, &OptionsRequest::new(GROUP, Some(change)));
    world.steps(10);
    answer
}

fn alter(world: &mut World, leader: usize, to: Vec<u8>) -> OptionsAnswer {
    let from = in_force(world, leader);
    change(world, leader, OptionsChange::new(from, to, false))
}

pub(crate) fn put(
    world: &mut World,
    (client, session): (&mut Client, Session),
    sequence: u64,
    key: &[u8],
) -> Result<Written, Full> {
    let payload = postcard::to_allocvec(&Put {
        key,
        value: &[7; 200 << 10],
    })
    .unwrap();
    let request = client.command(world, session, (sequence, sequence), (1, &payload));
    match client.wait(world, request) {
        Told::Done(output) => postcard::from_bytes(&output).unwrap(),
        Told::Refused(refusal) => panic!("{refusal:?}"),
    }
}

#[test]
fn altered_options_outlive_a_checkpoint() {
    let mut world = formed(3, 0);
    let leader = create_map(&mut world);
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    alter(&mut world, leader, limit(300 << 10)).unwrap();
    for sequence in 1..=40 {
        put(&mut world, (&mut client, session), sequence, b"a").unwrap();
    }
    world.steps(100);
    let follower = (leader + 1) % 3;
    let floor = world
        .shard(follower)
        .replicas()
        .find(|it| it.group == GROUP)
        .unwrap()
        .replica
        .log_floor();
    assert!(
        floor.index.number() > 10,
        "the entry with the options is released"
    );
    world.crash(follower);
    world.start(follower);
    let full = put(&mut world, (&mut client, session), 41, b"b").unwrap_err();
    assert_eq!(full.state_bytes_max, 300 << 10);
    until_equal(&mut world);
    assert_eq!(
        health(&mut world, follower),
        [],
        "it has not gone another way"
    );

    alter(&mut world, leader, limit(1 << 20)).unwrap();
    put(&mut world, (&mut client, session), 42, b"b").unwrap();
    until_equal(&mut world);
}

#[test]
fn new_options_are_not_told_as_an_upgrade() {
    let mut world = formed(1, 0);
    create_map(&mut world);
    world.steps(120);
    world.shard(0).take_notices();
    alter(&mut world, 0, limit(6)).unwrap();
    world.steps(120);
    let codes: Vec<Code> = world
        .shard(0)
        .take_notices()
        .iter()
        .map(|it| it.code)
        .collect();
    assert_eq!(codes, [Code::OperatorCommand]);
}

#[test]
fn a_plan_or_a_change_from_other_options_changes_nothing() {
    let mut world = formed(3, 0);
    let leader = create_map(&mut world);
    let first = in_force(&mut world, leader);
    change(
        &mut world,
        leader,
        OptionsChange::new(first.clone(), limit(5), true),
    )
    .unwrap();
    assert_eq!(in_force(&mut world, leader), first);
    alter(&mut world, leader, limit(6)).unwrap();
    change(
        &mut world,
        leader,
        OptionsChange::new(first, limit(7), false),
    )
    .unwrap();
    assert_eq!(in_force(&mut world, leader).bytes, limit(6));
}

#[test]
fn options_are_refused_with_a_reason() {
    let mut world = formed(1, 1);
    assert!(
        alter(&mut world, 0, vec![1])
            .unwrap_err()
            .contains("does not let its options change")
    );

    let mut world = formed(1, 0);
    create_map(&mut world);
    assert!(
        alter(&mut world, 0, vec![0xFF])
            .unwrap_err()
            .contains("does not accept")
    );
    let large = OptionsChange::new(
        in_force(&mut world, 0),
        vec![0; OPTIONS_BYTES_MAX + 1],
        false,
    );
    let mut operator = Client::operate(&mut world, 0, 9);
    let request = operator.send_admin(&mut world, &OptionsRequest::new(GROUP, Some(large)));
    assert_matches!(
        operator.wait(&mut world, request),
        Told::Refused(Refusal::BadRequest)
    );
}
