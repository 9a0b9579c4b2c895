use super::*;
use crate::storage::Block;
use crate::storage::device::disk::OpenMode;
use crate::storage::device::test_disk::{TestDisk, run};
use crate::storage::format::names::SegmentName;
use crate::storage::format::payload::CreatedRecord;
use crate::storage::format::record;
use crate::storage::format::segment::segment_path;
use crate::storage::log::Log;
use crate::storage::log::append::NewEntry;
use crate::storage::manifest::{ManifestFiles, ManifestKind};
use crate::storage::options::LogOptions;
use crate::storage::recovery::analysis::findings::analyze;
use crate::storage::recovery::inspecting::flaws::{Flaw, FlawKind, flaws};
use crate::storage::recovery::reading::summary::BatchSummary;
use crate::storage::recovery::{GroupStatus, Peers, RecoveryOptions, recover};
use crate::storage::segments::filling::format_log;
use core::assert_matches;
use margay_raft::{EntryKind, Position, WriteId};
use margay_types::{BootId, GroupId, Incarnation, Index, LogTime, ReplicaNumber, Term};
use std::time::Duration;

const GROUP: GroupId = GroupId::new(7);

fn directory() -> &'static Path {
    Path::new("data/log-1")
}

fn settle(log: &mut Log<TestDisk>, disk: &TestDisk) {
    log.submit().unwrap();
    while let Some(write) = disk.perform_write() {
        log.on_written(write.token, Ok(write.bytes.len())).unwrap();
        log.submit().unwrap();
    }
    log.reclaim_segments();
    disk.run_tasks();
}

/// A log over several segments, with one group of `entries` entries. Each entry is in its own batch.
fn written(entries: u64) -> TestDisk {
    let disk = TestDisk::new();
    let options = LogOptions::small();
    run(format_log(&disk, directory(), 1, &options)).unwrap();
    let recovery = RecoveryOptions {
        log: options,
        boot_id: BootId::new(1),
        peers: Peers::Some,
    };
    let mut log = run(recover(disk.clone(), directory(), &recovery))
        .unwrap()
        .log;
    let created = CreatedRecord {
        incarnation: Incarnation::new([1; 16]),
        replica: ReplicaNumber::new(1),
        recovery_number: 0,
        machine: "bench".to_owned(),
        description: vec![1, 2, 3],
    };
    log.create_group(GROUP, &created).unwrap();
    for index in 1..=entries {
        let entry = NewEntry {
            group: GROUP,
            position: Position {
                term: Term::new(1),
                index: Index::new(index),
            },
            kind: EntryKind::CommandPlain,
            log_time: LogTime::new(5),
            payload: &[&[7; 9000]],
        };
        log.append_entry(&entry, WriteId(index)).unwrap();
        settle(&mut log, &disk);
    }
    log.on_idle(Duration::from_millis(10)).unwrap();
    settle(&mut log, &disk);
    disk
}

fn manifest(disk: &TestDisk) -> LogManifest {
    let opened = ManifestFiles::open(disk.clone(), directory(), ManifestKind::Log);
    LogManifest::parse(&run(opened).unwrap().1).unwrap()
}

fn outline(disk: &TestDisk) -> Outline {
    run(Outline::read(disk, directory(), &manifest(disk))).unwrap()
}

fn read(disk: &TestDisk, address: &BatchOutline) -> Option<BatchContents> {
    let manifest = manifest(disk);
    run(address.read(&mut ReadWindow::new(disk, directory(), &manifest)))
}

fn all_flaws(disk: &TestDisk) -> Vec<Flaw> {
    let manifest = manifest(disk);
    let mut window = ReadWindow::new(disk, directory(), &manifest);
    run(flaws(&outline(disk), &mut window))
}

fn status(disk: &TestDisk) -> GroupStatus {
    let found = run(analyze(disk, directory(), &manifest(disk))).unwrap();
    found.groups[0].status.clone()
}

/// Flips one bit of the byte at `at`.
fn flip(disk: &TestDisk, segment: SegmentName, at: u32) {
    let path = segment_path(directory(), segment.number);
    let mut bytes = disk.contents(&path).unwrap();
    bytes[at as usize] ^= 1;
    let file = run(disk.open(&path, OpenMode::Existing)).unwrap();
    run(disk.write(&file, 0, Block::copy_of(&bytes).as_slice())).unwrap();
}

/// The place of the batch with entry `index`, and the offset of the record in it.
fn place_of_entry(disk: &TestDisk, index: u64) -> (BatchOutline, u32) {
    let found = outline(disk).batches.into_iter().find_map(|address| {
        let read = read(disk, &address)?;
        let mut records = read.records.good.iter();
        let record = records.find(|record| {
            let is_entry = matches!(record.fields.kind, record::RecordKind::Entry(_));
            is_entry && record.fields.index == Index::new(index)
        });
        let offset = record?.offset;
        Some((address, offset))
    });
    found.expect("it was written")
}

#[test]
fn batches_come_in_the_order_of_the_log_whatever_segment_they_stand_in() {
    let disk = written(60);
    let outline = outline(&disk);
    let sequences: Vec<u64> = outline
        .batches
        .iter()
        .map(|address| address.sequence)
        .collect();
    let expected: Vec<u64> = (1..outline.next_sequence).collect();
    assert_eq!(sequences, expected);
    let segments = outline.batches.iter().filter_map(|address| address.extent);
    let mut segments: Vec<u32> = segments.map(|extent| extent.segment.number).collect();
    segments.dedup();
    assert!(segments.len() > 2, "{segments:?}");
    assert!(
        outline
            .batches
            .iter()
            .all(|address| address.outcome == BatchOutcome::Intact)
    );
    assert_eq!(all_flaws(&disk), []);
}

/// Epochs never decrease along a log. So batches that a life left after a cut never come back after those of a later
/// life.
#[test]
fn every_life_of_a_log_has_an_epoch_of_its_own() {
    let disk = written(2);
    for life in 2..=3 {
        let recovery = RecoveryOptions {
            log: LogOptions::small(),
            boot_id: BootId::new(life),
            peers: Peers::Some,
        };
        run(recover(disk.clone(), directory(), &recovery)).unwrap();
    }
    let addresses = outline(&disk).batches;
    let headers = addresses
        .iter()
        .filter_map(|address| read(&disk, address)?.header)
        .map(|header| header.recovery_epoch);
    let mut epochs: Vec<u64> = headers.collect();
    epochs.dedup();
    assert_eq!(epochs, [1, 2, 3]);
}

#[test]
fn what_is_read_batch_by_batch_is_what_recovery_finds() {
    let disk = written(60);
    let manifest = manifest(&disk);
    let gathered = run(gather::scan_segments(
        &disk,
        directory(),
        &manifest,
        Detail::Records,
    ));
    let gathered = gathered.unwrap();
    let chain = chain::build(gathered.batches, &gathered.segments, 1);
    let outline = outline(&disk);
    assert_eq!(Outline::from_chain(&chain, gathered.segments), outline);
    let mut window = ReadWindow::new(&disk, directory(), &manifest);
    for (address, link) in outline.batches.iter().zip(&chain.links) {
        let read = run(address.read(&mut window)).unwrap();
        let kept = link.kept().unwrap();
        assert_eq!(read.header, Some(kept.header));
        assert_eq!(BatchSummary::from_records(read.records), kept.summary);
        assert!(read.directory_is_good);
    }
}

#[test]
fn a_damaged_record_is_named_with_its_place() {
    let disk = written(20);
    let (address, offset) = place_of_entry(&disk, 9);
    let extent = address.extent.unwrap();
    flip(&disk, extent.segment, extent.offset + offset + 100);
    let found = all_flaws(&disk);
    let [
        Flaw {
            kind: FlawKind::Records(bad),
            sequence,
            at,
        },
    ] = found[..]
    else {
        panic!("{found:?}");
    };
    assert_eq!(
        (bad.group, bad.first, bad.last),
        (GROUP, Index::new(9), Index::new(9))
    );
    assert_eq!(sequence, Some(address.sequence));
    assert_eq!(at, Some((extent.segment, extent.offset + offset)));
    assert_matches!(status(&disk), GroupStatus::Damaged { .. });
}

#[test]
fn a_damaged_header_or_directory_is_read_along_its_witness() {
    let disk = written(20);
    let (address, _) = place_of_entry(&disk, 9);
    let (extent, whole) = (address.extent.unwrap(), read(&disk, &address).unwrap());
    let directory_offset = whole.header.unwrap().directory_offset;
    for (at, kind) in [
        (0, FlawKind::BatchHeader),
        (directory_offset + 20, FlawKind::Directory),
    ] {
        let disk = written(20);
        flip(&disk, extent.segment, extent.offset + at);
        let found = all_flaws(&disk);
        let kinds: Vec<FlawKind> = found.iter().map(|flaw| flaw.kind).collect();
        assert_eq!(kinds, [kind], "at {at}");
        let outline = outline(&disk);
        let lost = outline.with_outcome(BatchOutcome::Lost).next().unwrap();
        assert_eq!(read(&disk, lost).unwrap().records, whole.records);
        assert_eq!(status(&disk), GroupStatus::Serves);
    }
}

#[test]
fn a_damaged_witness_hurts_nobody_and_is_named() {
    let disk = written(20);
    let (address, _) = place_of_entry(&disk, 9);
    let extent = address.extent.unwrap();
    let witness_offset = read(&disk, &address)
        .unwrap()
        .header
        .unwrap()
        .witness_offset;
    assert!(witness_offset > 0, "it tells of the batch before");
    flip(&disk, extent.segment, extent.offset + witness_offset + 40);
    let found = all_flaws(&disk);
    let [flaw] = found[..] else {
        panic!("{found:?}");
    };
    assert_eq!(flaw.kind, FlawKind::Witness);
    assert_eq!(status(&disk), GroupStatus::Serves);
}

/// No batch covered the newest one, so it was never acknowledged. This is not damage.
#[test]
fn a_torn_end_is_cut_and_no_flaw() {
    let disk = written(20);
    let before = outline(&disk);
    let last = before.batches.last().unwrap();
    let extent = last.extent.unwrap();
    let witness_offset = read(&disk, last).unwrap().header.unwrap().witness_offset;
    flip(&disk, extent.segment, extent.offset + witness_offset + 40);
    let after = outline(&disk);
    assert_eq!(after.next_sequence, before.next_sequence - 1);
    let cut: Vec<u64> = after
        .with_outcome(BatchOutcome::CutOff)
        .map(|it| it.sequence)
        .collect();
    assert_eq!(cut, [last.sequence]);
    assert_eq!(all_flaws(&disk), []);
}

#[test]
fn a_missing_segment_is_named_and_its_batches_are_gone() {
    let disk = written(60);
    let first = outline(&disk).batches[0].extent.unwrap().segment;
    run(disk.remove(&segment_path(directory(), first.number))).unwrap();
    let found = all_flaws(&disk);
    assert_eq!(found[0].kind, FlawKind::SegmentMissing);
    assert_eq!(found[0].at, Some((first, 0)));
}
