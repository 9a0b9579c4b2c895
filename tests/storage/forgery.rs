//! Clients may write any bytes. These must never be taken for a part of the log, wherever they are stored.

use crate::world::{created, recovery_options};
use margay_engine::shard::{Process, prepare};
use margay_engine::storage::batch::{BatchHeader, HeaderHash, SegmentName};
use margay_engine::storage::log_manifest::LogManifest;
use margay_engine::storage::manifest::{ManifestCopy, ManifestKind};
use margay_engine::storage::recovery::{RecoveredLog, recover};
use margay_engine::storage::segment::{log_directory, segment_path};
use margay_engine::storage::{LogOptions, NewEntry};
use margay_raft::{EntryKind, Position, WriteId};
use margay_simulation::booting::format_data_directory;
use margay_simulation::disk::{DiskOptions, VirtualDisk};
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{BootId, GroupId, Incarnation, Index, LogTime, ReplicaNumber, Term};
use std::path::Path;

const GROUP: GroupId = GroupId::new(3);
const UNIT: usize = margay_engine::limits::WRITE_UNIT_BYTES;

/// Recovers the log of the first shard of a node.
fn start(disk: &VirtualDisk, life: u64) -> RecoveredLog<VirtualDisk> {
    let directory = log_directory(Path::new("data"), 0);
    disk.run(recover(disk.clone(), &directory, &recovery_options(life)))
        .unwrap()
}

/// Cuts the power while the only entry of a new node is written. Returns the disk, and the log that was recovered.
fn interrupted(payload: &[u8], loss: &CrashLoss) -> (VirtualDisk, RecoveredLog<VirtualDisk>) {
    let disk = VirtualDisk::new(DiskOptions::default());
    disk.run(format_data_directory(
        disk.clone(),
        Incarnation::new([1; 16]),
    ))
    .unwrap();
    let process = Process {
        boot_id: BootId::new(5),
        shard_count: 1,
        secret: 0x5EC2_E700_0000_0001,
    };
    let options: LogOptions = recovery_options(1).log;
    disk.run(prepare(&disk, Path::new("data"), process, options))
        .unwrap();
    let mut log = start(&disk, 1).log;
    log.create_group(GROUP, &created(GROUP, ReplicaNumber::new(1)))
        .unwrap();
    log.submit().unwrap();
    disk.turn();
    for completion in disk.take_completions() {
        log.on_written(completion.token, completion.result).unwrap();
    }
    let entry = NewEntry {
        group: GROUP,
        position: Position {
            term: Term::new(1),
            index: Index::new(1),
        },
        kind: EntryKind::CommandPlain,
        log_time: LogTime::ZERO,
        payload: &[payload],
    };
    log.append_entry(&entry, WriteId(1)).unwrap();
    log.submit().unwrap();
    let disk = disk.crash(loss);
    let found = start(&disk, 2);
    (disk, found)
}

/// Finds a text in the log. Returns its segment, and its offset from the start of the segment.
fn find(disk: &VirtualDisk, text: &[u8]) -> (SegmentName, usize) {
    let log = log_directory(Path::new("data"), 0);
    let manifest = disk.bytes(&log.join("manifest.a")).unwrap();
    let manifest = ManifestCopy::parse(ManifestKind::Log, &manifest).unwrap();
    let listed = LogManifest::parse(&manifest.body).unwrap().segments;
    let found = listed.iter().find_map(|entry| {
        let segment = disk.bytes(&segment_path(&log, entry.name.number)).unwrap();
        let start = segment.windows(text.len()).position(|it| it == text)?;
        Some((entry.name, start))
    });
    found.expect("it was written")
}

/// A forged header of a batch at `offset` in a segment. Anyone who knows how logs are numbered can write it. It claims
/// that more data was durable than is true.
fn forged(segment: SegmentName, offset: usize) -> Vec<u8> {
    let header = BatchHeader {
        log_id: 0,
        recovery_epoch: 99,
        sequence: 70,
        segment,
        offset: u32::try_from(offset).unwrap(),
        length: u32::try_from(UNIT).unwrap(),
        directory_offset: 96,
        directory_length: 0,
        witness_offset: 0,
        witness_length: 0,
        durable_sequence: 60,
        directory_checksum: 0,
        witness_checksum: 0,
        previous_hash: HeaderHash::ZERO,
    };
    header.encode().to_vec()
}

#[test]
fn a_payload_that_looks_like_a_batch_makes_no_damage_of_a_power_cut() {
    let mut payload = vec![0; 2 * UNIT];
    payload[..8].copy_from_slice(b"find me!");
    let (disk, _) = interrupted(&payload, &CrashLoss::All(CrashOutcome::Kept));
    let (segment, start) = find(&disk, b"find me!");
    let offset = start.next_multiple_of(UNIT);
    let at = offset - start;
    payload.splice(at..at + 96, forged(segment, offset));
    let (_, torn) = interrupted(&payload, &CrashLoss::Mask(!1));
    assert_eq!(torn.report.unidentified_count, 0);
    assert_eq!(torn.groups.len(), 1);
    assert_eq!(torn.groups[0].last, Position::ZERO, "nobody was told of it");
}
