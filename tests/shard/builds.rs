//! The machines of large states are built after the start.

use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::forgetting::{SECOND, Scene, health, standing};
use crate::memory::{state, until_equal};
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::{MemoryUse, SHRINK_TICKS};
use margay_engine::storage::payload::ChunkHeader;
use margay_engine::storage::record::RecordView;
use margay_machine::Stopped;
use margay_raft::Standing;
use margay_types::GroupId;
use margay_wire::client::{Query, QueryLevel};
use margay_wire::{FrameKind, Refusal, Splitter};
use std::ops::RangeInclusive;

const SMALL: GroupId = GroupId::new(2);

/// Gives `GROUP` a checkpoint of megabytes, by the answers that a session keeps.
pub(crate) fn enlarge(world: &mut World) {
    let leader = leader_of(world, GROUP).unwrap();
    let mut client = Client::connect(world, leader, 7);
    let sessions = client.open_many(world, 2);
    for sequence in 1..=30 {
        let request = client.count(world, sessions[1], (sequence, 1), 60_000);
        assert_matches!(client.wait(world, request), Told::Done(_));
    }
    for sequence in 1..=60 {
        let request = client.count_large(world, sessions[0], sequence, 200 << 10);
        assert_matches!(client.wait(world, request), Told::Done(_));
    }
    world.steps(SECOND);
}

pub(crate) fn is_being_built(world: &mut World, place: usize) -> bool {
    let view = world.shard(place).replicas().find(|it| it.group == GROUP);
    view.unwrap().stopped.is_some_and(Stopped::is_being_built)
}

fn codes(world: &mut World, place: usize) -> Vec<u16> {
    let reasons = health(world, place).into_iter();
    reasons
        .filter(|it| it.group == Some(GROUP))
        .map(|it| it.code)
        .collect()
}

/// Three nodes, and the place of a follower that has just started again.
fn restarted(before_start: impl FnOnce(&mut World, usize)) -> (World, usize) {
    let mut world = formed(3, 1);
    enlarge(&mut world);
    let follower = (leader_of(&mut world, GROUP).unwrap() + 1) % 3;
    world.crash(follower);
    before_start(&mut world, follower);
    world.start(follower);
    assert!(is_being_built(&mut world, follower));
    (world, follower)
}

#[test]
fn a_small_group_answers_while_the_machine_of_a_large_one_is_built() {
    let mut world = formed(1, 2);
    enlarge(&mut world);
    world.crash(0);
    world.start(0);
    let mut client = Client::connect(&mut world, 0, 1);
    let mut ask = |world: &mut World, group| {
        let query = Query {
            group,
            ..client.question(QueryLevel::Linearizable, &[])
        };
        let request = client.ask(world, &query);
        client.wait(world, request)
    };
    while !matches!(ask(&mut world, SMALL), Told::Done(_)) {}
    assert!(is_being_built(&mut world, 0));
    assert_eq!(world.shard(0).sample().starting_replicas, 1);
    assert_eq!(leader_of(&mut world, GROUP), Some(0));
    assert_eq!(world.shard(0).inventory().stopped, 0);
    assert_eq!(codes(&mut world, 0), [Code::MemberBehind.number()]);

    let mut late = Client::connect(&mut world, 0, 2);
    let request = late.send_open(&mut world, 5_000);
    let told = late.wait(&mut world, request);
    assert_matches!(told, Told::Refused(Refusal::NotReady { .. }));
    let told = ask(&mut world, GROUP);
    assert_matches!(&told, Told::Done(count) if count[..] == [90]);
    assert_eq!(world.shard(0).sample().starting_replicas, 0);
    assert_eq!(health(&mut world, 0), []);
}

#[test]
fn a_replica_whose_machine_is_built_stores_entries_and_is_offered_no_state() {
    let (mut world, follower) = restarted(|_, _| ());
    let leader = leader_of(&mut world, GROUP).unwrap();
    world.nodes[follower].holds_tasks = true;
    world.crash(3 - leader - follower);

    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    world.steps(SECOND);
    world.overheard = Some(Vec::new());
    world.steps(3 * SECOND);
    let request = client.count(&mut world, session, (1, 1), 0);
    assert_matches!(client.wait(&mut world, request), Told::Done(_));
    assert!(is_being_built(&mut world, follower));
    world.nodes[follower].holds_tasks = false;
    world.until("it has applied all", |world| {
        (state(world, follower) == state(world, leader)).then_some(())
    });
    for (_, _, bytes) in world.overheard.unwrap() {
        let mut splitter = Splitter::default();
        assert!(
            splitter
                .split(&bytes)
                .all(|it| it.unwrap().kind != FrameKind::PeerStream)
        );
    }
}

/// They have dropped nothing, so the leader has no reason to stop the growth of the state.
#[test]
fn members_whose_machines_are_built_do_not_count_as_lacking_memory() {
    let (mut world, follower) = restarted(|_, _| ());
    let leader = leader_of(&mut world, GROUP).unwrap();
    let other = 3 - leader - follower;
    world.nodes[leader]
        .disk
        .set_memory(Some(MemoryUse::new(3 << 20, 20 << 20)));
    world.crash(other);
    world.start(other);
    for place in [follower, other] {
        world.nodes[place].holds_tasks = true;
    }
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    // The leader believes only what two looks in a row have found.
    for sequence in 1..=3 * SHRINK_TICKS / 100 {
        world.steps(SECOND);
        let request = client.count(&mut world, session, (sequence, 1), 0);
        let told = client.wait(&mut world, request);
        assert_matches!(told, Told::Done(_));
    }
    assert!(is_being_built(&mut world, follower) && is_being_built(&mut world, other));
}

#[test]
fn proof_of_an_older_disk_in_a_group_without_its_machine_fences_the_others() {
    let mut world = formed(3, 1);
    enlarge(&mut world);
    let Scene {
        mut world,
        forgetful,
        ..
    } = Scene::play_in(world, |_| ());
    world.start(forgetful);
    world.nodes[forgetful].holds_tasks = true;
    world.steps(SECOND);
    assert!(is_being_built(&mut world, forgetful));
    for group in [GROUP, GroupId::SYSTEM] {
        assert_eq!(standing(&world, forgetful, group), Some(Standing::Fenced));
    }
}

#[test]
fn a_checkpoint_that_cannot_be_read_after_the_start_is_named_and_replaced() {
    let (mut world, follower) = restarted(|_, _| ());
    let is_chunk = |it: &RecordView<'_>| ChunkHeader::parse(it).is_some();
    world.nodes[follower].damage_all(GROUP, is_chunk);
    world.until("it says why", |world| {
        let reasons = health(world, follower);
        reasons
            .iter()
            .any(|it| it.text.contains("its checkpoint cannot be read"))
            .then_some(())
    });
    until_equal(&mut world);
}

#[test]
fn a_large_state_without_its_machine_or_without_memory_gets_that_reason() {
    let (mut world, follower) = restarted(|world, place| world.nodes[place].has_counter = false);
    world.steps(SECOND);
    assert_eq!(codes(&mut world, follower), [Code::UnfitBinary.number()]);

    let (mut world, follower) = restarted(|_, _| ());
    world.nodes[follower]
        .disk
        .set_memory(Some(MemoryUse::new(99 << 20, 100 << 20)));
    world.steps(SECOND);
    assert_eq!(
        codes(&mut world, follower),
        [Code::StateDoesNotFit.number()]
    );
    world.nodes[follower]
        .disk
        .set_memory(Some(MemoryUse::new(9 << 20, 100 << 20)));
    until_equal(&mut world);
}

/// Lets groups of a single node append commands of 20 KiB in turn. Each call continues the same sessions.
fn write_in_turn<const N: usize>(
    world: &mut World,
    groups: [GroupId; N],
    sequences: RangeInclusive<u64>,
) {
    let mut writers = groups.map(|group| {
        let mut client =
            Client::connect(world, 0, 10 * sequences.start() + u64::from(group.number()));
        client.group = group;
        let session = client.open(world);
        (client, session)
    });
    for sequence in sequences {
        for (client, session) in &mut writers {
            let request = client.count_large(world, *session, sequence, 20 << 10);
            let told = client.wait(world, request);
            assert_matches!(told, Told::Done(_), "{sequence}: {told:?}");
        }
    }
}

/// Both states have 1.8 MB. The node restarts at several distances from their checkpoints.
#[test]
fn large_groups_replay_together_only_if_they_can_share_a_long_read() {
    let mut world = formed(1, 2);
    for group in [GROUP, SMALL] {
        let mut client = Client::connect(&mut world, 0, u64::from(group.number()));
        client.group = group;
        let session = client.open_many(&mut world, 1)[0];
        for sequence in 1..=30 {
            let request = client.count(&mut world, session, (sequence, 1), 60_000);
            assert_matches!(client.wait(&mut world, request), Told::Done(_));
        }
    }
    write_in_turn(&mut world, [GROUP, SMALL], 1..=200);
    // For each group that is being built, returns the number of entries after its checkpoint.
    let tails = |world: &mut World| -> Vec<u64> {
        let replicas = world.shard(0).replicas();
        let waiting = replicas.filter(|it| it.stopped.is_some_and(Stopped::is_being_built));
        waiting
            .map(|it| it.replica.last_index().since(it.host.applied_index()))
            .collect()
    };
    let (mut long_count, mut short_count, mut lone_count) = (0, 0, 0);
    for round in 20..49 {
        // In the last rounds, one group is idle, and the other writes a long tail at once. The groups take turns,
        // because either of them may be the first to be built.
        let long = |turn: u64| 451 + 55 * turn..=505 + 55 * turn;
        match round {
            ..45 => write_in_turn(&mut world, [GROUP, SMALL], 10 * round + 1..=10 * round + 10),
            45..47 => write_in_turn(&mut world, [GROUP], long(round - 45)),
            47.. => write_in_turn(&mut world, [SMALL], long(round - 47)),
        }
        world.crash(0);
        world.start(0);
        // With one turn in each step, builds that end separately are seen in different steps.
        world.nodes[0].is_slow = true;
        let before = tails(&mut world);
        assert_eq!(before.len(), 2);
        let left = world.until("a machine is built", |world| {
            Some(tails(world).len()).filter(|it| *it < 2)
        });
        world.nodes[0].is_slow = false;
        if before.iter().all(|it| *it > 40) {
            assert_eq!(left, 0, "{before:?}");
            long_count += 1;
        } else if before.iter().all(|it| *it < 20) {
            assert_eq!(left, 1, "{before:?}");
            short_count += 1;
        } else if before.iter().any(|it| *it < 20) && before.iter().any(|it| *it > 50) {
            assert_eq!(left, 1, "{before:?}");
            lone_count += 1;
        }
        world.until("both have replayed", |world| {
            (world.shard(0).sample().starting_replicas == 0).then_some(())
        });
        world.steps(20);
    }
    assert!(
        long_count > 0 && short_count > 0 && lone_count > 0,
        "{long_count} {short_count} {lone_count}"
    );
}
