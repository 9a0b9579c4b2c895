//! Damage in segments that take several reads to scan, and faults in the reads that groups share.

use crate::world::{created, directory};
use core::assert_matches;
use margay_engine::limits::{SCAN_READ_BYTES, SCAN_READS_MAX, WRITE_UNIT_BYTES};
use margay_engine::storage::batch::BatchHeader;
use margay_engine::storage::log_manifest::LogManifest;
use margay_engine::storage::manifest::{ManifestFiles, ManifestKind};
use margay_engine::storage::record::{RECORD_ALIGNMENT, RecordView, records};
use margay_engine::storage::recovery::analysis::chain::SegmentCondition;
use margay_engine::storage::recovery::analysis::findings::analyze;
use margay_engine::storage::recovery::reading::window::{Extent, ReadWindow};
use margay_engine::storage::recovery::{
    Damage, GroupStatus, Peers, RecoveredLog, RecoveryOptions, recover,
};
use margay_engine::storage::segment::segment_path;
use margay_engine::storage::{Disk, Log, LogOptions, NewEntry, StorageError, format_log};
use margay_raft::{EntryKind, Position, WriteId};
use margay_simulation::disk::{DiskOptions, VirtualDisk};
use margay_simulation::disk_fault::{CrashLoss, CrashOutcome};
use margay_types::{BootId, GroupId, Index, LogTime, ReplicaNumber, Term};
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::task::{Context, Waker};
use std::time::Duration;

const GROUPS: [GroupId; 2] = [GroupId::new(3), GroupId::new(4)];
/// More reads than are in flight at once, so that buffers are reused. The last read is shorter than the others.
const SEGMENT_BYTES: usize = (SCAN_READS_MAX + 3) * SCAN_READ_BYTES + 3 * WRITE_UNIT_BYTES;
const PAYLOAD_BYTES: usize = 50_000;

fn options() -> LogOptions {
    LogOptions {
        segment_bytes: SEGMENT_BYTES as u64,
        cached_bytes_max: 0,
        spares: 1,
        ..LogOptions::default()
    }
}

fn start(disk: &VirtualDisk) -> RecoveredLog<VirtualDisk> {
    let options = RecoveryOptions {
        log: options(),
        boot_id: BootId::new(1),
        peers: Peers::Some,
    };
    disk.run(recover(disk.clone(), &directory(), &options))
        .unwrap()
}

fn write(disk: &VirtualDisk, log: &mut Log<VirtualDisk>) {
    for _ in 0..20 {
        log.submit().unwrap();
        disk.advance(disk.now() + Duration::from_millis(1));
        disk.turn();
        for completion in disk.take_completions() {
            log.on_written(completion.token, completion.result).unwrap();
        }
    }
}

/// Returns a disk after a power cut. Its log has one batch for each element of `batches`, with that many entries of
/// each group, in turn. All batches are covered. Reads finish in any order.
fn written(batches: &[u64]) -> VirtualDisk {
    let disk = VirtualDisk::new(DiskOptions {
        latency_min: Duration::from_micros(1),
        latency_max: Duration::from_micros(200),
        ..DiskOptions::default()
    });
    disk.run(disk.create_directory(Path::new("data"))).unwrap();
    disk.run(disk.sync_directory(Path::new(""))).unwrap();
    disk.run(format_log(&disk, &directory(), 1, &options()))
        .unwrap();
    let mut log = start(&disk).log;
    for group in GROUPS {
        log.create_group(group, &created(group, ReplicaNumber::new(1)))
            .unwrap();
    }
    // Let the spares be filled.
    (0..100).for_each(|_| write(&disk, &mut log));
    for count in batches {
        for group in (0..*count).flat_map(|_| GROUPS) {
            let index = log.last(group).index.next();
            let entry = NewEntry {
                group,
                position: Position {
                    term: Term::new(1),
                    index,
                },
                kind: EntryKind::CommandPlain,
                log_time: LogTime::ZERO,
                payload: &[&vec![7; PAYLOAD_BYTES]],
            };
            log.append_entry(&entry, WriteId(index.number())).unwrap();
        }
        write(&disk, &mut log);
    }
    log.on_idle(Duration::from_millis(9)).unwrap();
    write(&disk, &mut log);
    disk.crash(&CrashLoss::All(CrashOutcome::Kept))
}

/// Fills most of one segment with batches of many sizes. The largest touches three reads.
fn nearly_full() -> VirtualDisk {
    written(&[1, 7, 19, 3, 14, 1, 16, 7])
}

fn manifest(disk: &VirtualDisk) -> LogManifest {
    let opened = disk.run(ManifestFiles::open(
        disk.clone(),
        &directory(),
        ManifestKind::Log,
    ));
    LogManifest::parse(&opened.unwrap().1).unwrap()
}

/// Returns the file and the header of each batch, oldest first.
fn batches(disk: &VirtualDisk) -> Vec<(PathBuf, BatchHeader)> {
    let mut found = Vec::new();
    for entry in manifest(disk).segments {
        let path = segment_path(&directory(), entry.name.number);
        let bytes = disk.bytes(&path).unwrap();
        let headers = bytes.chunks(WRITE_UNIT_BYTES).flat_map(BatchHeader::parse);
        found.extend(headers.map(|(header, _)| (path.clone(), header)));
    }
    found.sort_by_key(|(_, header)| header.sequence);
    found
}

/// Returns the group and index of the entry whose record contains `offset`.
fn entry_at(disk: &VirtualDisk, path: &Path, offset: usize) -> (GroupId, Index) {
    let bytes = disk.bytes(path).unwrap();
    let mut starts = (0..=offset)
        .rev()
        .filter(|it| it.is_multiple_of(RECORD_ALIGNMENT));
    let record = starts
        .find_map(|at| RecordView::parse(&bytes[at..bytes.len().min(at + 2 * PAYLOAD_BYTES)]).ok());
    let record = record.unwrap();
    assert!(record.entry().is_some());
    (record.group(), record.index())
}

fn damaged(disk: &VirtualDisk) -> Vec<(GroupId, GroupStatus)> {
    let groups = start(disk).groups.into_iter();
    let statuses = groups.map(|it| (it.group, it.status));
    statuses
        .filter(|(_, status)| *status != GroupStatus::Serves)
        .collect()
}

#[test]
fn batches_that_span_several_reads_are_recovered() {
    let disk = written(&[1, 7, 19, 3, 12, 1, 16, 9, 19, 2]);
    let recovered = start(&disk);
    assert_eq!(
        (recovered.report.damaged_count, recovered.report.cut_count),
        (0, 0)
    );
    for group in GROUPS {
        let load = recovered
            .log
            .load(group, Index::new(1), Index::new(89), usize::MAX);
        let loaded = disk.run(load).unwrap();
        assert_eq!(records(&loaded.bytes).flatten().count(), 89);
    }
}

#[test]
fn damage_on_either_side_of_the_border_between_two_reads_names_its_entry() {
    let disk = nearly_full();
    let (path, _) = batches(&disk).pop().unwrap();
    let borders = (1..=5).map(|it| it * SCAN_READ_BYTES);
    for offset in borders.flat_map(|it| [it - 1, it]) {
        let (group, index) = entry_at(&disk, &path, offset);
        let (range, reason) = (index..=index, Damage::Entries);
        let flipped = disk.fork();
        flipped.flip_bit(&path, offset as u64, 1).unwrap();
        assert_eq!(
            damaged(&flipped),
            [(group, GroupStatus::Damaged { range, reason })]
        );
        let unreadable = disk.fork();
        unreadable
            .fail_reads(&path, offset as u64..offset as u64 + 1)
            .unwrap();
        assert!(
            damaged(&unreadable).iter().any(|it| it.0 == group),
            "{offset}"
        );
    }
}

#[test]
fn an_unreadable_sector_does_not_show_the_bytes_of_an_earlier_read() {
    let disk = nearly_full();
    let (path, last) = batches(&disk).pop().unwrap();
    let (manifest, directory) = (manifest(&disk), directory());
    let extent = |offset: usize| Extent {
        segment: last.segment,
        offset: u32::try_from(offset).unwrap(),
        length: 4096,
    };
    let bad = SCAN_READ_BYTES + (64 << 10);
    disk.fail_reads(&path, bad as u64..bad as u64 + 1).unwrap();
    let mut window = ReadWindow::new(&disk, &directory, &manifest);
    assert!(disk.run(window.bytes(&extent(64 << 10))).contains(&7));
    assert_eq!(disk.run(window.bytes(&extent(bad))), [0; 4096]);
}

/// The segment then begins like a spare, and the manifest lists it like one. Only its last batch shows the loss.
#[test]
fn a_loss_is_found_however_much_of_the_newest_segment_is_blank() {
    let disk = nearly_full();
    let (path, last) = batches(&disk).pop().unwrap();
    for length in [
        2 * WRITE_UNIT_BYTES,
        3 * SCAN_READ_BYTES,
        last.offset as usize,
    ] {
        let disk = disk.fork();
        disk.overwrite(&path, 0, &vec![0; length]).unwrap();
        let recovered = start(&disk);
        assert!(recovered.report.damaged_count > 0, "{length}");
        assert!(
            recovered.report.restart_sequence > last.sequence,
            "{length}"
        );
    }
}

#[test]
fn a_spare_with_an_unreadable_sector_at_its_end_is_noticed() {
    let disk = nearly_full();
    let manifest = manifest(&disk);
    let scan = || {
        disk.run(analyze(&disk, &directory(), &manifest))
            .unwrap()
            .segments
    };
    let at = scan()
        .iter()
        .position(|it| it.condition == SegmentCondition::Spare)
        .unwrap();
    let path = segment_path(&directory(), manifest.segments[at].name.number);
    disk.fail_reads(&path, SEGMENT_BYTES as u64 - 1..SEGMENT_BYTES as u64)
        .unwrap();
    assert_eq!(scan()[at].condition, SegmentCondition::UnreadableSpare);
    disk.fail_reads(&path, 0..1).unwrap();
    assert_eq!(scan()[at].condition, SegmentCondition::Unreadable);
}

/// Starts a log in which the entries of both groups alternate within one batch.
fn interleaved() -> (VirtualDisk, Log<VirtualDisk>) {
    let disk = written(&[4]);
    let mut log = start(&disk).log;
    write(&disk, &mut log);
    (disk, log)
}

fn load_all(
    log: &Log<VirtualDisk>,
    group: GroupId,
) -> impl Future<Output = Result<Index, StorageError>> + use<> {
    let load = log.load(group, Index::new(1), Index::new(4), 1 << 20);
    async move { Ok(load.await?.last) }
}

fn is_pending(future: Pin<&mut impl Future>) -> bool {
    future
        .poll(&mut Context::from_waker(Waker::noop()))
        .is_pending()
}

#[test]
fn a_load_waits_for_the_read_that_another_group_has_in_flight() {
    let (disk, log) = interleaved();
    let before = disk.operation_count();
    let mut first = Box::pin(load_all(&log, GROUPS[0]));
    assert!(is_pending(first.as_mut()));
    let same = load_all(&log, GROUPS[0]);
    disk.spawn(Box::pin(async move { drop(first.await) }));
    assert_eq!(disk.run(same).unwrap(), Index::new(4));
    assert_eq!(disk.operation_count() - before, 1);
}

#[test]
fn a_load_goes_on_if_the_load_that_it_waits_for_is_dropped() {
    let (disk, log) = interleaved();
    let mut first = Box::pin(load_all(&log, GROUPS[0]));
    let mut second = pin!(load_all(&log, GROUPS[1]));
    assert!(is_pending(first.as_mut()) && is_pending(second.as_mut()));
    drop(first);
    assert_eq!(disk.run(second).unwrap(), Index::new(4));
}

/// Returns the file and an offset inside the first entry of the first group.
fn first_entry(disk: &VirtualDisk) -> (PathBuf, u64) {
    let mut batches = batches(disk).into_iter();
    let (path, header) = batches
        .find(|(_, it)| it.length as usize > PAYLOAD_BYTES)
        .unwrap();
    let offset = header.offset as usize + PAYLOAD_BYTES / 2;
    assert_eq!(entry_at(disk, &path, offset), (GROUPS[0], Index::new(1)));
    (path, offset as u64)
}

#[test]
fn a_shared_read_that_fails_stops_only_the_group_whose_entry_is_unreadable() {
    let (disk, log) = interleaved();
    let (path, offset) = first_entry(&disk);
    disk.fail_reads(&path, offset..offset + 1).unwrap();
    let mut first = pin!(load_all(&log, GROUPS[0]));
    let mut second = pin!(load_all(&log, GROUPS[1]));
    assert!(is_pending(first.as_mut()) && is_pending(second.as_mut()));
    assert_matches!(disk.run(first), Err(StorageError::Unreadable { .. }));
    assert_eq!(disk.run(second).unwrap(), Index::new(4));
}

#[test]
fn a_bad_record_is_read_from_the_disk_again() {
    let (disk, log) = interleaved();
    let (path, offset) = first_entry(&disk);
    disk.flip_bit(&path, offset, 1).unwrap();
    assert_matches!(
        disk.run(load_all(&log, GROUPS[0])),
        Err(StorageError::Record { .. })
    );
    disk.flip_bit(&path, offset, 1).unwrap();
    assert_eq!(disk.run(load_all(&log, GROUPS[0])).unwrap(), Index::new(4));
}
