//! Damage in places that the workloads seldom have.

use crate::world::{created, directory, formatted, found, options, recovery_options};
use margay_engine::storage::payload::{CheckpointPointer, TailAction};
use margay_engine::storage::record::{RECORD_ALIGNMENT, RecordKind, RecordView};
use margay_engine::storage::recovery::{GroupStatus, RecoveredLog, RecoveryOptions, recover};
use margay_engine::storage::segment::segment_path;
use margay_engine::storage::{Log, LogOptions, NewEntry};
use margay_raft::{EntryKind, Position, WriteId};
use margay_simulation::disk::VirtualDisk;
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{GroupId, Index, LogTime, ReplicaNumber, Term};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

const GROUP: GroupId = GroupId::new(3);
const REPLICA: ReplicaNumber = ReplicaNumber::new(1);

/// One batch may take most of a segment.
fn start(disk: &VirtualDisk, life: u64) -> RecoveredLog<VirtualDisk> {
    let log = LogOptions {
        batch_bytes_max: 48 << 10,
        record_bytes_max: 36 << 10,
        pool_bytes: 1 << 20,
        cached_bytes_max: 0,
        ..options()
    };
    let options = RecoveryOptions {
        log,
        ..recovery_options(life)
    };
    disk.run(recover(disk.clone(), &directory(), &options))
        .unwrap()
}

fn born() -> (VirtualDisk, Log<VirtualDisk>) {
    let disk = formatted(0);
    let mut log = start(&disk, 1).log;
    log.create_group(GROUP, &created(GROUP, REPLICA)).unwrap();
    write(&disk, &mut log);
    (disk, log)
}

fn at(term: u32, index: u64) -> Position {
    Position {
        term: Term::new(term),
        index: Index::new(index),
    }
}

fn append(log: &mut Log<VirtualDisk>, term: u32, indexes: RangeInclusive<u64>, payload: &[u8]) {
    for index in indexes {
        let entry = NewEntry {
            group: GROUP,
            position: at(term, index),
            kind: EntryKind::CommandPlain,
            log_time: LogTime::ZERO,
            payload: &[payload],
        };
        log.append_entry(&entry, WriteId(index)).unwrap();
    }
}

fn write(disk: &VirtualDisk, log: &mut Log<VirtualDisk>) {
    for _ in 0..20 {
        log.submit().unwrap();
        log.reclaim_segments();
        disk.advance(disk.now() + Duration::from_millis(1));
        disk.turn();
        for completion in disk.take_completions() {
            log.on_written(completion.token, completion.result).unwrap();
        }
    }
}

/// Lets a witness cover everything.
fn cover(disk: &VirtualDisk, log: &mut Log<VirtualDisk>) {
    write(disk, log);
    log.on_idle(Duration::from_millis(9)).unwrap();
    write(disk, log);
}

/// File and offset of the first record that is meant.
fn find(disk: &VirtualDisk, is_meant: impl Fn(&RecordView<'_>) -> bool) -> (PathBuf, u64) {
    let mut paths = (1..32).map(|number| segment_path(&directory(), number));
    let found = paths.find_map(|path| {
        let bytes = disk.bytes(&path).ok()?;
        let mut offsets = (0..bytes.len()).step_by(RECORD_ALIGNMENT);
        let offset =
            offsets.find(|at| RecordView::parse(&bytes[*at..]).is_ok_and(|it| is_meant(&it)))?;
        Some((path, offset as u64))
    });
    found.expect("it was written")
}

fn is_second(record: &RecordView<'_>) -> bool {
    record.entry().is_some() && record.index() == Index::new(2)
}

/// Three entries, each in a segment of its own.
fn with_large_batches() -> (VirtualDisk, Log<VirtualDisk>) {
    let (disk, mut log) = born();
    for index in 1..=3 {
        append(&mut log, 1, index..=index, &[7; 35_000]);
        write(&disk, &mut log);
    }
    cover(&disk, &mut log);
    (disk, log)
}

/// The witness names its records, and they are all good.
#[test]
fn the_only_batch_of_a_segment_is_read_although_its_header_is_bad() {
    let (disk, _) = with_large_batches();
    let disk = disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    let (path, _) = find(&disk, is_second);
    let bytes = disk.bytes(&path).unwrap();
    let mut served = 0;
    for at in (0..bytes.len())
        .step_by(4)
        .filter(|at| !matches!(bytes[*at], 0 | 7))
    {
        let disk = disk.fork();
        disk.flip_bit(&path, at as u64, 1).unwrap();
        let recovered = start(&disk, 2);
        served += usize::from(recovered.groups[0].status == GroupStatus::Serves);
        found(&disk, &recovered).unwrap();
    }
    assert!(served > 10, "{served}");
}

#[test]
fn a_sector_that_cannot_be_read_marks_its_segment_as_damaged() {
    let (disk, _) = with_large_batches();
    let disk = disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    let log = start(&disk, 2).log;
    let (path, offset) = find(&disk, is_second);
    disk.fail_reads(&path, offset..offset + 512).unwrap();
    let error = disk
        .run(log.load(GROUP, Index::new(2), Index::new(2), 1 << 20))
        .unwrap_err();
    let damaged = log.newly_damaged(&error).expect("it names a segment");
    assert_eq!(segment_path(&directory(), damaged.number), path);
}

/// A leader was cut off with entries up to 100. It gets the state at 50, and takes its own checkpoint at 60.
#[test]
fn a_tail_that_a_stream_has_cut_stays_cut_when_its_pointer_is_damaged() {
    let (disk, mut log) = born();
    append(&mut log, 1, 1..=100, b"old");
    write(&disk, &mut log);
    let refill = CheckpointPointer {
        at: at(2, 50),
        floor: at(2, 50),
        stream_epoch: 1,
        install_sequence: 0,
        stream_bytes: 0,
        chunk_count: 0,
        replica: REPLICA,
        tail_action: TailAction::Remove,
        stream_hash: [0; 16],
        live_hash: [0; 16],
        effect_chain: [0; 16],
    };
    log.write_refill(GROUP, &refill, Index::ZERO, WriteId(101))
        .unwrap();
    write(&disk, &mut log);
    append(&mut log, 2, 51..=60, b"new");
    let own = CheckpointPointer {
        at: at(2, 60),
        tail_action: TailAction::Keep,
        ..refill
    };
    log.write_pointer(GROUP, &own, Index::ZERO).unwrap();
    cover(&disk, &mut log);
    let disk = disk.crash(&CrashLoss::All(CrashOutcome::Kept));
    let (path, offset) = find(&disk, |it| it.kind() == RecordKind::CheckpointPointer);
    disk.flip_bit(&path, offset + 60, 1).unwrap();
    assert_eq!(start(&disk, 2).groups[0].last, at(2, 60));
}
