//! Tests of one log whose segments are freed and reused: removals, reads in progress, truncations, empty segments.

use super::*;
use crate::storage::log::tests::checkpoints::{
    checkpoint, fill, let_go, restarted, with_a_full_segment,
};

#[test]
fn the_oldest_segment_goes_when_nobody_needs_it_and_comes_back_under_a_new_generation() {
    let disk = TestDisk::new();
    let (mut log, _) = with_a_full_segment(&disk);
    assert_eq!(
        log.oldest_segment_holders(),
        [GROUP, OTHER],
        "births and entries"
    );
    checkpoint(&mut log, GROUP);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    let last = log.last(GROUP).index;
    log.release(GROUP, last);
    log.reclaim_segments();
    assert_eq!(log.oldest_segment_holders(), [OTHER]);
    checkpoint(&mut log, OTHER);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    log.reclaim_segments();
    assert_eq!(log.segments.len(), 1);
    disk.run_tasks();
    let (_, body) = run(ManifestFiles::open(
        disk.clone(),
        Path::new(DIRECTORY),
        ManifestKind::Log,
    ))
    .unwrap();
    let listed = LogManifest::parse(&body).unwrap();
    assert_eq!(
        listed.segments[0].name,
        SegmentName {
            number: 1,
            generation: 2
        }
    );
    assert_eq!(listed.segments[0].full, None);
}

/// The task that writes the manifest may be filling a spare for seconds.
#[test]
fn a_deleted_segment_is_in_doubt_until_the_manifest_has_dropped_it() {
    let disk = TestDisk::new();
    let (mut log, _) = with_a_full_segment(&disk);
    checkpoint(&mut log, GROUP);
    checkpoint(&mut log, OTHER);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    assert!(log.on_file_missing(log.segments[0].live.name));
    log.release(GROUP, log.last(GROUP).index);
    log.reclaim_segments();
    assert_eq!(log.segments.len(), 1);
    assert!(log.has_damaged_segments());
    disk.run_tasks();
    assert!(!log.has_damaged_segments());
}

/// The truncation is needed only because the entries that it removed are still on disk. The checkpoint of another group
/// keeps their segment in use.
#[test]
fn a_truncation_stays_as_long_as_what_it_cut_off() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, OTHER, b"x");
    checkpoint(&mut log, OTHER);
    for _ in 0..3 {
        append(&mut log, GROUP, b"cut off");
    }
    fill(&mut log, &disk, GROUP, 1);
    let write = WriteId(log.last(GROUP).index.number() + 1000);
    log.truncate(GROUP, Index::new(2), write).unwrap();
    settle(&mut log, &disk);
    fill(&mut log, &disk, GROUP, 2);
    fill(&mut log, &disk, GROUP, 2);
    let_go(&mut log, &disk, GROUP);
    let last = log.last(GROUP);
    assert_eq!(
        log.segments.len(),
        3,
        "one goes, which the truncation is not in"
    );
    drop(log);
    let (log, floor) = restarted(&disk, 2);
    assert_eq!((log.last(GROUP), floor), (last, last));
}

/// A durable write to a part of a file that was never written causes another write. A log that writes little stays in
/// its first segment anyway.
#[test]
fn a_log_goes_on_in_a_filled_segment_once_it_writes() {
    let disk = TestDisk::new();
    let options = LogOptions {
        segment_bytes: 1 << 20,
        ..options()
    };
    let mut log = begun(&disk, options, 0);
    log.create_group(GROUP, &created()).unwrap();
    settle(&mut log, &disk);
    let mut writes = 0;
    while log.segments.len() == 1 {
        append(&mut log, GROUP, b"x");
        settle(&mut log, &disk);
        writes += 1;
    }
    // A sixteenth of the segment, in writes of 4 KiB, minus the room of the segment's start and the `created` record.
    assert!((12..16).contains(&writes), "{writes}");
    assert!(!log.segments[1].live.name.is_unfilled());
}

#[test]
fn a_read_under_way_keeps_its_segment() {
    let disk = TestDisk::new();
    let (mut log, _) = with_a_full_segment(&disk);
    let read = log.load(GROUP, Index::new(1), Index::new(1), 1);
    checkpoint(&mut log, GROUP);
    checkpoint(&mut log, OTHER);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    let last = log.last(GROUP).index;
    log.release(GROUP, last);
    log.reclaim_segments();
    disk.run_tasks();
    assert_eq!(run(read).unwrap().last, Index::new(1));
    let ready = log.spares.state().borrow().ready_count();
    log.reclaim_segments();
    disk.run_tasks();
    assert_eq!(log.spares.state().borrow().ready_count(), ready.max(3));
    assert!(log.segments.len() == 1);
}

/// A removal in a later segment cancels records of its group in an earlier one. As long as a read keeps the earlier
/// one, the later one must not be reused either.
#[test]
fn segments_are_used_anew_in_the_order_of_the_log_even_when_a_read_keeps_the_oldest() {
    let disk = TestDisk::new();
    let (mut log, _) = with_a_full_segment(&disk);
    let read = log.load(GROUP, Index::new(1), Index::new(1), 1);
    log.remove_group(GROUP).unwrap();
    while log.segments.len() < 3 {
        append(&mut log, OTHER, &[7; 9000]);
        settle(&mut log, &disk);
    }
    checkpoint(&mut log, OTHER);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    let last = log.last(OTHER).index;
    log.release(OTHER, last);
    log.reclaim_segments();
    assert_eq!(log.segments.len(), 1, "nobody needs the first two");
    disk.run_tasks();
    let options = RecoveryOptions {
        log: options(),
        boot_id: BootId::new(2),
        peers: Peers::Some,
    };
    let recovered = run(recover(disk.clone(), Path::new(DIRECTORY), &options)).unwrap();
    let groups = recovered.groups.iter().map(|group| group.group);
    assert_eq!(
        groups.collect::<Vec<_>>(),
        [OTHER],
        "the removed group is back"
    );
    drop(read);
    log.reclaim_segments();
    disk.run_tasks();
    assert!(log.spares.state().borrow().ready_count() >= 3);
}

#[test]
fn a_removed_group_needs_nothing_once_that_is_covered() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, GROUP, b"x");
    assert_eq!(run(log.load_created(OTHER)).unwrap(), created());
    log.remove_group(GROUP).unwrap();
    settle(&mut log, &disk);
    assert_eq!(log.oldest_segment_holders(), [OTHER]);
}

#[test]
fn storage_s_own_records_carry_the_sequence_of_their_batch() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    let sequence = log
        .save_hard_state(GROUP, HardState::default(), WriteId(1))
        .unwrap();
    log.submit().unwrap();
    let write = disk.perform_write().unwrap();
    let view = BatchView::parse(&write.bytes).unwrap();
    let record = RecordView::parse(view.encoded_records()).unwrap();
    assert_eq!(
        (record.kind(), record.fields().time),
        (RecordKind::HardState, sequence.0)
    );
}

#[test]
fn the_manifest_tells_of_a_full_segment_only_when_its_last_batch_is_durable() {
    let disk = TestDisk::new();
    let mut log = with_groups(
        &disk,
        LogOptions {
            writes_in_flight: 2,
            ..options()
        },
    );
    while log.segments.len() < 2 {
        append(&mut log, GROUP, &[7; 9000]);
        log.submit().unwrap();
        while log.segments.len() < 2 && disk.writes_in_flight() > 1 {
            let write = disk.perform_write().unwrap();
            log.on_written(write.token, Ok(write.bytes.len())).unwrap();
        }
    }
    assert!(
        !log.segments[0].is_end_recorded,
        "its last batch is under way"
    );
    settle(&mut log, &disk);
    assert!(log.segments[0].is_end_recorded);
}

/// Room that `make_space` has promised is there, whatever the sizes and whenever writes return. All entries can be read
/// back.
#[test]
fn an_append_that_was_asked_for_never_fails_and_reads_back() {
    for seed in 1..=6_u64 {
        let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let mut draw = |bound: u64| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state % bound
        };
        let disk = TestDisk::new();
        let writes_in_flight = usize::try_from(1 + seed % 4).unwrap();
        let options = LogOptions {
            writes_in_flight,
            segments_max: 6,
            ..options()
        };
        let mut log = with_groups(&disk, options);
        let mut refusals = 0;
        for step in 0..3000_u64 {
            let group = if draw(3) == 0 { OTHER } else { GROUP };
            let bound = if draw(4) == 0 { 16 << 10 } else { 300 };
            let length = draw(bound);
            let payload = vec![step.to_le_bytes()[0]; usize::try_from(length).unwrap()];
            if log.make_space(record::record_bytes(payload.len())) {
                append(&mut log, group, &payload);
            } else {
                refusals += 1;
                settle(&mut log, &disk);
                for holder in log.oldest_segment_holders() {
                    if log.make_space_using_reserve(4096) {
                        checkpoint(&mut log, holder);
                    }
                }
                settle(&mut log, &disk);
                rest(&mut log, &disk);
                for holder in [GROUP, OTHER] {
                    let last = log.last(holder).index;
                    log.release(holder, last);
                }
                log.reclaim_segments();
            }
            match draw(8) {
                0 => drop(settle(&mut log, &disk)),
                1 | 2 => log.submit().unwrap(),
                3 => disk.run_tasks(),
                _ => {}
            }
        }
        assert!(refusals > 0, "seed {seed} never ran out of room");
        settle(&mut log, &disk);
        for group in [GROUP, OTHER] {
            let Some(first) = log.first(group) else {
                continue;
            };
            let last = log.last(group).index;
            let loaded = run(log.load(group, first, last, usize::MAX)).unwrap();
            let count = records(&loaded.bytes).map(Result::unwrap).count() as u64;
            assert_eq!(
                (loaded.last, count),
                (last, last.since(first) + 1),
                "seed {seed}"
            );
        }
    }
}

/// A head record names an entry that was truncated later, and the entry's segment was freed. No checkpoint covers the
/// entries before it.
#[test]
fn a_head_that_names_what_was_cut_off_later_is_no_damage() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, GROUP, b"stays");
    fill(&mut log, &disk, OTHER, 1);
    append(&mut log, GROUP, b"cut off later");
    settle(&mut log, &disk);
    fill(&mut log, &disk, OTHER, 1);
    log.truncate(GROUP, Index::new(2), WriteId(1000)).unwrap();
    settle(&mut log, &disk);
    let_go(&mut log, &disk, OTHER);
    assert_eq!(log.segments.len(), 2, "the one in the middle is gone");
    drop(log);
    let (log, _) = restarted(&disk, 2);
    assert_eq!(log.last(GROUP).index, Index::new(1));
}

#[test]
fn a_flipped_bit_in_an_empty_segment_damages_no_group() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, GROUP, b"of one leader");
    fill(&mut log, &disk, OTHER, 1);
    fill(&mut log, &disk, OTHER, 1);
    append_in(&mut log, GROUP, 2, b"of the next");
    settle(&mut log, &disk);
    fill(&mut log, &disk, OTHER, 1);
    let_go(&mut log, &disk, OTHER);
    assert_eq!(log.segments.len(), 3, "the second is gone");
    drop(log);
    let empty = disk.segment_paths().pop().unwrap();
    let file = run(disk.open(&empty, OpenMode::Existing)).unwrap();
    run(disk.write(&file, 100, Block::copy_of(&[1]).as_slice())).unwrap();
    let (log, _) = restarted(&disk, 2);
    assert_eq!(log.last(GROUP).index, Index::new(2));
}

#[test]
fn an_unreadable_sector_in_an_empty_segment_does_not_fill_the_disk() {
    let disk = TestDisk::new();
    let options = LogOptions {
        segment_bytes: 256 << 10,
        ..options()
    };
    drop(with_groups(&disk, options));
    disk.unreadable_offset.set(Some((256 << 10) - 1));
    let (mut log, _) = restarted(&disk, 2);
    disk.unreadable_offset.set(None);
    for _ in 0..300 {
        append(&mut log, GROUP, &[7; 9000]);
        settle(&mut log, &disk);
        let asked = log.groups_to_checkpoint(|group| log.last(group).index);
        for group in asked {
            let_go(&mut log, &disk, group);
        }
        disk.run_tasks();
        assert!(log.segments.len() <= 8, "{log:?}");
    }
}

/// [`OTHER`] is idle, and its checkpoint keeps the first segment in use.
#[test]
fn truncations_do_not_pile_up_behind_a_checkpoint_at_rest() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, OTHER, b"x");
    let_go(&mut log, &disk, OTHER);
    for term in 1..=8 {
        fill(&mut log, &disk, GROUP, term);
        let last = log.last(GROUP).index;
        let write = WriteId(u64::from(term - 1) * 1000 + 999);
        log.truncate(GROUP, last, write).unwrap();
        settle(&mut log, &disk);
        let_go(&mut log, &disk, GROUP);
        let asked = log.groups_to_checkpoint(|group| log.last(group).index);
        for group in asked {
            let_go(&mut log, &disk, group);
        }
    }
    assert!(log.used_segments() <= 5, "{log:?}");
}

/// Whatever the open batch has room for. Otherwise a power cut between two batches could leave no replica at all.
#[test]
fn a_replica_takes_the_place_of_another_in_one_batch() {
    let born = |disk: &TestDisk| {
        let options = RecoveryOptions {
            log: options(),
            boot_id: BootId::new(2),
            peers: Peers::Some,
        };
        let recovered = run(recover(disk.clone(), Path::new(DIRECTORY), &options)).unwrap();
        let groups = recovered.groups.into_iter();
        let mut groups = groups.filter(|group| group.group == GROUP);
        let found = groups.next().expect("it has a replica");
        (found.identity.unwrap().replica.number(), found.last.index)
    };
    let next = CreatedRecord {
        replica: ReplicaNumber::new(4),
        ..created()
    };
    for before in 0..2 * options().runs_max() {
        let disk = TestDisk::new();
        let mut log = with_groups(&disk, options());
        append(&mut log, GROUP, b"of the old one");
        settle(&mut log, &disk);
        for term in 0..before {
            let term = Term::new(u32::try_from(term).unwrap() + 1);
            let promised = HardState {
                term,
                ..HardState::default()
            };
            let write = WriteId(u64::from(term.number()) + 100);
            log.save_hard_state(OTHER, promised, write).unwrap();
        }
        log.replace_group(GROUP, &next).unwrap();
        assert_eq!(log.last(GROUP), Position::ZERO);
        settle(&mut log, &disk);
        assert_eq!(born(&disk), (4, Index::ZERO));
    }
}

/// The first batches of a segment begin with head records, as many as their directories take.
#[test]
fn head_records_leave_room_for_both_records_of_a_replacement() {
    let disk = TestDisk::new();
    let mut log = fresh(&disk, options());
    for group in 1..=2 * options().runs_max() {
        let group = GroupId::new(group.try_into().unwrap());
        log.create_group(group, &created()).unwrap();
        settle(&mut log, &disk);
        disk.run_tasks();
    }
    let segments = log.segments.len();
    while log.segments.len() < segments + 2 {
        // It panics unless one batch has both.
        log.replace_group(GroupId::new(1), &created()).unwrap();
        settle(&mut log, &disk);
        disk.run_tasks();
    }
    assert_eq!(log.group_count(), 2 * options().runs_max());
}
