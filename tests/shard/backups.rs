//! A backup has what was committed, and a restored group serves all of it or nobody, whatever fails in between.

use crate::changes::ask;
use crate::client::{Client, GROUP, Told, formed, formed_by, keyspace, leader_of};
use crate::histories::{await_same, reasons, write};
use crate::machine::Tell;
use crate::replacing;
use crate::shelf::{LARGE_BYTES, Shelves, view};
use crate::world::World;
use margay_engine::codes::Code;
use margay_engine::limits::{
    BACKUP_CHUNKS_IN_FLIGHT_MAX, BACKUP_PIN_TIMEOUT_NS, BACKUP_PINS_MAX, MemoryUse,
    STATE_CONFIRMATION_TIMEOUT_NS, STREAM_NO_SPACE_TIMEOUT_NS, TICK_NS,
};
use margay_engine::storage::record;
use margay_machine::{CommandView, Outline, Stream, era_of};
use margay_simulation::disk_fault::{CrashLoss, FaultPlan};
use margay_types::{GroupId, Index, OperationId, Rules};
use margay_wire::admin::backup::{
    BackupAction, BackupAnswer, BackupStep, Blob, KeyspaceRestore, KeyspaceRestored, RestoreAction,
    RestoreStage, RestoreStep,
};
use margay_wire::admin::{KeyspaceCreate, KeyspaceCreated, KeyspaceRefusal, Request, read_answer};
use margay_wire::client::QueryLevel;
use margay_wire::refusal::Refusal;
use xxhash_rust::xxh3::xxh3_128;

/// Stands for the hash of a state.
pub(crate) const STATE: u128 = 77;

/// The era that a restore asks for.
pub(crate) const ERA: u32 = 16;

/// A backup of one group.
pub(crate) struct Saved {
    pub(crate) state: Vec<u8>,
    pub(crate) entries: Vec<u8>,
}

/// Asks a node once. `None` if it is down, or goes down.
pub(crate) fn try_ask<R: Request>(
    world: &mut World,
    place: usize,
    asked: &R,
) -> Option<Result<R::Answer, Refusal>> {
    world.nodes[place].shard.as_ref()?;
    let mut operator = Client::operate(world, place, 9_000);
    world.answers.remove(&(place, operator.connection));
    let request = operator.send_admin(world, asked);
    world.until("an answer", |world| match operator.answer(world, request) {
        Some(Told::Done(output)) => Some(Some(Ok(read_answer::<R>(&output).unwrap()))),
        Some(Told::Refused(refusal)) => Some(Some(Err(refusal))),
        None => world.nodes[place].shard.is_none().then_some(None),
    })
}

pub(crate) fn back_up(
    world: &mut World,
    place: usize,
    (group, run): (GroupId, u64),
    action: BackupAction,
) -> Result<BackupAnswer, Refusal> {
    try_ask(world, place, &BackupStep::new(group, run, action)).unwrap()
}

/// Asks again while the node is not ready.
fn insist(
    world: &mut World,
    place: usize,
    key: (GroupId, u64),
    action: BackupAction,
) -> Result<BackupAnswer, Refusal> {
    world.until("it is ready", |world| {
        Some(back_up(world, place, key, action))
            .filter(|it| !matches!(it, Err(Refusal::NotReady { .. })))
    })
}

/// Returns the number of chunks.
pub(crate) fn pin(world: &mut World, place: usize, key: (GroupId, u64)) -> u32 {
    world.until("it is pinned", |world| {
        let Ok(BackupAnswer::Pinned { chunks, .. }) = back_up(world, place, key, BackupAction::Pin)
        else {
            return None;
        };
        Some(chunks)
    })
}

pub(crate) fn read(world: &mut World, place: usize, key: (GroupId, u64), chunks: u32) -> Saved {
    let mut piece = |action| {
        let answer = insist(world, place, key, action);
        let Ok(BackupAnswer::Piece(piece)) = answer else {
            panic!("{answer:?}")
        };
        piece.bytes().to_vec()
    };
    let state = (0..chunks)
        .flat_map(|number| piece(BackupAction::Chunk(number)))
        .collect();
    let mut entries = piece(BackupAction::Entries(OperationId::new(0), Index::ZERO));
    let mut known = 0;
    while entries.len() > known {
        let last = record::records(&entries[known..]).last().unwrap().unwrap();
        let after = BackupAction::Entries(
            CommandView::decode(last.payload()).unwrap().operation,
            last.index(),
        );
        known = entries.len();
        entries.extend(piece(after));
    }
    Saved { state, entries }
}

pub(crate) fn save(world: &mut World, group: GroupId) -> Saved {
    let leader = world.until("a leader", |world| leader_of(world, group));
    let key = (group, world.now_ns);
    let chunks = pin(world, leader, key);
    read(world, leader, key, chunks)
}

impl Saved {
    pub(crate) fn outline(&self) -> Outline {
        Outline::read(&mut Stream::of(self.state.clone())).unwrap()
    }

    pub(crate) fn request(&self, state: u128) -> KeyspaceRestore {
        let Outline {
            machine, options, ..
        } = self.outline();
        KeyspaceRestore::new(
            KeyspaceCreate {
                machine,
                options,
                ..keyspace(1)
            },
            ERA,
            vec![Some(state)],
        )
    }

    /// A new cluster whose first group waits for this backup.
    pub(crate) fn new_cluster(&self, nodes: usize) -> World {
        let mut world = formed(nodes, 0);
        let created = ask(&mut world, &self.request(STATE));
        assert!(
            matches!(
                created,
                KeyspaceRestored::Answered(KeyspaceCreated::Created(_))
            ),
            "{created:?}"
        );
        world.steps(20);
        world
    }

    /// What a member of the first group needs, in order.
    pub(crate) fn actions(&self) -> Vec<RestoreAction> {
        let records = || record::records(&self.entries).map(Result::unwrap);
        let (mut state, mut moved, mut listed) =
            (Stream::of(self.state.clone()), Vec::new(), records());
        Outline::copy_head(&mut state, &mut moved, &mut |_| {
            Some(listed.next()?.checksum_for_group(GROUP))
        })
        .unwrap();
        moved.extend(state.rest());
        let (first, second) = moved.split_at(moved.len() / 2);
        let Outline { index, term, .. } = self.outline();
        let mut actions = vec![
            RestoreAction::Begin {
                index,
                term,
                chunks: 2,
                bytes: moved.len() as u64,
            },
            RestoreAction::Chunk(0, Blob::new(first.to_vec())),
            RestoreAction::Chunk(1, Blob::new(second.to_vec())),
        ];
        actions.extend(
            records().map(|it| RestoreAction::Entries(Blob::new(it.encode_for_group(GROUP)))),
        );
        actions.push(RestoreAction::End(xxh3_128(&moved)));
        actions
    }
}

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

fn demand_closed(world: &mut World, place: usize) {
    let mut client = Client::connect(world, place, world.now_ns);
    let requests = [
        client.query(world, QueryLevel::Causal),
        client.send_open(world, 5_000),
    ];
    for request in requests {
        let told = client.wait(world, request);
        assert!(
            matches!(
                told,
                Told::Refused(Refusal::NotLeader { .. } | Refusal::NotReady { .. })
            ),
            "{told:?}"
        );
    }
}

/// Shelves with some entries in their second group, and its backup. They get the first group of another cluster.
pub(crate) fn saved_shelves() -> (Shelves, Saved) {
    let mut shelves = Shelves::new(1, 2);
    shelves.group = GroupId::new(2);
    (0..6).for_each(|key| _ = shelves.put(key, 1_001 + key as usize));
    shelves.remove(2, 3);
    let saved = save(&mut shelves.world, shelves.group);
    (shelves.group, shelves.is_restored) = (GROUP, true);
    shelves.leave();
    (shelves, saved)
}

#[test]
fn a_backup_has_all_that_was_acknowledged_before() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    save(&mut world, GROUP);
    write(&mut world, leader, 5);
    let acknowledged = view(&mut world, leader).host.applied_index();
    assert!(save(&mut world, GROUP).outline().index > acknowledged);
}

/// The others may have acknowledged more, and the end of its own log may never be committed.
#[test]
fn a_leader_that_is_cut_off_pins_nothing() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GROUP).unwrap();
    save(&mut world, GROUP);
    world.isolate(leader);
    for _ in 0..200 {
        assert!(back_up(&mut world, leader, (GROUP, 1), BackupAction::Pin).is_err());
    }
}

/// A backup lists the keyspaces at the node that has pinned group 0.
#[test]
fn only_a_leader_of_group_0_that_has_a_quorum_pins_it() {
    let mut world = formed(3, 1);
    let leader = leader_of(&mut world, GroupId::SYSTEM).unwrap();
    pin(&mut world, leader, (GroupId::SYSTEM, 1));
    world.isolate(leader);
    for _ in 0..200 {
        assert!(back_up(&mut world, leader, (GroupId::SYSTEM, 2), BackupAction::Pin).is_err());
    }
}

#[test]
fn a_pin_keeps_entries_that_the_machine_has_released() {
    let mut shelves = Shelves::new(1, 1);
    (0..15).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    let chunks = pin(&mut shelves.world, 0, (GROUP, 1));
    shelves.remove(0, 15);
    shelves.churn(6);
    shelves.world.steps(100);
    let saved = read(&mut shelves.world, 0, (GROUP, 1), chunks);
    assert_eq!(record::records(&saved.entries).count(), 15);
    let held = shelves.world.shard(0).kept_segments().len();
    back_up(&mut shelves.world, 0, (GROUP, 1), BackupAction::Release).unwrap();
    shelves.world.until("they are freed", |world| {
        (world.shard(0).kept_segments().len() < held).then_some(())
    });
}

#[test]
fn a_few_chunks_of_a_pin_are_read_at_once() {
    let mut world = formed(1, 1);
    pin(&mut world, 0, (GROUP, 1));
    let mut operator = Client::operate(&mut world, 0, 1);
    let step = BackupStep::new(GROUP, 1, BackupAction::Chunk(0));
    // The second round shows that the finished reads no longer count.
    for _ in 0..2 {
        let requests =
            [(); BACKUP_CHUNKS_IN_FLIGHT_MAX + 1].map(|()| operator.send_admin(&mut world, &step));
        let [served @ .., excess] =
            requests.map(|it| world.until("an answer", |world| operator.answer(world, it)));
        assert!(served.iter().all(|it| matches!(it, Told::Done(_))));
        assert!(matches!(excess, Told::Refused(Refusal::NotReady { .. })));
    }
}

/// A chunk that waited for the allowance would be sent anyway after a while, so a batch would exceed a low cap.
#[test]
fn a_batch_of_chunks_is_refused_as_far_as_it_exceeds_the_allowance() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    world.steps(10);
    let session = client.open(&mut world);
    // Outputs that are not acknowledged make the state larger than a chunk.
    for sequence in 1..=10 {
        let request = client.count(&mut world, session, (sequence, 1), 60_000);
        client.wait(&mut world, request);
    }
    pin(&mut world, 0, (GROUP, 1));
    world.nodes[0].disk.set_background_cap(256 << 10);
    world.steps(200);
    let mut operator = Client::operate(&mut world, 0, 2);
    let step = BackupStep::new(GROUP, 1, BackupAction::Chunk(0));
    let requests =
        [(); BACKUP_CHUNKS_IN_FLIGHT_MAX].map(|()| operator.send_admin(&mut world, &step));
    let [first, .., last] =
        requests.map(|it| world.until("an answer", |world| operator.answer(world, it)));
    assert!(matches!(first, Told::Done(_)));
    assert!(matches!(last, Told::Refused(Refusal::NotReady { .. })));
}

#[test]
fn pins_are_limited_and_end_by_themselves() {
    let mut world = formed(1, 1);
    let (mut operator, one_more) = (Client::operate(&mut world, 0, 1), BACKUP_PINS_MAX as u64);
    for run in 0..one_more {
        operator.send_admin(&mut world, &BackupStep::new(GROUP, run, BackupAction::Pin));
    }
    pin(&mut world, 0, (GROUP, one_more - 1));
    for _ in 0..20 {
        let refused = back_up(&mut world, 0, (GROUP, one_more), BackupAction::Pin);
        assert!(
            matches!(refused, Err(Refusal::NotReady { .. })),
            "{refused:?}"
        );
    }
    world.steps(usize::try_from(BACKUP_PIN_TIMEOUT_NS / 10_000_000).unwrap());
    let ended = back_up(&mut world, 0, (GROUP, 0), BackupAction::Chunk(0));
    assert!(matches!(ended, Ok(BackupAnswer::Ended(_))), "{ended:?}");
    pin(&mut world, 0, (GROUP, one_more));
}

/// Shelves whose leader has pinned 14 entries, of which every other one is damaged at these distances from the leader.
fn pinned_with_damage(distances: &[usize]) -> (Shelves, usize, u32) {
    let mut shelves = Shelves::new(3, 1);
    let entries: Vec<Index> = (0..14).map(|key| shelves.put(key, LARGE_BYTES)).collect();
    let leader = shelves.leader();
    let chunks = pin(&mut shelves.world, leader, (GROUP, 1));
    for distance in distances {
        let damaged = entries.iter().step_by(2);
        damaged.for_each(|it| shelves.damage((leader + distance) % 3, *it));
    }
    (shelves, leader, chunks)
}

#[test]
fn damaged_entries_of_the_leader_come_from_a_member_and_the_backup_goes_on() {
    let (mut shelves, leader, chunks) = pinned_with_damage(&[0, 1]);
    let saved = read(&mut shelves.world, leader, (GROUP, 1), chunks);
    assert_eq!(
        record::records(&saved.entries).map(Result::unwrap).count(),
        14
    );
    assert!(shelves.world.shard(leader).relocated_bytes() > 0);
}

#[test]
fn a_backup_ends_if_no_member_has_a_damaged_entry() {
    let (mut shelves, leader, _) = pinned_with_damage(&[0, 1, 2]);
    let first = BackupAction::Entries(OperationId::new(0), Index::ZERO);
    let ended = insist(&mut shelves.world, leader, (GROUP, 1), first);
    assert!(
        matches!(&ended, Ok(BackupAnswer::Ended(why)) if why.contains("no member")),
        "{ended:?}"
    );
}

#[test]
fn a_checkpoint_that_does_not_fit_on_the_disk_is_not_begun() {
    let mut world = formed(1, 1);
    let mut client = Client::connect(&mut world, 0, 1);
    world.steps(10);
    let sessions = client.open_many(&mut world, 3);
    // Outputs that are not acknowledged make the state larger than all segments that the log can free.
    for sequence in 1..=60 {
        for session in [sessions[0], sessions[2]] {
            let request = client.count(&mut world, session, (sequence, 1), 60_000);
            client.wait(&mut world, request);
        }
    }
    pin(&mut world, 0, (GROUP, 1));
    back_up(&mut world, 0, (GROUP, 1), BackupAction::Release).unwrap();
    world.nodes[0].disk.set_capacity_bytes(0);
    let is_full = (1..=300).any(|sequence| {
        let request = client.count_large(&mut world, sessions[1], sequence, LARGE_BYTES);
        matches!(
            client.wait(&mut world, request),
            Told::Refused(Refusal::NoSpace { .. })
        )
    });
    assert!(is_full);
    world.steps(300);
    let short = BackupAnswer::Ended(BackupAnswer::SHORT_OF_SPACE.to_owned());
    assert_eq!(
        back_up(&mut world, 0, (GROUP, 2), BackupAction::Pin),
        Ok(short)
    );
}

#[test]
fn a_pin_does_not_fill_the_log() {
    let mut shelves = Shelves::new(1, 1);
    (0..120).for_each(|key| _ = shelves.put(key, LARGE_BYTES));
    pin(&mut shelves.world, 0, (GROUP, 1));
    shelves.remove(0, 120);
    for key in 0..120 {
        while shelves.try_put(key, LARGE_BYTES).is_err() {
            shelves.world.steps(20);
            // The operator is still there.
            back_up(&mut shelves.world, 0, (GROUP, 1), BackupAction::Chunk(0)).unwrap();
            assert!(
                shelves.world.now_ns < BACKUP_PIN_TIMEOUT_NS,
                "the log stays full"
            );
        }
    }
    let ended = back_up(&mut shelves.world, 0, (GROUP, 1), BackupAction::Chunk(0));
    assert!(matches!(ended, Ok(BackupAnswer::Ended(_))), "{ended:?}");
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
        demand_closed(world, place);
        assert_eq!(reasons(world, place), [Code::BeingRestored.number()]);
    }
    world.isolate(0);
    step(world, 0, end);
    world.steps(300);
    assert_eq!(
        step(world, 0, &RestoreAction::Open),
        Some(RestoreStage::Filled)
    );
    demand_closed(world, 0);
    world.cuts.clear();
    await_stage(world, 0, &RestoreAction::Look, &RestoreStage::Ready);
    shelves.restart();
    shelves.world.steps(300);
    (0..3).for_each(|place| demand_closed(&mut shelves.world, place));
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
        assert!(
            matches!(refused, Some(Err(Refusal::NoSpace { .. }))),
            "{refused:?}"
        );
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
    demand_closed(&mut shelves.world, 2);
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
    assert!(
        matches!(
            again,
            KeyspaceRestored::Answered(KeyspaceCreated::Existed(_))
        ),
        "{again:?}"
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
    assert!(matches!(stage, Some(RestoreStage::Failed(_))), "{stage:?}");
    demand_closed(&mut world, 0);
}

#[test]
fn older_rules_give_a_backup_and_take_none() {
    for rules in [Rules::FIRST, Rules::KEEPING] {
        let mut old = formed_by(rules, 1, 1);
        write(&mut old, 0, 3);
        let saved = save(&mut old, GROUP);
        assert_eq!(
            ask(&mut old, &saved.request(STATE)),
            KeyspaceRestored::RulesNeeded(Rules::RESTORING)
        );
        let mut world = saved.new_cluster(3);
        send(&mut world, 0, &saved.actions());
        open(&mut world);
        await_same(&mut world, &[0, 1, 2]);
        let mut client = Client::connect(&mut world, 0, 1);
        let request = client.query(&mut world, QueryLevel::Causal);
        assert_eq!(client.wait(&mut world, request), Told::Done(vec![3]));
    }
}
