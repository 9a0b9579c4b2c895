//! Segments that were freed, or never used, and cannot be read at the next start.

use crate::world::{created, directory, formatted, try_recover};
use margay_engine::storage::NewEntry;
use margay_engine::storage::log::Log;
use margay_engine::storage::payload::{CheckpointPointer, ChunkHeader, TailAction};
use margay_engine::storage::recovery::GroupStatus;
use margay_engine::storage::segment::segment_path;
use margay_raft::{EntryKind, Position, WriteId};
use margay_simulation::disk::VirtualDisk;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{GroupId, Index, LogTime, ReplicaNumber, Term};
use std::time::Duration;

const GROUP: GroupId = GroupId::new(1);
const OTHER: GroupId = GroupId::new(2);

fn drive(log: &mut Log<VirtualDisk>, disk: &VirtualDisk, rounds: usize) {
    for _ in 0..rounds {
        log.submit().unwrap();
        disk.advance(disk.now() + Duration::from_millis(1));
        disk.turn();
        for done in disk.take_completions() {
            log.on_written(done.token, done.result).unwrap();
        }
    }
}

fn rest(log: &mut Log<VirtualDisk>, disk: &VirtualDisk) {
    for _ in 0..12 {
        log.on_idle(Duration::from_millis(9)).unwrap();
        drive(log, disk, 3);
    }
}

fn append(log: &mut Log<VirtualDisk>, group: GroupId) {
    let index = log.last(group).index.next();
    let entry = NewEntry {
        group,
        position: Position {
            term: Term::new(1),
            index,
        },
        kind: EntryKind::CommandPlain,
        log_time: LogTime::ZERO,
        payload: &[&[7; 200]],
    };
    log.append_entry(&entry, WriteId(index.number())).unwrap();
}

/// Writes a small state of the first group, and frees what it replaces.
fn checkpoint(log: &mut Log<VirtualDisk>, disk: &VirtualDisk, replica: u16) {
    let at = log.last(GROUP);
    let header = ChunkHeader {
        stream_epoch: 0,
        number: 0,
    };
    log.write_chunk(GROUP, at.index, header, b"abc").unwrap();
    let pointer = CheckpointPointer {
        at,
        floor: log.floor(GROUP),
        stream_epoch: 0,
        install_sequence: 0,
        stream_bytes: 3,
        chunk_count: 1,
        replica: ReplicaNumber::new(replica),
        tail_action: TailAction::Keep,
        stream_hash: [0; 16],
        live_hash: [0; 16],
        effect_chain: [0; 16],
    };
    log.write_pointer(GROUP, &pointer, Index::ZERO).unwrap();
    rest(log, disk);
    log.release(GROUP, at.index);
    log.reclaim_segments();
    drive(log, disk, 30);
}

/// Nobody can tell whether it was blank. Once all replicas were replaced, it does not matter any more.
#[test]
fn a_segment_that_is_missing_is_held_against_the_log_once() {
    let mut disk = formatted(0);
    let mut log = try_recover(&disk, 1).unwrap().log;
    let first = created(GROUP, ReplicaNumber::new(1));
    log.create_group(GROUP, &first).unwrap();
    append(&mut log, GROUP);
    rest(&mut log, &disk);
    drive(&mut log, &disk, 200);
    disk = disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    let files = (1..32).map(|number| segment_path(&directory(), number));
    let mut newest_first = files.rev();
    let spare = newest_first.find(|path| disk.bytes(path).is_ok());
    disk.lose_file(&spare.unwrap()).unwrap();
    for life in 2..5_u64 {
        let recovered = try_recover(&disk, life).unwrap();
        let mut groups = recovered.groups.iter();
        let is_whole = groups.all(|group| group.status == GroupStatus::Serves);
        assert_eq!(is_whole, life > 2, "in life {life}");
        let mut log = recovered.log;
        if !is_whole {
            let next = created(GROUP, ReplicaNumber::new(2));
            log.replace_group(GROUP, &next).unwrap();
            rest(&mut log, &disk);
            log.release_held_segments();
        }
        append(&mut log, GROUP);
        rest(&mut log, &disk);
        checkpoint(&mut log, &disk, 2);
        append(&mut log, GROUP);
        rest(&mut log, &disk);
        drive(&mut log, &disk, 200);
        disk = disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    }
}

/// An old segment is in use, and everything between it and the newest one was freed. If a freed one cannot be read, any
/// of these batches could have been there, and there may be as many as in the life of the log.
#[test]
fn batches_that_were_freed_are_not_counted_one_by_one() {
    let disk = formatted(0);
    let mut log = try_recover(&disk, 1).unwrap().log;
    for group in [OTHER, GROUP] {
        let birth = created(group, ReplicaNumber::new(1));
        log.create_group(group, &birth).unwrap();
    }
    append(&mut log, OTHER);
    rest(&mut log, &disk);
    for _ in 0..100 {
        for _ in 0..30 {
            append(&mut log, GROUP);
            drive(&mut log, &disk, 2);
            log.reclaim_segments();
        }
        checkpoint(&mut log, &disk, 1);
    }
    rest(&mut log, &disk);
    drive(&mut log, &disk, 100);
    let disk = disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    for number in 2..5 {
        let path = segment_path(&directory(), number);
        let damaged = disk.fork();
        if damaged.bytes(&path).is_ok() {
            damaged.flip_bit(&path, 60, 1).unwrap();
            let report = try_recover(&damaged, 2).unwrap().report;
            assert!(report.batch_count < 300, "{report:?}");
        }
    }
}
