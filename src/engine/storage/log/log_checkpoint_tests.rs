//! Tests of one log whose groups take checkpoints: what a checkpoint frees, what it keeps in use, and which groups
//! should take one.

use super::*;
use crate::storage::memory::index::ITEM_ACCESSES;
use core::assert_matches;

pub(super) fn pointer(log: &Log<TestDisk>, group: GroupId, chunk_count: u32) -> CheckpointPointer {
    CheckpointPointer {
        at: log.last(group),
        floor: log.floor(group),
        stream_epoch: 0,
        install_sequence: 0,
        stream_bytes: 3,
        chunk_count,
        replica: ReplicaNumber::new(1),
        tail_action: TailAction::Keep,
        stream_hash: [0; 16],
        live_hash: [0; 16],
        effect_chain: [0; 16],
    }
}

/// The log after a restart, and the floor of [`GROUP`] that recovery finds.
pub(super) fn restarted(disk: &TestDisk, life: u64) -> (Log<TestDisk>, Position) {
    let options = RecoveryOptions {
        log: options(),
        boot_id: BootId::new(life),
        peers: Peers::Some,
    };
    let recovered = run(recover(disk.clone(), Path::new(DIRECTORY), &options)).unwrap();
    let mut groups = recovered.groups.iter();
    let found = groups.find(|group| group.group == GROUP).unwrap();
    let floor = found.floor;
    (recovered.log, floor)
}

pub(super) fn checkpoint(log: &mut Log<TestDisk>, group: GroupId) {
    let at = log.last(group).index;
    let header = ChunkHeader {
        stream_epoch: 0,
        number: 0,
    };
    log.write_chunk(group, at, header, b"abc").unwrap();
    let pointer = pointer(log, group, 1);
    log.write_pointer(group, &pointer, Index::ZERO).unwrap();
}

/// Takes a checkpoint of the group, and releases everything that it covers.
pub(super) fn let_go(log: &mut Log<TestDisk>, disk: &TestDisk, group: GroupId) {
    checkpoint(log, group);
    settle(log, disk);
    rest(log, disk);
    let last = log.last(group).index;
    log.release(group, last);
    log.reclaim_segments();
    disk.run_tasks();
}

/// Fills the last segment with entries of the group, until the next segment begins.
pub(super) fn fill(log: &mut Log<TestDisk>, disk: &TestDisk, group: GroupId, term: u32) {
    let segments = log.segments.len();
    while log.segments.len() == segments {
        append_in(log, group, term, &[7; 9000]);
        settle(log, disk);
        disk.run_tasks();
    }
}

/// A log whose first segment is full. Returns the index of the last entry of [`GROUP`] in it.
pub(super) fn with_a_full_segment(disk: &TestDisk) -> (Log<TestDisk>, Index) {
    let mut log = with_groups(disk, options());
    let mut last = Index::ZERO;
    while log.segments.len() < 2 {
        last = log.last(GROUP).index;
        append(&mut log, GROUP, &[7; 9000]);
        settle(&mut log, disk);
    }
    (log, last)
}

#[test]
fn a_checkpoint_lets_entries_go_only_when_it_is_covered() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, GROUP, b"x");
    checkpoint(&mut log, GROUP);
    settle(&mut log, &disk);
    assert_eq!(
        log.release(GROUP, Index::new(1)),
        Index::ZERO,
        "durable, not covered"
    );
    rest(&mut log, &disk);
    assert_eq!(log.release(GROUP, Index::new(1)), Index::new(1));
    assert_eq!(log.first(GROUP), None);
    assert_eq!(log.last(GROUP).index, Index::new(1));
    assert_eq!(run(log.load_chunk(GROUP, 0)).unwrap(), b"abc");
    assert!(run(log.load_chunk(GROUP, 1)).is_err());
    append(&mut log, GROUP, b"behind");
    assert_eq!(lent(&log, GROUP, 2, 2, 99), [2]);
}

/// The log of a member may end exactly at the floor. A leader that does not know the term there cannot send it entries.
#[test]
fn the_term_at_the_floor_is_known_after_every_restart() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    while log.segments.len() < 2 {
        append_in(&mut log, GROUP, 1, &[7; 9000]);
        settle(&mut log, &disk);
    }
    let at = Position {
        term: Term::new(1),
        index: log.last(GROUP).index.previous(),
    };
    let of_the_first_segment = CheckpointPointer {
        at,
        ..pointer(&log, GROUP, 0)
    };
    log.write_pointer(GROUP, &of_the_first_segment, Index::ZERO)
        .unwrap();
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    assert_eq!(log.release(GROUP, at.index), at.index);
    append_in(&mut log, GROUP, 2, b"x");
    append_in(&mut log, GROUP, 2, b"y");
    checkpoint(&mut log, GROUP);
    checkpoint(&mut log, OTHER);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    log.reclaim_segments();
    assert_eq!(log.segments.len(), 1, "the first is gone");
    disk.run_tasks();
    drop(log);
    let (log, found) = restarted(&disk, 2);
    assert_eq!(found, at, "the checkpoint that told it is replaced");
    assert_eq!(log.floor(GROUP), at);
    drop(log);
    let (mut log, found) = restarted(&disk, 3);
    assert_eq!(found, at);
    let higher = Position {
        term: Term::new(2),
        index: log.last(GROUP).index.previous(),
    };
    assert_eq!(log.release(GROUP, higher.index), higher.index);
    assert_eq!(log.first(GROUP), Some(higher.index), "only the entry tells");
    checkpoint(&mut log, GROUP);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    assert_eq!(log.floor(GROUP), higher);
}

/// Segments are freed as a whole. A checkpoint that frees none uses up room that the next one needs.
#[test]
fn a_checkpoint_helps_when_it_stands_for_all_entries_of_a_segment() {
    let disk = TestDisk::new();
    let (mut log, last_of_oldest) = with_a_full_segment(&disk);
    let helped = |log: &Log<TestDisk>, applied: Index| {
        let of = |group| if group == GROUP { applied } else { Index::ZERO };
        log.entry_holders(of)
    };
    assert_eq!(helped(&log, last_of_oldest), [GROUP]);
    assert!(helped(&log, last_of_oldest.previous()).is_empty());
    checkpoint(&mut log, GROUP);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    assert_eq!(
        log.oldest_segment_holders(),
        [GROUP, OTHER],
        "others may lack it"
    );
    let last = log.last(GROUP).index;
    assert!(helped(&log, last).is_empty());
}

/// The group with entries in the oldest segment waits for a member. Another group can free a later segment.
#[test]
fn whoever_can_let_go_is_asked_although_somebody_else_holds_an_older_segment() {
    let disk = TestDisk::new();
    let (mut log, _) = with_a_full_segment(&disk);
    checkpoint(&mut log, GROUP);
    fill(&mut log, &disk, OTHER, 1);
    let last = |group| log.last(group).index;
    assert_eq!(log.entry_holders(last), [OTHER]);
}

/// Other members still need the entries in the full segment. No checkpoint frees the segment that is being written to.
#[test]
fn nobody_is_asked_for_a_checkpoint_that_frees_nothing() {
    let disk = TestDisk::new();
    let (mut log, _) = with_a_full_segment(&disk);
    checkpoint(&mut log, GROUP);
    append(&mut log, OTHER, b"x");
    settle(&mut log, &disk);
    assert!(log.entry_holders(|group| log.last(group).index).is_empty());
}

/// This check runs ten times a second while a member is away and the indexes grow.
#[test]
fn a_look_at_who_holds_room_sees_no_item_of_an_index() {
    let disk = TestDisk::new();
    let (mut log, _) = with_a_full_segment(&disk);
    for _ in 0..100 {
        append(&mut log, GROUP, b"x");
        settle(&mut log, &disk);
        disk.run_tasks();
    }
    assert!(log.index_items > 100, "{} items", log.index_items);
    let before = ITEM_ACCESSES.get();
    let last = |group| log.last(group).index;
    assert_eq!(log.entry_holders(last), [GROUP]);
    assert_eq!(log.oldest_segment_holders(), [GROUP, OTHER]);
    let _ = log.scattered_checkpoints(1);
    log.reclaim_segments();
    assert_eq!(ITEM_ACCESSES.get(), before);
}

/// Writes a checkpoint of [`OTHER`] that takes several segments.
fn write_large_checkpoint(log: &mut Log<TestDisk>, disk: &TestDisk) {
    append(log, OTHER, b"x");
    let at = log.last(OTHER).index;
    for number in 0..60 {
        let header = ChunkHeader {
            stream_epoch: 0,
            number,
        };
        log.write_chunk(OTHER, at, header, &[7; 9000]).unwrap();
        settle(log, disk);
        disk.run_tasks();
    }
    let pointer = pointer(log, OTHER, 60);
    log.write_pointer(OTHER, &pointer, Index::ZERO).unwrap();
}

/// Otherwise a growing state would be written again and again for the few entries after it.
#[test]
fn a_checkpoint_is_asked_for_when_entries_outweigh_those_that_are_there() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    write_large_checkpoint(&mut log, &disk);
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    log.release(OTHER, log.last(OTHER).index);
    let written_bytes = log.used_bytes();
    let mut asked = Vec::new();
    for _ in 0..400 {
        append(&mut log, OTHER, &[7; 9000]);
        settle(&mut log, &disk);
        disk.run_tasks();
        asked = log.groups_to_checkpoint(|group| log.last(group).index);
        if !asked.is_empty() {
            break;
        }
    }
    assert_eq!(asked, [OTHER]);
    let factor = limits::CHECKPOINT_TRIGGER_FACTOR;
    let grown_bytes = log.used_bytes() - written_bytes;
    assert!(grown_bytes >= factor * 60 * 9000, "{grown_bytes} bytes");
    assert!(
        grown_bytes <= (factor + 2) * 60 * 9000,
        "{grown_bytes} bytes"
    );
}

/// The machine of [`GROUP`] stopped, and its entries take more room than any checkpoint. [`OTHER`] has only a few
/// entries that keep its sessions alive. Freeing them is not worth writing its large state again.
#[test]
fn entries_that_no_checkpoint_frees_ask_for_none() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    for _ in 0..400 {
        append(&mut log, GROUP, &[7; 9000]);
        settle(&mut log, &disk);
        disk.run_tasks();
    }
    let mut written = 0;
    for _ in 0..60 {
        append(&mut log, OTHER, b"a session is alive");
        settle(&mut log, &disk);
        let asked = log.groups_to_checkpoint(|group| match group {
            GROUP => Index::ZERO,
            other => log.last(other).index,
        });
        if asked.contains(&OTHER) || written == 0 {
            write_large_checkpoint(&mut log, &disk);
            settle(&mut log, &disk);
            rest(&mut log, &disk);
            log.release(OTHER, log.last(OTHER).index);
            written += 1;
        }
    }
    assert_eq!(written, 1, "and that one was nobody's wish");
}

/// An idle group must not write its checkpoint again, however many segments the checkpoint takes.
#[test]
fn segments_of_a_large_checkpoint_are_held_by_right_and_what_is_between_them_goes() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    write_large_checkpoint(&mut log, &disk);
    let with_chunks = log.segments.len();
    // A busy group beside it, which takes its checkpoints.
    for _ in 0..200 {
        append(&mut log, GROUP, &[7; 9000]);
        settle(&mut log, &disk);
        if log.last(GROUP).index.number().is_multiple_of(20) {
            checkpoint(&mut log, GROUP);
            settle(&mut log, &disk);
            rest(&mut log, &disk);
            for group in [GROUP, OTHER] {
                let last = log.last(group).index;
                log.release(group, last);
            }
            log.reclaim_segments();
            disk.run_tasks();
        }
        assert!(log.segments.len() <= with_chunks + 4, "{log:?}");
    }
    assert!(log.checkpoint_only_segment_count() >= with_chunks - 1);
    let last = |group| log.last(group).index;
    assert!(log.entry_holders(last).is_empty());
    assert!(!log.scattered_checkpoints(0).contains(&OTHER), "not small");
    drop(log);
    let (log, _) = restarted(&disk, 2);
    for number in 0..60 {
        assert_eq!(run(log.load_chunk(OTHER, number)).unwrap(), [7; 9000]);
    }
}

/// A thousand groups that were written to only once must not keep a thousand segments in use.
#[test]
fn small_checkpoints_that_hold_a_segment_each_are_gathered_once() {
    let disk = TestDisk::new();
    let mut log = fresh(&disk, options());
    let groups: Vec<GroupId> = (1..=8).map(GroupId::new).collect();
    for group in &groups {
        log.create_group(*group, &created()).unwrap();
        fill(&mut log, &disk, *group, 1);
        checkpoint(&mut log, *group);
        settle(&mut log, &disk);
    }
    let tend = |log: &mut Log<TestDisk>| {
        settle(log, &disk);
        rest(log, &disk);
        for group in &groups {
            let last = log.last(*group).index;
            log.release(*group, last);
        }
        log.reclaim_segments();
        disk.run_tasks();
    };
    tend(&mut log);
    assert!(log.checkpoint_only_segment_count() > 5, "{log:?}");
    let mut asked = 0;
    loop {
        let scattered = log.scattered_checkpoints(2);
        if scattered.is_empty() {
            break;
        }
        asked += scattered.len();
        for group in scattered {
            checkpoint(&mut log, group);
        }
        tend(&mut log);
    }
    assert!(log.checkpoint_only_segment_count() <= 2, "{log:?}");
    assert!(asked <= groups.len(), "{asked} checkpoints were asked for");
}

#[test]
fn a_stream_that_cuts_replaces_the_log_that_was_here() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    for _ in 0..3 {
        append(&mut log, GROUP, b"old");
    }
    let at = Position {
        term: Term::new(5),
        index: Index::new(100),
    };
    let header = ChunkHeader {
        stream_epoch: 1,
        number: 0,
    };
    log.write_chunk(GROUP, at.index, header, b"state").unwrap();
    let stream = CheckpointPointer {
        at,
        stream_epoch: 1,
        install_sequence: 2,
        tail_action: TailAction::Remove,
        ..pointer(&log, GROUP, 1)
    };
    log.write_pointer(GROUP, &stream, Index::new(90)).unwrap();
    assert_eq!(log.last(GROUP), at);
    assert_matches!(
        log.entries(GROUP, Index::new(2), Index::new(2), 1),
        EntryLookup::Absent
    );
    append_in(&mut log, GROUP, 5, b"new");
    settle(&mut log, &disk);
    assert_eq!(lent(&log, GROUP, 101, 101, 99), [101]);
    assert_eq!(
        log.groups.expect(GROUP).head().configuration,
        Index::new(90)
    );
}

#[test]
fn a_group_born_again_owes_nothing_to_the_checkpoints_of_the_one_before() {
    let disk = TestDisk::new();
    let mut log = with_groups(&disk, options());
    append(&mut log, GROUP, b"x");
    checkpoint(&mut log, GROUP);
    log.remove_group(GROUP).unwrap();
    log.create_group(GROUP, &created()).unwrap();
    settle(&mut log, &disk);
    rest(&mut log, &disk);
    assert_eq!(log.checkpoint_covered(GROUP), Index::ZERO);
}
