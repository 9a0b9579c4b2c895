use super::*;
use crate::storage::device::block::Block;
use crate::storage::device::disk::OpenMode;
use crate::storage::device::test_disk::{TestDisk, TestFile, run};
use crate::storage::manifest::{FILE_NAMES, ManifestCopy, ManifestKind};
use crate::storage::options::LogOptions;
use crate::storage::segments::filling::format_log;
use crate::storage::segments::spare_trimmer::QUIET_BYTES_PER_SECOND;
use std::ops::Range;

const DIRECTORY: &str = "data/log-1";
const SEGMENT_BYTES: u64 = 128 << 10;

/// A log with four blank segments. `ready` of them are spares, and `wanted` spares are to be kept.
fn spares(disk: &TestDisk, ready: usize, wanted: usize) -> Spares<TestDisk> {
    let directory = Path::new(DIRECTORY);
    let segments = (1..=4).map(|number| {
        let path = segment_path(directory, number);
        run(fill(disk, &path, SEGMENT_BYTES, || FillPace::AtOnce)).unwrap();
        let name = SegmentName {
            number,
            generation: 1,
        };
        SegmentEntry { name, full: None }
    });
    let body = LogManifest {
        log_id: 1,
        segment_bytes: SEGMENT_BYTES,
        segments: segments.collect(),
    };
    let manifest = ManifestFiles::create(disk.clone(), directory, ManifestKind::Log, body.encode());
    let manifest = run(manifest).unwrap();
    let listed = listed(disk);
    let segment = |entry: &SegmentEntry| {
        let path = segment_path(directory, entry.name.number);
        let file = run(disk.open(&path, OpenMode::Existing)).unwrap();
        SpareSegment {
            name: entry.name,
            file,
        }
    };
    let ready = listed.iter().rev().take(ready).map(segment).collect();
    let state = SpareState::new(listed, ready, wanted, 16);
    let numbers = (1, SEGMENT_BYTES, Duration::ZERO);
    Spares::new(disk.clone(), directory.to_owned(), manifest, numbers, state)
}

fn listed(disk: &TestDisk) -> Vec<SegmentEntry> {
    let directory = Path::new(DIRECTORY);
    let (_, body) = run(ManifestFiles::open(
        disk.clone(),
        directory,
        ManifestKind::Log,
    ))
    .unwrap();
    LogManifest::parse(&body).unwrap().segments
}

fn freed(disk: &TestDisk, number: u32) -> FreedSegment<TestFile> {
    let path = segment_path(Path::new(DIRECTORY), number);
    let file = run(disk.open(&path, OpenMode::Existing)).unwrap();
    let name = SegmentName {
        number,
        generation: 1,
    };
    FreedSegment {
        name,
        file,
        pin: Rc::new(()),
    }
}

/// Takes `count` spares and frees them again.
fn switch(spares: &Spares<TestDisk>, disk: &TestDisk, count: usize) {
    let mut state = spares.state().borrow_mut();
    let taken: Vec<_> = (0..count).filter_map(|_| state.take_ready()).collect();
    assert_eq!(taken.len(), count, "there are spares enough");
    for SpareSegment { name, file } in taken {
        let pin = Rc::new(());
        state.free(FreedSegment { name, file, pin });
    }
    drop(state);
    spares.wake();
    disk.run_tasks();
}

#[test]
fn a_new_spare_is_filled_and_listed_before_it_can_be_taken() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 1, 3);
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 3);
    let numbers: Vec<u32> = listed(&disk)
        .iter()
        .map(|entry| entry.name.number)
        .collect();
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6]);
    let path = segment_path(Path::new(DIRECTORY), 6);
    assert_eq!(disk.contents(&path).unwrap().len(), 128 << 10);
}

/// The first segments of a log are not filled. The names show that the next ones are.
#[test]
fn a_new_log_has_its_spares_filled_while_it_serves() {
    let disk = TestDisk::new();
    let directory = Path::new(DIRECTORY);
    let options = LogOptions {
        segment_bytes: SEGMENT_BYTES,
        ..LogOptions::small()
    };
    run(format_log(&disk, directory, 1, &options)).unwrap();
    let manifest = ManifestFiles::open(disk.clone(), directory, ManifestKind::Log);
    let (manifest, _) = run(manifest).unwrap();
    let listed = || listed(&disk);
    let [first, reserve] = listed()[..] else {
        panic!("one to begin in, and the reserve");
    };
    assert!(first.name.is_unfilled() && reserve.name.is_unfilled());
    let file = run(disk.open(&segment_path(directory, 2), OpenMode::Existing)).unwrap();
    let name = reserve.name;
    let state = SpareState::new(listed(), vec![SpareSegment { name, file }], 3, 16);
    let numbers = (1, SEGMENT_BYTES, Duration::ZERO);
    let spares = Spares::new(disk.clone(), directory.to_owned(), manifest, numbers, state);
    spares.wake();
    disk.run_tasks();
    let generations = listed().into_iter().map(|entry| entry.name.generation);
    assert_eq!(generations.collect::<Vec<_>>(), [0, 1, 1, 1]);
    assert!(spares.state().borrow().has_filled_spare());
}

#[test]
fn filling_stops_while_the_log_outruns_it() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 1, 3);
    assert_eq!(spares.fill_pace(), FillPace::AtOnce);
    spares.state().borrow_mut().on_segment_used_up();
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 3);
    for _ in 0..limits::FILL_SUSPEND_SEGMENTS {
        assert_eq!(spares.fill_pace(), FillPace::Stop);
        spares.state().borrow_mut().on_segment_used_up();
    }
    assert_eq!(spares.fill_pace(), FillPace::Paced);
}

#[test]
fn a_remain_of_an_interrupted_filling_is_filled_anew() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 1, 2);
    let path = segment_path(Path::new(DIRECTORY), 5);
    let remain = run(disk.open(&path, OpenMode::New)).unwrap();
    run(disk.write(&remain, 0, Block::copy_of(b"half").as_slice())).unwrap();
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 2);
    assert!(disk.contents(&path).unwrap().iter().all(|byte| *byte == 0));
}

#[test]
fn segments_that_come_and_go_are_neither_removed_nor_filled() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 4, 1);
    for _ in 0..limits::SPARES_REVIEW_SEGMENTS {
        switch(&spares, &disk, 3);
    }
    let entries = listed(&disk);
    let numbers: Vec<u32> = entries.iter().map(|entry| entry.name.number).collect();
    assert_eq!(numbers, [1, 2, 3, 4]);
    let was_used_anew = |entry: &SegmentEntry| entry.name.generation > 1;
    assert!(entries.iter().all(was_used_anew), "{entries:?}");
    assert_eq!(disk.punched_bytes.get(), 0);
}

#[test]
fn spares_that_nobody_needed_for_long_are_removed_piece_by_piece() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 4, 1);
    for _ in 1..limits::SPARES_REVIEW_SEGMENTS {
        switch(&spares, &disk, 1);
    }
    assert_eq!(listed(&disk).len(), 4, "one could still be needed");
    switch(&spares, &disk, 1);
    assert_eq!(listed(&disk).len(), 2, "one was in use, one is to be ready");
    assert_eq!(spares.state().borrow().ready_count(), 2);
    assert_eq!(disk.segment_paths().len(), 2);
    assert_eq!(disk.punched_bytes.get(), 2 * (128 << 10));
}

/// A log that wants one spare, and has twelve after a burst.
fn after_a_burst(disk: &TestDisk) -> Spares<TestDisk> {
    let mut spares = spares(disk, 4, 12);
    spares.wake();
    disk.run_tasks();
    let ready = spares.state().borrow().ready.iter().cloned().collect();
    let state = SpareState::new(listed(disk), ready, 1, 16);
    spares.state().replace(state);
    spares.removal_pause = Duration::from_millis(32);
    disk.free_space.set(u64::MAX);
    spares
}

/// Lets these seconds of the log's life pass. Returns the number of its segments after them.
fn live(spares: &Spares<TestDisk>, disk: &TestDisk, seconds: Range<u64>, pace_bytes: u64) -> usize {
    for second in seconds {
        let mut state = spares.state().borrow_mut();
        let written_bytes = (second + 1) * pace_bytes;
        state
            .trimmer
            .advance_time(Duration::from_secs(1), written_bytes);
        drop(state);
        spares.wake();
        disk.run_tasks();
    }
    disk.segment_paths().len()
}

fn delete(spares: &Spares<TestDisk>, bytes: u64) {
    let trimmer = &mut spares.state().borrow_mut().trimmer;
    trimmer.on_group_deleted(bytes, SEGMENT_BYTES);
}

#[test]
fn a_quiet_log_gives_back_what_a_burst_took() {
    let (disk, pace) = (TestDisk::new(), QUIET_BYTES_PER_SECOND);
    let spares = after_a_burst(&disk);
    assert_eq!(live(&spares, &disk, 0..9, pace), 12);
    let round = 1 + limits::SEGMENTS_BEFORE_CHECKPOINT + 2;
    assert_eq!(live(&spares, &disk, 9..10, pace), round);
    assert_eq!(disk.total_paused.get().as_millis(), 6 * 32, "slowly");
    assert_eq!(live(&spares, &disk, 10..100, pace), round);
}

#[test]
fn a_quiet_log_hurries_to_give_back_all_after_a_deletion() {
    let disk = TestDisk::new();
    let spares = after_a_burst(&disk);
    live(&spares, &disk, 0..10, 0);
    let before = disk.total_paused.get();
    delete(&spares, SEGMENT_BYTES);
    assert_eq!(live(&spares, &disk, 10..11, 0), 1);
    assert_eq!((disk.total_paused.get() - before).as_millis(), 5 * 2);
}

#[test]
fn a_checkpoint_does_not_make_a_log_busy() {
    let disk = TestDisk::new();
    let spares = after_a_burst(&disk);
    live(&spares, &disk, 0..9, 0);
    spares
        .state()
        .borrow_mut()
        .trimmer
        .on_checkpoint_chunk(100 << 20);
    assert!(live(&spares, &disk, 9..10, 10 << 20) < 12);
}

/// The file has room for all segments that a log may ever have, and changes with each one that is freed.
#[test]
fn a_change_of_the_manifest_writes_only_what_is_listed() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 4, 1);
    let path = Path::new(DIRECTORY).join(FILE_NAMES[0]);
    let file = run(disk.open(&path, OpenMode::Existing)).unwrap();
    let unit = limits::WRITE_UNIT_BYTES;
    let mark = Block::copy_of(&vec![7; unit]).as_slice();
    run(disk.write(&file, unit as u64, mark)).unwrap();
    switch(&spares, &disk, 1);
    let bytes = disk.contents(&path).unwrap();
    assert_eq!(
        (bytes.len(), bytes[unit]),
        (ManifestKind::Log.file_bytes(), 7)
    );
    assert!(ManifestCopy::parse(ManifestKind::Log, &bytes).is_ok());
    assert!(listed(&disk).iter().any(|it| it.name.generation == 2));
}

#[test]
fn a_busy_log_gives_back_once_what_deleted_groups_filled() {
    let (disk, pace) = (TestDisk::new(), 2 * QUIET_BYTES_PER_SECOND);
    let spares = after_a_burst(&disk);
    assert_eq!(live(&spares, &disk, 0..100, pace), 12);
    (0..7).for_each(|_| delete(&spares, SEGMENT_BYTES / 2));
    assert_eq!(live(&spares, &disk, 100..101, pace), 9);
    assert_eq!(live(&spares, &disk, 101..200, pace), 9);
    delete(&spares, SEGMENT_BYTES / 2);
    assert_eq!(live(&spares, &disk, 200..210, pace), 9, "an old half");
}

/// Four spares, of which two were not needed for long. The task has not begun to remove them.
fn with_surplus(disk: &TestDisk) -> Spares<TestDisk> {
    let mut spares = spares(disk, 4, 2);
    spares.removal_pause = Duration::from_millis(32);
    // Four pieces each. The files are shorter, which does not matter to a removal.
    spares.segment_bytes = 4 * limits::REMOVE_STEP_BYTES;
    spares.state().borrow_mut().review_surplus = 2;
    spares
}

/// Carries out so many steps of the task, as if the process were stopped then.
fn take_steps(spares: &Spares<TestDisk>, count: usize) {
    let mut manifest = spares.manifest.take().unwrap();
    for _ in 0..count {
        let step = spares.state().borrow_mut().next_step().unwrap();
        run(spares.run_step(step, &mut manifest)).unwrap();
    }
    spares.manifest.replace(Some(manifest));
}

#[test]
fn spares_are_removed_slowly_unless_their_room_is_missed() {
    let paused_ms = |free_segments: u64| {
        let disk = TestDisk::new();
        let spares = with_surplus(&disk);
        disk.free_space.set(free_segments * spares.segment_bytes);
        spares.wake();
        disk.run_tasks();
        assert_eq!(disk.segment_paths().len(), 2);
        disk.total_paused.get().as_millis()
    };
    // Both slowly, only the second one slowly, and both in a hurry.
    assert_eq!([32, 31, 8].map(paused_ms), [8 * 32, 4 * 2 + 4 * 32, 8 * 2]);
}

#[test]
fn a_removal_waits_for_those_of_other_shards_unless_it_is_hurried() {
    let disk = TestDisk::with_background_cap(1 << 20);
    let spares = with_surplus(&disk);
    disk.background()
        .book_removal(Duration::from_millis(4 * 2 + 320));
    disk.free_space.set(31 * spares.segment_bytes);
    spares.wake();
    disk.run_tasks();
    assert_eq!(disk.total_paused.get().as_millis(), 4 * 2 + 320 + 4 * 32);
}

#[test]
fn filling_waits_for_the_allowance_until_it_becomes_urgent() {
    let paused_ms = [u64::MAX, 300].map(|urgent_after_ms| {
        let disk = TestDisk::with_background_cap(1 << 20);
        let pace = || match disk.total_paused.get() < Duration::from_millis(urgent_after_ms) {
            true => FillPace::Paced,
            false => FillPace::AtOnce,
        };
        run(fill(&disk, "spare".as_ref(), 2 << 20, pace)).unwrap();
        disk.total_paused.get().as_millis() / 100
    });
    assert_eq!(paused_ms, [17, 3]);
}

#[test]
fn a_freed_segment_does_not_wait_for_a_removal() {
    let disk = TestDisk::new();
    let spares = with_surplus(&disk);
    take_steps(&spares, 1);
    let SpareSegment { name, file } = spares.state().borrow_mut().take_ready().unwrap();
    let pin = Rc::new(());
    let freed = FreedSegment { name, file, pin };
    spares.state().borrow_mut().free(freed);
    take_steps(&spares, 1);
    assert_eq!(spares.state().borrow().ready_count(), 3);
    assert_eq!(disk.punched_bytes.get(), limits::REMOVE_STEP_BYTES);
    take_steps(&spares, 3);
    spares.wake();
    disk.run_tasks();
    assert_eq!(
        disk.segment_paths().len(),
        3,
        "the second one was needed after all"
    );
}

#[test]
fn a_new_segment_waits_for_a_removal_only_if_room_is_short() {
    for (free_segments, numbers) in [(100, [2, 3, 4, 5]), (2, [1, 2, 3, 4])] {
        let disk = TestDisk::new();
        let spares = with_surplus(&disk);
        disk.free_space.set(free_segments * spares.segment_bytes);
        take_steps(&spares, 1);
        for _ in 0..2 {
            spares.state().borrow_mut().take_ready().unwrap();
        }
        spares.wake();
        disk.run_tasks();
        let listed = listed(&disk).into_iter().map(|entry| entry.name.number);
        assert_eq!(listed.collect::<Vec<_>>(), numbers);
        let paths = numbers.map(|number| segment_path(Path::new(DIRECTORY), number));
        assert_eq!(disk.segment_paths(), paths);
    }
}

#[test]
fn a_surplus_file_that_cannot_be_removed_is_no_failure() {
    let disk = TestDisk::new();
    let spares = with_surplus(&disk);
    disk.refuses_removals.set(true);
    spares.wake();
    disk.run_tasks();
    assert!(spares.state().borrow().failure().is_none());
    spares.state().borrow_mut().may_have_orphans = true;
    spares.wake();
    disk.run_tasks();
    assert!(spares.state().borrow().failure().is_none());
    assert_eq!((listed(&disk).len(), disk.segment_paths().len()), (2, 4));
}

#[test]
fn the_next_life_removes_what_an_interrupted_removal_left_and_nothing_else() {
    let disk = TestDisk::new();
    let before = with_surplus(&disk);
    let directory = Path::new(DIRECTORY);
    let put = |name: &str, mode, bytes: &[u8]| {
        let file = run(disk.open(&directory.join(name), mode)).unwrap();
        run(disk.write(&file, 0, Block::copy_of(bytes).as_slice())).unwrap();
    };
    put("00000001.segment", OpenMode::Existing, b"was in use");
    put("00000007.segment", OpenMode::New, b"unknown");
    put("8.segment", OpenMode::New, &[0]);
    put("00000009.segment", OpenMode::New, &[0]);
    take_steps(&before, 1);
    assert_eq!(disk.segment_paths().len(), 7);
    let state = SpareState::new(listed(&disk), Vec::new(), 0, 16);
    let (manifest, numbers) = (before.manifest.take(), (1, SEGMENT_BYTES, Duration::ZERO));
    Spares::new(
        disk.clone(),
        directory.to_owned(),
        manifest.unwrap(),
        numbers,
        state,
    )
    .wake();
    disk.run_tasks();
    let mut kept = [2, 3, 4, 7].map(|it| segment_path(directory, it)).to_vec();
    kept.push(directory.join("8.segment"));
    assert_eq!(disk.segment_paths(), kept);
}

#[test]
fn a_pinned_segment_waits_until_its_reader_is_done() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 1, 2);
    let segment = freed(&disk, 1);
    let pin = Rc::clone(&segment.pin);
    spares.state().borrow_mut().free(segment);
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 1);
    drop(pin);
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 2);
}

/// A vote or acknowledgement may wait for the next spare. A read may wait until its result is taken.
#[test]
fn a_spare_is_made_while_reads_hold_all_that_could_be_used_anew() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 0, 2);
    let held: Vec<_> = (1..=2).map(|number| freed(&disk, number)).collect();
    let _pins: Vec<_> = held.iter().map(|it| Rc::clone(&it.pin)).collect();
    for segment in held {
        spares.state().borrow_mut().free(segment);
    }
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 1);
}

#[test]
fn a_full_disk_is_no_failure_and_is_tried_again_only_when_told() {
    let disk = TestDisk::new();
    let spares = spares(&disk, 1, 2);
    disk.free_space.set(1000);
    spares.wake();
    disk.run_tasks();
    assert!(!spares.state().borrow().can_make_spare());
    assert!(spares.state().borrow().failure().is_none());
    disk.free_space.set(u64::MAX);
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 1);
    spares.state().borrow_mut().allow_retry();
    assert!(
        !spares.state().borrow().can_make_spare(),
        "nothing is known yet"
    );
    spares.wake();
    disk.run_tasks();
    assert_eq!(spares.state().borrow().ready_count(), 2);
    assert!(spares.state().borrow().can_make_spare());
}
