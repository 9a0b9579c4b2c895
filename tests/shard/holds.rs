//! A leader that holds appends nothing for a short time, pins exactly its entry, and says truly whether that held.

use crate::backups::{back_up, pin, read, try_ask};
use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::histories::write;
use crate::machine::Tell;
use crate::shelf::{LARGE_BYTES, Shelves, view};
use crate::world::World;
use core::assert_matches;
use margay_engine::limits::{BACKUP_HOLD_NS, BACKUP_PIN_TIMEOUT_NS, BACKUP_QUIET_NS, TICK_NS};
use margay_types::{GroupId, Index};
use margay_wire::admin::backup::{
    BackupAction, CheckpointRoom, HoldAction, HoldAnswer, HoldStage, HoldStep, PinnedState,
};
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;
use xxhash_rust::xxh3::xxh3_128;

const RUN: u64 = 7;

fn ticks(time_ns: u64) -> usize {
    usize::try_from(time_ns / TICK_NS).unwrap()
}

fn ask(world: &mut World, place: usize, run: u64, action: HoldAction) -> HoldAnswer {
    try_ask(world, place, &HoldStep::new(run, action, vec![GROUP]))
        .unwrap()
        .unwrap()
}

fn step_of(world: &mut World, place: usize, run: u64, action: HoldAction) -> HoldStage {
    let answer = ask(world, place, run, action);
    let HoldAnswer::Stages(mut stages) = answer else {
        panic!("{answer:?}")
    };
    stages.pop().unwrap()
}

fn step(world: &mut World, place: usize, action: HoldAction) -> HoldStage {
    step_of(world, place, RUN, action)
}

/// Repeats a step while its answer says so.
fn finish(world: &mut World, place: usize, action: HoldAction) -> HoldStage {
    world.until("the step has had its effect", |world| {
        let is_over = |stage: &HoldStage| {
            !matches!(
                stage,
                HoldStage::Busy
                    | HoldStage::Appended
                    | HoldStage::Confirming
                    | HoldStage::Writing { .. }
            )
        };
        Some(step(world, place, action)).filter(is_over)
    })
}

/// Returns the index of the entry, once that is committed.
fn hold(world: &mut World, place: usize) -> Index {
    let stage = finish(world, place, HoldAction::Hold);
    let HoldStage::Committed(index) = stage else {
        panic!("{stage:?}")
    };
    index
}

fn pinned(world: &mut World, place: usize) -> PinnedState {
    let stage = finish(world, place, HoldAction::Look);
    let HoldStage::Pinned(state) = stage else {
        panic!("{stage:?}")
    };
    *state
}

fn room(world: &mut World) -> CheckpointRoom {
    let answer = ask(world, 0, RUN, HoldAction::Measure);
    let HoldAnswer::Room(room) = answer else {
        panic!("{answer:?}")
    };
    room
}

#[track_caller]
fn demand_lost(stage: &HoldStage) {
    assert_matches!(stage, HoldStage::Lost(_));
}

/// Three nodes, and the place of the leader.
fn led() -> (World, usize) {
    let mut world = formed(3, 1);
    world.steps(10);
    let leader = leader_of(&mut world, GROUP).unwrap();
    (world, leader)
}

/// A command, a new session, a timer and another backup all want an entry. Reads go on.
#[test]
fn a_leader_that_holds_appends_nothing() {
    let (mut world, leader) = led();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    let alarm = postcard::to_allocvec(&Tell(1, Some(200))).unwrap();
    let request = client.command(&mut world, session, (1, 1), (3, &alarm));
    client.wait(&mut world, request);
    let index = hold(&mut world, leader);
    for request in [
        client.count(&mut world, session, (2, 1), 0),
        client.send_replace(&mut world),
    ] {
        let told = client.wait(&mut world, request);
        assert_matches!(told, Told::Refused(Refusal::NotReady { .. }));
    }
    assert_eq!(
        step_of(&mut world, leader, RUN + 1, HoldAction::Hold),
        HoldStage::Busy
    );
    assert!(back_up(&mut world, leader, (GROUP, RUN + 2), BackupAction::Pin).is_err());
    let request = client.query(&mut world, QueryLevel::Linearizable);
    assert_matches!(client.wait(&mut world, request), Told::Done(_));
    world.steps(25);
    assert_eq!(view(&mut world, leader).replica.last_index(), index);

    assert_eq!(
        finish(&mut world, leader, HoldAction::Release),
        HoldStage::Unbroken
    );
    let request = client.count(&mut world, session, (2, 1), 0);
    assert_matches!(client.wait(&mut world, request), Told::Done(_));
    assert!(
        view(&mut world, leader).host.tick_due().is_none(),
        "the timer has fired"
    );
}

/// It was stopped, so it knows of no other leader, and its log ends at its entry.
#[test]
fn a_leader_that_was_replaced_does_not_call_its_hold_unbroken() {
    let (mut world, old) = led();
    hold(&mut world, old);
    world.isolate(old);
    world.node(old).is_paused = true;
    let new = world.until("another leader", |world| {
        (0..3).find(|it| *it != old && view(world, *it).replica.is_leader())
    });
    world.steps(10);
    write(&mut world, new, 1);
    world.node(old).is_paused = false;
    demand_lost(&finish(&mut world, old, HoldAction::Release));
}

/// Its operator repeats the request, and then dies.
#[test]
fn a_hold_ends_by_itself() {
    let (mut world, leader) = led();
    let until_ns = world.now_ns + BACKUP_HOLD_NS;
    let index = hold(&mut world, leader);
    while world.now_ns < until_ns {
        assert_eq!(
            step(&mut world, leader, HoldAction::Hold),
            HoldStage::Committed(index)
        );
    }
    world.steps(2);
    write(&mut world, leader, 1);
    demand_lost(&step(&mut world, leader, HoldAction::Hold));
    demand_lost(&finish(&mut world, leader, HoldAction::Release));
}

#[test]
fn a_hold_that_is_dropped_ends_at_once_with_its_pin() {
    let (mut world, leader) = led();
    hold(&mut world, leader);
    ask(&mut world, leader, RUN, HoldAction::Drop);
    write(&mut world, leader, 1);
    demand_lost(&step(&mut world, leader, HoldAction::Look));
}

#[test]
fn a_hold_that_is_released_before_its_entry_is_committed_is_broken() {
    let (mut world, leader) = led();
    world.isolate(leader);
    assert_eq!(
        step(&mut world, leader, HoldAction::Hold),
        HoldStage::Appended
    );
    demand_lost(&step(&mut world, leader, HoldAction::Release));
}

#[test]
fn a_pin_has_exactly_the_entry_of_its_hold_with_the_length_and_the_hash_of_its_state() {
    let (mut world, leader) = led();
    let mut client = Client::connect(&mut world, leader, 1);
    let session = client.open(&mut world);
    // Outputs that are not acknowledged give the state several chunks.
    for sequence in 1..=6 {
        let request = client.count(&mut world, session, (sequence, 1), 60_000);
        client.wait(&mut world, request);
    }
    let index = hold(&mut world, leader);
    assert_eq!(
        finish(&mut world, leader, HoldAction::Release),
        HoldStage::Unbroken
    );
    // A newer checkpoint is complete before the operator asks.
    pin(&mut world, leader, (GROUP, RUN + 1));
    let state = pinned(&mut world, leader);
    let saved = read(&mut world, leader, (GROUP, RUN), state.chunks);
    assert!(state.chunks > 1);
    assert_eq!((state.index, saved.outline().index), (index, index));
    assert_eq!(
        (state.bytes, state.hash),
        (saved.state.len() as u64, xxh3_128(&saved.state))
    );
}

#[test]
fn a_pin_without_a_hold_tells_its_hash_too() {
    let (mut world, leader) = led();
    let chunks = pin(&mut world, leader, (GROUP, RUN));
    let saved = read(&mut world, leader, (GROUP, RUN), chunks);
    assert_eq!(pinned(&mut world, leader).hash, xxh3_128(&saved.state));
}

#[test]
fn a_pin_outlasts_the_leadership_and_the_patience_while_it_is_kept_but_no_restart() {
    let (mut world, old) = led();
    let index = hold(&mut world, old);
    assert_eq!(
        finish(&mut world, old, HoldAction::Release),
        HoldStage::Unbroken
    );
    world.isolate(old);
    for _ in 0..3 {
        world.steps(ticks(BACKUP_PIN_TIMEOUT_NS / 2));
        ask(&mut world, old, RUN, HoldAction::Keep);
    }
    assert!(!view(&mut world, old).replica.is_leader());
    let chunks = pinned(&mut world, old).chunks;
    assert_eq!(
        read(&mut world, old, (GROUP, RUN), chunks).outline().index,
        index
    );
    world.crash(old);
    world.start(old);
    demand_lost(&step(&mut world, old, HoldAction::Look));
}

#[test]
fn one_request_holds_all_groups_that_the_shard_leads() {
    let mut world = formed(1, 3);
    world.steps(10);
    let groups: Vec<GroupId> = [1, 2, 3, 9].map(GroupId::new).into();
    let answer = try_ask(&mut world, 0, &HoldStep::new(RUN, HoldAction::Hold, groups));
    let stages = [
        HoldStage::Appended,
        HoldStage::Appended,
        HoldStage::Appended,
        HoldStage::NotLeader,
    ];
    assert_eq!(answer, Some(Ok(HoldAnswer::Stages(stages.into()))));
}

/// Entries that the machine releases make a checkpoint due at once.
#[test]
fn a_leader_that_prepares_puts_its_own_checkpoints_off_for_a_while() {
    let mut shelves = Shelves::new(1, 1);
    (0..15).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    assert_eq!(
        finish(&mut shelves.world, 0, HoldAction::Prepare),
        HoldStage::Ready
    );
    shelves.remove(0, 15);
    let world = &mut shelves.world;
    let before = view(world, 0).replica.log_floor().index;
    world.steps(ticks(BACKUP_QUIET_NS) - 20);
    assert_eq!(view(world, 0).replica.log_floor().index, before);
    world.until("a checkpoint", |world| {
        (view(world, 0).replica.log_floor().index > before).then_some(())
    });
}

/// With these answers the command saves the groups one by one.
#[test]
fn a_shard_tells_that_it_lacks_room_and_holds_nothing_when_it_is_full() {
    let mut shelves = Shelves::new(1, 1);
    (0..5).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    let before = room(&mut shelves.world);
    assert!(
        before.checkpoint_bytes[0] > 0 && before.disk_bytes > 0,
        "{before:?}"
    );
    shelves.world.nodes[0].disk.set_capacity_bytes(0);
    assert_eq!(room(&mut shelves.world).disk_bytes, 0);
    assert!((5..300).any(|key| shelves.try_put(key, LARGE_BYTES).is_err()));
    assert_eq!(room(&mut shelves.world).log_bytes, 0);
    assert_eq!(
        step(&mut shelves.world, 0, HoldAction::Hold),
        HoldStage::NoRoom
    );
}
