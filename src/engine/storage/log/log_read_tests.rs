//! Tests how much a log reads from its disk, when it is scanned and when its groups load entries.

use super::checkpoints::checkpoint;
use super::*;
use crate::limits::{LOAD_CACHE_BYTES_MAX, LOAD_CACHE_IDLE_NS, SCAN_READ_BYTES, SCAN_READS_MAX};
use crate::storage::recovery::reading::window::{Extent, ReadWindow};

/// Returns a log of `count` batches of 16 KiB. In each, `GROUP` has a large entry, and `OTHER` has a small one.
fn interleaved(disk: &TestDisk, count: u64) -> Log<TestDisk> {
    let options = LogOptions {
        segment_bytes: 8 << 20,
        ..options()
    };
    let mut log = with_groups(disk, options);
    for _ in 0..count {
        append(&mut log, GROUP, &[3; 15_000]);
        append(&mut log, OTHER, &[4; 100]);
        settle(&mut log, disk);
        disk.run_tasks();
    }
    log
}

/// Loads the group's entries after `last`, and advances `last`. Returns the number of bytes that were read from disk.
fn load_next(log: &Log<TestDisk>, group: GroupId, last: &mut Index) -> usize {
    let (before, end) = (log.disk().read_bytes.get(), log.last(group).index);
    *last = run(log.load(group, last.next(), end, 512 << 10))
        .unwrap()
        .last;
    log.disk().read_bytes.get() - before
}

/// The group that is behind always loads next, as it does in a shard, where the other group waits for the disk.
#[test]
fn groups_that_replay_together_read_the_log_once() {
    let log = interleaved(&TestDisk::new(), 1_200);
    let (mut groups, mut read_bytes) = ([(Index::ZERO, GROUP), (Index::ZERO, OTHER)], 0);
    while groups[0].0 < Index::new(1_200) {
        read_bytes += load_next(&log, groups[0].1, &mut groups[0].0);
        groups.sort_unstable();
    }
    assert!(read_bytes > 2 * LOAD_CACHE_BYTES_MAX);
    assert!(read_bytes as u64 <= log.written_bytes, "{read_bytes}");
}

#[test]
fn a_shared_read_that_returns_wrong_bytes_once_fails_no_group() {
    let log = interleaved(&TestDisk::new(), 5);
    log.disk().garbles_next_read.set(true);
    for group in [GROUP, OTHER] {
        log.disk().read_count.set(0);
        let mut last = Index::ZERO;
        load_next(&log, group, &mut last);
        assert_eq!(last, Index::new(5));
    }
    let reads = log.disk().read_count.get();
    assert_eq!(reads, 1, "the wrong bytes must not stay in the cache");
}

#[test]
fn cached_reads_are_bounded_and_expire() {
    let mut log = interleaved(&TestDisk::new(), 600);
    let load_first = |log: &Log<TestDisk>| load_next(log, GROUP, &mut Index::new(0));
    let size = load_first(&log);
    log.on_time(Duration::from_nanos(LOAD_CACHE_IDLE_NS - 1));
    assert_eq!(load_first(&log), 0);
    log.on_time(Duration::from_nanos(LOAD_CACHE_IDLE_NS));
    assert_eq!(load_first(&log), size);
    let mut last = Index::ZERO;
    while last < Index::new(600) {
        load_next(&log, GROUP, &mut last);
    }
    assert_eq!(load_first(&log), size);
}

#[test]
fn a_reused_segment_is_not_served_from_the_reads_of_its_earlier_use() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    let mut has_reused = false;
    for round in 0..100 {
        let index = append(&mut log, GROUP, &[round; 9_000]);
        settle(&mut log, &disk);
        let loaded = run(log.load(GROUP, index, index, 1)).unwrap();
        assert_eq!(
            RecordView::parse(&loaded.bytes).unwrap().payload(),
            [round; 9_000]
        );
        checkpoint(&mut log, GROUP);
        checkpoint(&mut log, OTHER);
        settle(&mut log, &disk);
        rest(&mut log, &disk);
        log.release(GROUP, index);
        log.reclaim_segments();
        disk.run_tasks();
        has_reused |= log.segments.iter().any(|it| it.live.name.generation > 1);
    }
    assert!(has_reused);
}

#[test]
fn a_scan_overlaps_a_bounded_number_of_reads() {
    let disk = TestDisk::new();
    let log = interleaved(&disk, 1);
    let manifest = LogManifest {
        log_id: 1,
        segment_bytes: log.segment_bytes,
        segments: Vec::new(),
    };
    let mut window = ReadWindow::new(&disk, Path::new(DIRECTORY), &manifest).with_read_ahead();
    let before = disk.read_bytes.get();
    for piece in 0..8 {
        let extent = Extent {
            segment: log.segments[0].live.name,
            offset: u32::try_from(piece * SCAN_READ_BYTES).unwrap(),
            length: 1,
        };
        run(window.bytes(&extent));
        let read_bytes = disk.read_bytes.get() - before;
        assert_eq!(
            read_bytes,
            (piece + SCAN_READS_MAX).min(8) * SCAN_READ_BYTES
        );
    }
}
