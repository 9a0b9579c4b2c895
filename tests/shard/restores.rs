//! A restore meets what else happens in a cluster: elections, repeats, other restores, recoveries, moves and deletions.

use crate::backups::{ERA, STATE, Saved, save, saved_shelves, try_ask};
use crate::changes::{ask, begin_move, demand_on, finish, mapped};
use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::deletions::delete;
use crate::histories::{await_same, write};
use crate::machine::Tell;
use crate::moving::overheard;
use crate::recovering::{look, recover, tell};
use crate::restore_steps::{open, send, step};
use crate::shelf::view;
use crate::world::World;
use margay_machine::era_of;
use margay_types::SessionId;
use margay_wire::admin::backup::{
    Blob, KeyspaceRestore, KeyspaceRestored, RestoreAction, RestoreStage, RestoreStep,
};
use margay_wire::admin::{
    Intent, Keyspace, KeyspaceCreated, KeyspaceDelete, RecoverStep, ReplicaRecovered,
    SessionExpire, SessionListRequest, Spread, Survivor,
};
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;
use margay_wire::{FrameKind, peer};

/// A counter at 3.
pub(crate) fn saved_counter() -> Saved {
    let mut world = formed(1, 1);
    write(&mut world, 0, 3);
    save(&mut world, GROUP)
}

fn demand_count(world: &mut World, place: usize) {
    let mut client = Client::connect(world, place, world.now_ns);
    let request = client.query(world, QueryLevel::Causal);
    assert_eq!(client.wait(world, request), Told::Done(vec![3]));
}

/// Asks once, whatever the answer is.
fn try_step(
    world: &mut World,
    place: usize,
    action: &RestoreAction,
) -> Result<RestoreStage, Refusal> {
    try_ask(
        world,
        place,
        &RestoreStep::new(GROUP, STATE, action.clone()),
    )
    .unwrap()
}

/// The operator's stream is still being read back when the leader's takes its place, at the same index.
#[test]
fn what_was_read_of_a_dropped_stream_is_not_taken_for_the_next_one() {
    let saved = saved_counter();
    let actions = saved.actions();
    let mut world = saved.new_cluster(3);
    world.isolate(0);
    send(&mut world, 0, &actions);
    send(&mut world, 1, &actions[..2]);
    world.node(1).holds_tasks = true;
    assert_eq!(
        try_step(&mut world, 1, &actions[2]),
        Ok(RestoreStage::Reading)
    );
    world.steps(5);
    world.cuts.clear();
    world.overheard = Some(Vec::new());
    let asked_at = world.until("it asks the leader for chunks", |world| {
        let mut words = overheard(world, FrameKind::PeerStream).into_iter();
        let (_, _, body) = words.find(|(from, ..)| *from == 1)?;
        Some(peer::stream(&body).unwrap().at.index)
    });
    assert_eq!(asked_at, saved.outline().index);
    world.node(1).holds_tasks = false;
    open(&mut world);
    await_same(&mut world, &[0, 1, 2]);
    demand_count(&mut world, 1);
}

/// A file was read wrongly once. The repeat reads it well, and skips the chunk that is stored.
#[test]
fn a_wrong_chunk_of_an_earlier_attempt_is_not_installed() {
    let saved = saved_counter();
    let actions = saved.actions();
    let mut wrong = actions.clone();
    let RestoreAction::Chunk(_, last) = &mut wrong[2] else {
        panic!("it has two chunks")
    };
    let mut bytes = last.bytes().to_vec();
    *bytes.last_mut().unwrap() ^= 1;
    *last = Blob::new(bytes);
    let mut world = saved.new_cluster(3);
    send(&mut world, 0, &wrong[..3]);
    send(&mut world, 0, &actions);
    world.steps(50);
    assert!(view(&mut world, 0).replica.lacks_first_snapshot());
    send(&mut world, 1, &actions);
    open(&mut world);
    await_same(&mut world, &[0, 1, 2]);
    demand_count(&mut world, 0);
}

#[test]
fn a_stream_with_another_hash_or_other_entries_begins_again() {
    let (mut shelves, saved) = saved_shelves();
    shelves.world = saved.new_cluster(1);
    let (world, actions) = (&mut shelves.world, saved.actions());
    for last in [
        RestoreAction::End(0),
        RestoreAction::Entries(Blob::new(vec![1; 64])),
    ] {
        send(world, 0, &actions[..actions.len() - 1]);
        let _ = try_step(world, 0, &last);
        assert_eq!(
            step(world, 0, &RestoreAction::Look),
            Some(RestoreStage::Empty)
        );
    }
    send(world, 0, &actions);
    open(world);
    shelves.demand_whole();
}

#[test]
fn a_state_of_another_length_than_was_announced_is_not_installed() {
    let saved = saved_counter();
    let (mut world, mut actions) = (saved.new_cluster(1), saved.actions());
    let RestoreAction::Begin { bytes, .. } = &mut actions[0] else {
        panic!("it begins so")
    };
    *bytes += 1;
    send(&mut world, 0, &actions);
    assert_eq!(
        step(&mut world, 0, &RestoreAction::Look),
        Some(RestoreStage::Empty)
    );
}

fn create(world: &mut World, request: &KeyspaceRestore) -> Keyspace {
    let answer = ask(world, request);
    let KeyspaceRestored::Answered(KeyspaceCreated::Created(keyspace)) = answer else {
        panic!("{answer:?}")
    };
    keyspace
}

#[test]
fn a_repeat_goes_on_only_if_it_gets_what_it_asks_for() {
    let mut first = saved_counter().request(STATE);
    (first.request.groups, first.request.replicas, first.states) = (2, 2, vec![Some(STATE); 2]);
    let mut world = formed(3, 0);
    let existed = KeyspaceRestored::Answered(KeyspaceCreated::Existed(create(&mut world, &first)));
    for intent in [Intent::Plan, Intent::Begin] {
        let mut repeat = |change: fn(&mut KeyspaceRestore)| {
            let mut request = first.clone();
            request.intent = intent;
            change(&mut request);
            ask(&mut world, &request)
        };
        assert_eq!(repeat(|_| ()), existed);
        assert_eq!(
            repeat(|it| (it.era, it.request.replicas) = (ERA - 1, 0)),
            existed
        );
        assert_eq!(repeat(|it| it.era += 1), KeyspaceRestored::EarlierEra);
        assert_eq!(
            repeat(|it| it.spread = Some(Spread::Even)),
            KeyspaceRestored::OtherKeys
        );
        assert_eq!(
            repeat(|it| it.request.replicas = 3),
            KeyspaceRestored::OtherReplicas(2)
        );
    }
}

/// Restores a counter on the only node. Returns it with the era of the first serial number that it gives.
fn restore_as(
    world: &mut World,
    saved: &Saved,
    name: &str,
    beside: Option<&str>,
) -> (Keyspace, u32) {
    let mut request = saved.request(STATE);
    (request.request.name, request.beside) = (name.to_owned(), beside.map(str::to_owned));
    let keyspace = create(world, &request);
    let group = keyspace.groups[0];
    world.steps(20);
    for action in saved.actions() {
        try_ask(world, 0, &RestoreStep::new(group, STATE, action))
            .unwrap()
            .unwrap();
    }
    world.until("it is open", |world| {
        let stage = try_ask(
            world,
            0,
            &RestoreStep::new(group, STATE, RestoreAction::Open),
        );
        (stage == Some(Ok(RestoreStage::Open))).then_some(())
    });
    let mut client = Client::connect(world, 0, world.now_ns);
    client.group = group;
    let request = client.send_replace(world);
    let session = client.bound(world, request);
    let request = client.command(world, session, (1, 1), (9, &[]));
    let Told::Done(serial) = client.wait(world, request) else {
        panic!("it serves")
    };
    (keyspace, era_of(postcard::from_bytes(&serial).unwrap()))
}

#[test]
fn each_restore_is_above_all_keyspaces_but_those_of_its_own_command() {
    let (saved, mut world) = (saved_counter(), formed(1, 0));
    let (_, first) = restore_as(&mut world, &saved, "a", None);
    assert_eq!(restore_as(&mut world, &saved, "b", Some("a")).1, first);
    let (Keyspace { name, created, .. }, second) = restore_as(&mut world, &saved, "c", None);
    assert_eq!(second, first + 2);
    ask(&mut world, &KeyspaceDelete { name, created });
    assert_eq!(restore_as(&mut world, &saved, "d", Some("b")).1, second + 2);
    let mut last = saved.request(STATE);
    last.era = era_of(u64::MAX);
    assert_eq!(ask(&mut world, &last), KeyspaceRestored::NoEraLeft);
}

#[test]
fn a_member_takes_over_only_with_its_state() {
    let saved = saved_counter();
    let mut world = saved.new_cluster(3);
    (1..3).for_each(|place| world.crash(place));
    world.steps(300);
    let remains = look(&mut world, 0, GROUP);
    let (last, greatest) = (remains.last, remains.greatest);
    assert!(Survivor::from(remains).lacks_first_state());
    let told = tell(
        &mut world,
        0,
        GROUP,
        RecoverStep::TakeOver { last, greatest },
    );
    assert_eq!(told, ReplicaRecovered::NoVote);
    send(&mut world, 0, &saved.actions());
    world.steps(20);
    assert!(!Survivor::from(look(&mut world, 0, GROUP)).lacks_first_state());
    recover(&mut world, GROUP, 0);
    assert!(view(&mut world, 0).host.is_closed());
    open(&mut world);
    demand_count(&mut world, 0);
}

#[test]
fn a_revoked_session_of_a_backup_ends_with_the_others() {
    let mut world = formed(1, 1);
    world.steps(10);
    Client::connect(&mut world, 0, 1).open_many(&mut world, 2);
    let mut operator = Client::operate(&mut world, 0, 77);
    let listed = operator.insist(
        &mut world,
        &SessionListRequest::new(GROUP, SessionId::new(0), 10),
    );
    let row = &listed.sessions[0];
    operator.admin(
        &mut world,
        &SessionExpire::new(GROUP, row.session, row.client),
    );
    let saved = save(&mut world, GROUP);
    assert_eq!(saved.outline().sessions, 2);
    let mut world = saved.new_cluster(3);
    send(&mut world, 0, &saved.actions());
    world.steps(20);
    assert!(
        view(&mut world, 0)
            .host
            .listed_session(row.session)
            .unwrap()
            .is_revoked
    );
    open(&mut world);
    await_same(&mut world, &[0, 1, 2]);
    for place in 0..3 {
        assert_eq!(
            view(&mut world, place)
                .host
                .sessions_from(SessionId::new(0))
                .count(),
            0
        );
    }
}

/// The new cluster is younger than the log, and the group has waited for longer than the timer has left.
#[test]
fn a_timer_goes_on_with_the_time_that_it_had_left() {
    let mut world = formed(1, 1);
    world.steps(1_000);
    let mut client = Client::connect(&mut world, 0, 1);
    let session = client.open(&mut world);
    let alarm = postcard::to_allocvec(&Tell(1, Some(8_000))).unwrap();
    client.command(&mut world, session, (1, 1), (3, &alarm));
    world.steps(500);
    let request = client.count(&mut world, session, (2, 1), 0);
    client.wait(&mut world, request);
    let saved = save(&mut world, GROUP);
    let mut world = saved.new_cluster(1);
    world.steps(400);
    send(&mut world, 0, &saved.actions());
    world.until("a leader", |world| leader_of(world, GROUP));
    open(&mut world);
    world.steps(200);
    assert!(view(&mut world, 0).host.tick_due().is_some());
    world.steps(150);
    assert!(view(&mut world, 0).host.tick_due().is_none());
}

#[test]
fn a_move_waits_for_the_state_and_its_new_member_is_closed_too() {
    let saved = saved_counter();
    let mut world = saved.new_cluster(4);
    let members = mapped(&mut world, GROUP);
    let to = (0..4).find(|it| !members.contains(it)).unwrap();
    let actions = saved.actions();
    send(&mut world, members[0], &actions[..2]);
    begin_move(&mut world, GROUP, members[0], to);
    world.steps(200);
    send(&mut world, members[0], &actions);
    finish(&mut world);
    let places: Vec<usize> = (0..4).filter(|it| *it != members[0]).collect();
    demand_on(&mut world, GROUP, &places);
    assert!(view(&mut world, to).host.is_closed());
    world.until("it is open", |world| {
        let leader = leader_of(world, GROUP)?;
        (try_step(world, leader, &RestoreAction::Open) == Ok(RestoreStage::Open)).then_some(())
    });
    demand_on(&mut world, GROUP, &places);
    demand_count(&mut world, to);
}

#[test]
fn a_keyspace_can_be_deleted_after_each_step_of_its_restore() {
    let (_, saved) = saved_shelves();
    let actions = saved.actions();
    for (sent, action) in actions.iter().enumerate() {
        let mut world = saved.new_cluster(3);
        send(&mut world, 0, &actions[..sent]);
        world.node(0).holds_tasks = true;
        let _ = try_step(&mut world, 0, action);
        delete(&mut world);
        world.steps(20);
        world.node(0).holds_tasks = false;
        for _ in 0..2 {
            world.until("it is gone", |world| {
                (0..3)
                    .all(|place| world.shard(place).replicas().all(|it| it.group != GROUP))
                    .then_some(())
            });
            assert!(try_step(&mut world, 0, action).is_err());
            world.steps(20);
            world.crash(0);
            world.start(0);
        }
    }
}
