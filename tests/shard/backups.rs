//! A backup has what was committed, whatever fails while it is taken.

use crate::changes::ask;
use crate::client::{Client, GROUP, Told, formed, keyspace, leader_of};
use crate::histories::write;
use crate::shelf::{LARGE_BYTES, Shelves, view};
use crate::world::World;
use core::assert_matches;
use margay_engine::limits::{BACKUP_CHUNKS_IN_FLIGHT_MAX, BACKUP_PIN_TIMEOUT_NS, BACKUP_PINS_MAX};
use margay_engine::storage::record;
use margay_machine::{CommandView, Outline, Stream};
use margay_types::{GroupId, Index, OperationId};
use margay_wire::admin::backup::{
    BackupAction, BackupAnswer, BackupStep, Blob, KeyspaceRestore, KeyspaceRestored, RestoreAction,
};
use margay_wire::admin::{KeyspaceCreate, KeyspaceCreated, Request, read_answer};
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
        assert_matches!(
            created,
            KeyspaceRestored::Answered(KeyspaceCreated::Created(_))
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
        assert_matches!(excess, Told::Refused(Refusal::NotReady { .. }));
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
    assert_matches!(first, Told::Done(_));
    assert_matches!(last, Told::Refused(Refusal::NotReady { .. }));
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
        assert_matches!(refused, Err(Refusal::NotReady { .. }));
    }
    world.steps(usize::try_from(BACKUP_PIN_TIMEOUT_NS / 10_000_000).unwrap());
    let ended = back_up(&mut world, 0, (GROUP, 0), BackupAction::Chunk(0));
    assert_matches!(ended, Ok(BackupAnswer::Ended(_)));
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
    assert_matches!(&ended, Ok(BackupAnswer::Ended(why)) if why.contains("no member"));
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
    assert_matches!(ended, Ok(BackupAnswer::Ended(_)));
}
