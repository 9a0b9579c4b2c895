//! Tests of one log that is short of room: marks, reserve and memory.

use super::*;
use crate::storage::log::tests::checkpoints::{checkpoint, restarted};

/// A full index accepts nothing that can wait. It has room again when entries are released.
#[test]
fn a_full_index_passes_the_marks_as_a_full_disk_does() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    log.index_items_max = 32;
    let mut marks = Vec::new();
    while log.make_space(100) {
        marks.push(log.space_level());
        append(&mut log, GROUP, b"x");
        settle(&mut log, &disk);
    }
    marks.push(log.space_level());
    marks.dedup();
    assert_eq!(
        marks,
        [SpaceLevel::Free, SpaceLevel::Soft, SpaceLevel::Hard]
    );
    assert!(log.make_space_using_reserve(100));
    promise(&mut log, &disk, 2);
    checkpoint(&mut log, GROUP);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    let last = log.last(GROUP).index;
    log.release(GROUP, last);
    assert_eq!((log.index_items, log.space_level()), (0, SpaceLevel::Free));
    assert!(log.make_space(100));
}

/// No spare is made meanwhile, so the log has not yet failed to make one.
#[test]
fn a_log_that_knows_its_free_space_reaches_the_soft_mark_before_its_last_spare() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    log.on_free_bytes(0);
    assert_eq!(log.space_level(), SpaceLevel::Free);
    let ready_bytes = log.spare_bytes();
    while log.spare_bytes() == ready_bytes {
        append(&mut log, GROUP, &[7; 9000]);
        log.submit().unwrap();
        let write = disk.perform_write().unwrap();
        log.on_written(write.token, Ok(write.bytes.len())).unwrap();
    }
    assert_eq!(log.space_level(), SpaceLevel::Soft);
    log.on_free_bytes(log.segment_bytes());
    assert_eq!(log.space_level(), SpaceLevel::Free);
}

#[test]
fn a_full_disk_passes_the_marks_one_by_one_and_hard_states_still_go() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    disk.free_space.set(0);
    let mut marks = vec![log.space_level()];
    while log.make_space(9100) {
        append(&mut log, GROUP, &[7; 9000]);
        settle(&mut log, &disk);
        log.reclaim_segments();
        disk.run_tasks();
        marks.push(log.space_level());
    }
    marks.dedup();
    assert_eq!(
        marks,
        [SpaceLevel::Free, SpaceLevel::Soft, SpaceLevel::Hard]
    );
    let hard_state = HardState {
        term: Term::new(4),
        ..HardState::default()
    };
    log.save_hard_state(GROUP, hard_state, WriteId(1 << 20))
        .unwrap();
    assert_eq!(settle(&mut log, &disk), [(GROUP, WriteId(1 << 20))]);
    disk.free_space.set(u64::MAX);
    log.reclaim_segments();
    disk.run_tasks();
    assert_eq!(log.space_level(), SpaceLevel::Free);
    assert!(log.make_space(9100));
}

/// Makes a new term durable.
fn promise(log: &mut Log<TestDisk>, disk: &TestDisk, term: u32) {
    let hard_state = HardState {
        term: Term::new(term),
        ..HardState::default()
    };
    let written = log.save_hard_state(GROUP, hard_state, WriteId(u64::from(term)));
    written.unwrap();
    settle(log, disk);
}

/// A log without its reserve can neither make room nor promise anything. It stops, and cannot start again.
#[test]
fn the_reserve_is_for_upkeep_even_while_it_is_written_to() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    disk.free_space.set(0);
    let mut term = 1;
    // `reclaim_segments` is not called, so the segments of old terms are not freed.
    while log.space_level() < SpaceLevel::Reserve {
        term += 1;
        promise(&mut log, &disk, term);
        disk.run_tasks();
    }
    assert!(!log.make_space(100), "an ordinary entry would use it up");
    assert!(log.make_space_using_reserve(9100));
    disk.free_space.set(u64::MAX);
    log.reclaim_segments();
    disk.run_tasks();
    assert!(log.make_space(9100));
}

#[test]
fn mending_takes_only_a_part_of_the_reserve() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    disk.free_space.set(0);
    while log.make_space_for_repair(9100) {
        append(&mut log, GROUP, &[7; 9000]);
        settle(&mut log, &disk);
        log.reclaim_segments();
        disk.run_tasks();
    }
    assert_eq!(log.space_level(), SpaceLevel::Reserve);
    assert!(log.make_space_using_reserve(9100));
}

/// The checkpoint cannot be completed while the disk is full. Elections and restarts must still work.
#[test]
fn a_checkpoint_that_is_larger_than_the_reserve_leaves_room_for_promises() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, GROUP, b"x");
    disk.free_space.set(0);
    let mut number = 0;
    while log.make_space_using_reserve(9100) {
        let header = ChunkHeader {
            stream_epoch: 0,
            number,
        };
        log.write_chunk(GROUP, Index::new(1), header, &[7; 9000])
            .unwrap();
        settle(&mut log, &disk);
        log.reclaim_segments();
        disk.run_tasks();
        number += 1;
    }
    assert_eq!(log.space_level(), SpaceLevel::Reserve);
    for term in 2..6 {
        promise(&mut log, &disk, term);
    }
    drop(log);
    let (log, _) = restarted(&disk, 2);
    assert!(log.failure().is_none());
}

/// The disk has room, but the quota does not allow its use.
#[test]
fn a_used_up_quota_is_a_full_disk_and_no_failure() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    disk.quota_is_used_up.set(true);
    while log.make_space(9100) {
        append(&mut log, GROUP, &[7; 9000]);
        settle(&mut log, &disk);
        log.reclaim_segments();
        disk.run_tasks();
    }
    assert_eq!(log.space_level(), SpaceLevel::Hard);
    log.submit().unwrap();
    disk.quota_is_used_up.set(false);
    log.reclaim_segments();
    disk.run_tasks();
    assert_eq!(log.space_level(), SpaceLevel::Free);
}

#[test]
fn memory_is_bounded_when_writes_do_not_return() {
    let disk = TestDisk::new();
    let options = LogOptions {
        segment_bytes: 4 << 20,
        ..options()
    };
    let mut log = with_groups(&disk, options);
    let mut appended = 0;
    while log.make_space(9100) {
        append(&mut log, GROUP, &[7; 9000]);
        log.submit().unwrap();
        appended += 9000;
    }
    assert!(appended < options.pool_bytes);
    log.save_hard_state(GROUP, HardState::default(), WriteId(1 << 20))
        .unwrap();
    settle(&mut log, &disk);
    assert!(
        log.make_space(9100),
        "everything was written, so memory is free again"
    );
}

/// Hard states and no-ops are written without asking for room. Proposals must not use up the memory for them: many
/// elections during a slow write would then end the log.
#[test]
fn memory_for_elections_of_all_groups_is_kept_back() {
    let disk = TestDisk::new();
    let options = LogOptions {
        segment_bytes: 8 << 20,
        ..options()
    };
    let mut log = fresh(&disk, options);
    let groups: Vec<GroupId> = (1..=100).map(GroupId::new).collect();
    for group in &groups {
        log.create_group(*group, &created()).unwrap();
    }
    settle(&mut log, &disk);
    let first = groups[0];
    while log.make_space(9100) {
        append(&mut log, first, &[7; 9000]);
        log.submit().unwrap();
    }
    for term in 2..=7 {
        for group in &groups[1..] {
            let hard_state = HardState {
                term: Term::new(term),
                ..HardState::default()
            };
            let write = WriteId(u64::from(term) * 1000);
            log.save_hard_state(*group, hard_state, write).unwrap();
        }
    }
    for group in &groups[1..] {
        append_in(&mut log, *group, 8, b"");
    }
    let reported = settle(&mut log, &disk);
    let reported: Vec<GroupId> = reported.into_iter().map(|(group, _)| group).collect();
    assert!(groups.iter().all(|group| reported.contains(group)));
    assert!(log.failure().is_none() && log.make_space(9100));
}

/// Under heavy load, every batch is full before its write can start. Head records must be written even then, because
/// otherwise no segment could ever be freed.
#[test]
fn full_batches_carry_heads_too() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    while log.segments.len() < 4 {
        while log.full.is_empty() {
            append(&mut log, GROUP, &[7; 9000]);
        }
        log.submit().unwrap();
        let write = disk.perform_write().unwrap();
        log.on_written(write.token, Ok(write.bytes.len())).unwrap();
        disk.run_tasks();
    }
    let complete = log
        .segments
        .iter()
        .filter(|it| it.heads_complete_at.is_some());
    assert!(complete.count() >= 2, "{log:?}");
}

#[test]
fn a_storm_of_hard_states_fills_many_batches_and_all_are_reported() {
    let disk = TestDisk::new();
    let options = LogOptions {
        segment_bytes: 4 << 20,
        ..options()
    };
    let mut log = fresh(&disk, options);
    let groups: Vec<GroupId> = (1..=500).map(GroupId::new).collect();
    for group in &groups {
        log.create_group(*group, &created()).unwrap();
    }
    settle(&mut log, &disk);
    append(&mut log, groups[0], b"in flight");
    log.submit().unwrap();
    for group in &groups {
        log.save_hard_state(*group, HardState::default(), WriteId(1 << 20))
            .unwrap();
    }
    assert!(log.full.len() > limits::WITNESSED_BATCHES_MAX);
    let reported = settle(&mut log, &disk);
    let reported = reported
        .iter()
        .filter(|(_, write)| *write == WriteId(1 << 20));
    assert_eq!(
        reported.map(|(group, _)| *group).collect::<Vec<_>>(),
        groups
    );
}
