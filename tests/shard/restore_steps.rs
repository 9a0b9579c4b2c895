//! Restores a group step by step. A restored group serves all of the backup or nobody, whatever fails in between.

use crate::backups::{ERA, STATE, save, saved_shelves, try_ask};
use crate::changes::ask;
use crate::client::{Client, GROUP, Told, formed, leader_of};
use crate::histories::{await_same, reasons};
use crate::machine::Tell;
use crate::replacing;
use crate::shelf::view;
use crate::world::World;
use core::assert_matches;
use margay_engine::codes::Code;
use margay_engine::limits::{
    MemoryUse, STATE_CONFIRMATION_TIMEOUT_NS, STREAM_NO_SPACE_TIMEOUT_NS, TICK_NS,
};
use margay_machine::era_of;
use margay_simulation::disk_fault::{CrashLoss, FaultPlan};
use margay_wire::admin::backup::{KeyspaceRestored, RestoreAction, RestoreStage, RestoreStep};
use margay_wire::admin::{KeyspaceCreated, KeyspaceRefusal};
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;

/// `None` if the node is down.
pub(crate) fn step(
    world: &mut World,
    place: usize,
    action: &RestoreAction,
) -> Option<RestoreStage> {
    let asked = RestoreStep::new(GROUP, STATE, action.clone());
    world.until("the step is taken", |world| {
        match try_ask(world, place, &asked) {
            Some(Ok(RestoreStage::Reading) | Err(Refusal::NotReady { .. })) => None,
            answer => Some(answer.map(Result::unwrap)),
        }
    })
}

pub(crate) fn send(world: &mut World, place: usize, actions: &[RestoreAction]) {
    actions
        .iter()
        .for_each(|action| drop(step(world, place, action)));
}

fn await_stage(world: &mut World, place: usize, action: &RestoreAction, stage: &RestoreStage) {
    world.until("the stage", |world| {
        (step(world, place, action).as_ref() == Some(stage)).then_some(())
    });
}

/// Opens the group at whichever member leads.
pub(crate) fn open(world: &mut World) {
    world.until("it is open", |world| {
        let mut stages =
            (0..world.nodes.len()).map(|place| step(world, place, &RestoreAction::Open));
        stages
            .any(|it| it == Some(RestoreStage::Open))
            .then_some(())
    });
    world.steps(30);
}

fn expect_closed(world: &mut World, place: usize) {
    let mut client = Client::connect(world, place, world.now_ns);
    let requests = [
        client.query(world, QueryLevel::Causal),
        client.send_open(world, 5_000),
    ];
    for request in requests {
        let told = client.wait(world, request);
        assert_matches!(
            told,
            Told::Refused(Refusal::NotLeader { .. } | Refusal::NotReady { .. })
        );
    }
}

#[test]
fn a_restored_group_ends_its_sessions_and_goes_on_in_a_later_era() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    world.steps(10);
    let session = client.open(&mut world);
    let alarm = postcard::to_allocvec(&Tell(1, Some(8_000))).unwrap();
    let request = client.command(&mut world, session, (1, 1), (3, &alarm));
    client.wait(&mut world, request);
    let saved = save(&mut world, GROUP);
    let mut world = saved.new_cluster(3);
    send(&mut world, 1, &saved.actions());
    open(&mut world);
    await_same(&mut world, &[0, 1, 2]);
    for place in 0..3 {
        let it = view(&mut world, place);
        assert_eq!(it.host.session_count(), 0);
        assert!(
            it.replica.term() > saved.outline().term
                && it.host.applied_index() > saved.outline().index
        );
        assert!(it.host.tick_due().is_some(), "the timer waits");
    }
    world.until("the timer has fired", |world| {
        view(world, 0).host.tick_due().is_none().then_some(())
    });
    let leader = leader_of(&mut world, GROUP).unwrap();
    let mut client = Client::connect(&mut world, leader, 1);
    let request = client.send_open(&mut world, 60_000);
    assert_eq!(
        client.wait(&mut world, request),
        Told::Refused(Refusal::SessionExpired)
    );
    let request = client.send_replace(&mut world);
    let session = client.bound(&mut world, request);
    let request = client.command(&mut world, session, (1, 1), (9, &[]));
    let Told::Done(serial) = client.wait(&mut world, request) else {
        panic!("it serves")
    };
    assert!(era_of(postcard::from_bytes(&serial).unwrap()) > ERA);
}

#[test]
fn a_group_serves_nobody_until_a_quorum_has_its_state_and_it_is_opened() {
    let (mut shelves, saved) = saved_shelves();
    shelves.world = saved.new_cluster(3);
    let world = &mut shelves.world;
    let actions = saved.actions();
    let (end, all_but_end) = actions.split_last().unwrap();
    send(world, 0, all_but_end);
    world.steps(500);
    assert_eq!(leader_of(world, GROUP), None);
    for place in 0..3 {
        expect_closed(world, place);
        assert_eq!(reasons(world, place), [Code::BeingRestored.number()]);
    }
    world.isolate(0);
    step(world, 0, end);
    world.steps(300);
    assert_eq!(
        step(world, 0, &RestoreAction::Open),
        Some(RestoreStage::Filled)
    );
    expect_closed(world, 0);
    world.cuts.clear();
    await_stage(world, 0, &RestoreAction::Look, &RestoreStage::Ready);
    shelves.restart();
    shelves.world.steps(300);
    (0..3).for_each(|place| expect_closed(&mut shelves.world, place));
    open(&mut shelves.world);
    shelves.demand_whole();
    assert_eq!(reasons(&mut shelves.world, 0), [0; 0]);
}

/// The time is simulated. One step is a tick.
#[test]
fn a_restored_member_is_elected_and_passes_its_state_on_without_waiting_for_timeouts() {
    let (_, saved) = saved_shelves();
    let world = &mut saved.new_cluster(3);
    // Let the silent start of the new replicas pass.
    world.steps(100);
    send(world, 0, &saved.actions());
    world.until("it has the state", |world| {
        (!view(world, 0).replica.lacks_first_snapshot()).then_some(())
    });
    let installed_ns = world.now_ns;
    world.until("it leads", |world| leader_of(world, GROUP));
    let elected_ns = world.now_ns;
    let election_ticks = (elected_ns - installed_ns) / TICK_NS;
    assert!(election_ticks < 20, "{election_ticks}");
    await_stage(world, 0, &RestoreAction::Look, &RestoreStage::Ready);
    let replication_ns = world.now_ns - elected_ns;
    assert!(
        replication_ns < STATE_CONFIRMATION_TIMEOUT_NS,
        "{replication_ns}"
    );
}

/// The operator sends nothing after a refusal, like a worker that waits for its turn to retry.
#[test]
fn an_upload_is_dropped_only_if_the_shortage_lasts() {
    let (_, saved) = saved_shelves();
    let actions = saved.actions();
    for (used_mib, stage) in [(9, RestoreStage::WantsChunk(1)), (91, RestoreStage::Empty)] {
        let world = &mut saved.new_cluster(1);
        let use_memory = |world: &mut World, used_mib: u64| {
            let usage = MemoryUse::new(used_mib << 20, 100 << 20);
            world.nodes[0].disk.set_memory(Some(usage));
        };
        send(world, 0, &actions[..2]);
        use_memory(world, 91);
        world.steps(20);
        let refused = try_ask(
            world,
            0,
            &RestoreStep::new(GROUP, STATE, actions[2].clone()),
        );
        assert_matches!(refused, Some(Err(Refusal::NoSpace { .. })));
        use_memory(world, used_mib);
        world.steps(usize::try_from(STREAM_NO_SPACE_TIMEOUT_NS * 3 / 2 / TICK_NS).unwrap());
        assert_eq!(step(world, 0, &RestoreAction::Look), Some(stage));
    }
}

/// The power fails at each operation of the disk, and the same steps are repeated.
#[test]
fn no_power_cut_during_a_restore_leaves_a_part_of_the_state() {
    let (mut shelves, saved) = saved_shelves();
    shelves.world = saved.new_cluster(1);
    shelves.world.crash(0);
    let (before, actions) = (shelves.world.node(0).disk.fork(), saved.actions());
    for crash_after in 0.. {
        let world = &mut shelves.world;
        world.node(0).disk = before.fork();
        world.start(0);
        let disk = world.node(0).disk.clone();
        disk.set_plan(FaultPlan::crash_at(disk.operation_count() + crash_after));
        send(world, 0, &actions);
        world.until("it has ended", |world| {
            matches!(
                step(world, 0, &RestoreAction::Open),
                None | Some(RestoreStage::Open)
            )
            .then_some(())
        });
        if world.nodes[0].shard.is_some() {
            assert!(crash_after > 10, "{crash_after}");
            break;
        }
        world.node(0).disk = disk.crash(&CrashLoss::Drawn(crash_after));
        world.start(0);
        let early = shelves.sizes(0);
        assert!(
            early.is_err() || early.as_ref() == Ok(&shelves.expected),
            "{early:?}"
        );
        send(&mut shelves.world, 0, &actions);
        open(&mut shelves.world);
        shelves.demand_whole();
        shelves.world.crash(0);
    }
}

/// It has been elected, and nobody else has the state yet.
#[test]
fn a_restore_goes_on_with_another_member_when_the_first_is_lost() {
    let (mut shelves, saved) = saved_shelves();
    shelves.world = saved.new_cluster(3);
    let world = &mut shelves.world;
    send(world, 0, &saved.actions());
    world.until("it leads", |world| {
        view(world, 0).replica.is_leader().then_some(())
    });
    world.crash(0);
    await_stage(world, 1, &RestoreAction::Look, &RestoreStage::Empty);
    send(world, 1, &saved.actions());
    open(world);
    shelves.put(50, 10);
    shelves.world.start(0);
    shelves.demand_whole();
}

#[test]
fn a_late_restore_of_one_member_takes_nothing_back() {
    let (mut shelves, saved) = saved_shelves();
    shelves.world = saved.new_cluster(3);
    shelves.world.isolate(2);
    send(&mut shelves.world, 0, &saved.actions());
    open(&mut shelves.world);
    shelves.remove(0, 2);
    send(&mut shelves.world, 2, &saved.actions());
    send(&mut shelves.world, 0, &saved.actions());
    shelves.world.steps(100);
    expect_closed(&mut shelves.world, 2);
    shelves.world.cuts.clear();
    shelves.demand_whole();
}

#[test]
fn a_restored_group_is_replaced_restarted_and_saved_like_any_other() {
    let (mut shelves, saved) = saved_shelves();
    shelves.world = saved.new_cluster(3);
    send(&mut shelves.world, 0, &saved.actions());
    open(&mut shelves.world);
    for segments in [0, 6] {
        shelves.churn(segments);
        let place = (shelves.leader() + 1) % 3;
        let old = replacing::begin(&mut shelves.world, GROUP, place);
        replacing::finish(&mut shelves.world, GROUP, place, old);
        shelves.demand_whole();
        shelves.restart();
        shelves.demand_whole();
    }
    assert!(save(&mut shelves.world, GROUP).outline().era > ERA);
}

#[test]
fn a_group_takes_only_the_state_that_it_was_created_for() {
    let (_, saved) = saved_shelves();
    let mut world = saved.new_cluster(1);
    let again = ask(&mut world, &saved.request(STATE));
    assert_matches!(
        again,
        KeyspaceRestored::Answered(KeyspaceCreated::Existed(_))
    );
    let exists = KeyspaceRestored::Answered(KeyspaceCreated::Refused(KeyspaceRefusal::Exists));
    assert_eq!(ask(&mut world, &saved.request(STATE + 1)), exists);
    let begin = |state| RestoreStep::new(GROUP, state, saved.actions().remove(0));
    assert_eq!(
        try_ask(&mut world, 0, &begin(STATE + 1)),
        Some(Err(Refusal::BadRequest))
    );
    let mut ordinary = formed(1, 1);
    assert_eq!(ask(&mut ordinary, &saved.request(STATE)), exists);
    assert_eq!(
        try_ask(&mut ordinary, 0, &begin(STATE)),
        Some(Err(Refusal::BadRequest))
    );
}

#[test]
fn a_state_that_the_machine_cannot_read_is_named() {
    let mut saved = save(&mut formed(1, 1), GROUP);
    let mut world = saved.new_cluster(1);
    saved.state.pop();
    send(&mut world, 0, &saved.actions());
    let stage = step(&mut world, 0, &RestoreAction::Look);
    assert_matches!(stage, Some(RestoreStage::Failed(_)));
    expect_closed(&mut world, 0);
}
