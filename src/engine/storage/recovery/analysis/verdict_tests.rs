use super::*;
use crate::storage::format::names::SegmentName;
use crate::storage::format::payload::{CheckpointPointer, TailAction};
use crate::storage::memory::index::IndexItem;
use crate::storage::recovery::analysis::found_entries::FaultyEntry;
use crate::storage::recovery::reading::fact::{FoundAddress, GapCondition, Origin};
use core::assert_matches;
use margay_types::{Incarnation, ReplicaNumber};

const PLACE: FoundAddress = FoundAddress {
    segment: SegmentName {
        number: 1,
        generation: 1,
    },
    offset: 4096,
    bytes: 40,
    sequence: 1,
};

fn created() -> CreatedRecord {
    CreatedRecord {
        incarnation: Incarnation::new([1; 16]),
        replica: ReplicaNumber::new(1),
        recovery_number: 0,
        machine: String::from("map"),
        description: Vec::new(),
    }
}

fn born() -> MergedGroup {
    MergedGroup {
        created: Some((created(), PLACE)),
        ..MergedGroup::default()
    }
}

fn with_entries(entries: &[(u64, u32, bool)]) -> MergedGroup {
    let mut merged = born();
    for (index, term, is_good) in entries {
        let (index, term) = (Index::new(*index), Term::new(*term));
        let item = IndexItem {
            first: index,
            last: index,
            term,
            sequence: PLACE.sequence,
            segment: PLACE.segment.number,
            offset: PLACE.offset,
            length: PLACE.bytes,
            first_run: 0,
        };
        let faulty = FaultyEntry {
            term,
            is_configuration: false,
            sequence: PLACE.sequence,
        };
        match is_good {
            true => merged.entries.store(&item, GapCondition::Damaged),
            false => merged.entries.mark_faulty((index, index), faulty),
        }
    }
    merged
}

fn damage(merged: MergedGroup) -> Option<(u64, u64, Damage)> {
    match evaluate_group(GroupId::new(1), merged, &[]).status {
        GroupStatus::Serves => None,
        GroupStatus::Damaged { range, reason } => {
            Some((range.start().number(), range.end().number(), reason))
        }
    }
}

#[test]
fn a_whole_log_serves_with_its_term_runs() {
    let group = evaluate_group(
        GroupId::new(1),
        with_entries(&[(1, 1, true), (2, 1, true), (3, 4, true)]),
        &[],
    );
    assert_eq!(group.status, GroupStatus::Serves);
    let runs: Vec<(u64, u32)> = group
        .term_runs
        .iter()
        .map(|run| (run.first.number(), run.term.number()))
        .collect();
    assert_eq!(runs, vec![(1, 1), (3, 4)]);
    assert_eq!(group.floor, Position::ZERO);
    assert_eq!(
        group.last,
        Position {
            term: Term::new(4),
            index: Index::new(3)
        }
    );
}

#[test]
fn faulty_entries_are_named() {
    let merged = with_entries(&[(1, 1, true), (2, 1, false), (3, 1, true)]);
    assert_eq!(damage(merged), Some((2, 2, Damage::Entries)));
}

#[test]
fn a_gap_is_named() {
    let merged = with_entries(&[(1, 1, true), (4, 1, true)]);
    assert_eq!(damage(merged), Some((2, 3, Damage::Gap)));
}

#[test]
fn a_group_without_birth_head_or_checkpoint_is_nobody() {
    let merged = MergedGroup {
        created: None,
        ..with_entries(&[(1, 1, true)])
    };
    assert_eq!(damage(merged), Some((0, 1, Damage::Identity)));
}

#[test]
fn an_unnamed_loss_counts_against_all_groups_without_a_later_head() {
    let status = |confirmed_sequence, unidentified| {
        let merged = MergedGroup {
            confirmed_sequence,
            ..with_entries(&[(1, 1, true)])
        };
        evaluate_group(GroupId::new(1), merged, &[unidentified]).status
    };
    assert_eq!(status(4, 3), GroupStatus::Serves);
    assert_matches!(
        status(3, 3),
        GroupStatus::Damaged {
            reason: Damage::Unidentified,
            ..
        }
    );
}

#[test]
fn a_head_that_names_more_than_there_is_shows_a_gap() {
    let mut merged = with_entries(&[(1, 1, true)]);
    let named = Position {
        term: Term::new(1),
        index: Index::new(3),
    };
    merged
        .losses
        .push((Origin::default(), Loss::LastEntry(named)));
    assert_eq!(damage(merged), Some((3, 3, Damage::Gap)));
}

fn with_checkpoint(at: u64, floor: u64, entries: &[(u64, u32, bool)]) -> MergedGroup {
    let position = |index| Position {
        term: Term::new(2),
        index: Index::new(index),
    };
    let pointer = CheckpointPointer {
        at: position(at),
        floor: position(floor),
        stream_epoch: 0,
        install_sequence: 0,
        stream_bytes: 0,
        chunk_count: 0,
        replica: ReplicaNumber::new(1),
        tail_action: TailAction::Keep,
        stream_hash: [0; 16],
        live_hash: [0; 16],
        effect_chain: [0; 16],
    };
    MergedGroup {
        checkpoint: Some(FoundCheckpoint {
            pointer,
            address: PLACE,
            chunks: std::collections::BTreeMap::new(),
        }),
        ..with_entries(entries)
    }
}

#[test]
fn the_floor_is_where_the_term_is_known() {
    let floor_and_first = |at, floor, entries: &[(u64, u32, bool)]| {
        let group = evaluate_group(GroupId::new(1), with_checkpoint(at, floor, entries), &[]);
        assert_eq!(group.status, GroupStatus::Serves);
        let first = group.index.first().map(Index::number);
        (group.floor.index.number(), first)
    };
    let (five, six, seven) = ((5, 2, true), (6, 2, true), (7, 2, true));
    assert_eq!(floor_and_first(6, 0, &[seven]), (6, Some(7)));
    assert_eq!(floor_and_first(6, 0, &[six, seven]), (6, Some(7)));
    assert_eq!(floor_and_first(6, 5, &[six, seven]), (5, Some(6)));
    assert_eq!(floor_and_first(6, 4, &[five, six, seven]), (4, Some(5)));
    assert_eq!(floor_and_first(7, 3, &[five, six, seven]), (5, Some(5)));
    assert_eq!(floor_and_first(7, 6, &[five, six, seven]), (5, Some(5)));
    assert_eq!(floor_and_first(7, 3, &[]), (7, None));
}

#[test]
fn a_backup_takes_intact_entries_that_the_status_doubts() {
    let end = |merged, unidentified: &[u64]| {
        let group = evaluate_group(GroupId::new(1), merged, unidentified);
        assert_ne!(group.status, GroupStatus::Serves);
        group.salvageable_end().number()
    };
    let entries = [(1, 2, true), (2, 2, true), (3, 2, true)];
    assert_eq!(end(with_entries(&entries), &[5]), 3);
    let mut without_chunk = with_checkpoint(2, 0, &entries);
    without_chunk
        .checkpoint
        .as_mut()
        .unwrap()
        .pointer
        .chunk_count = 1;
    assert_eq!(end(without_chunk, &[]), 3);
    // The status names only the loss that could not be identified.
    let mut truncated = with_entries(&entries);
    truncated
        .losses
        .push((Origin::default(), Loss::Truncation(Index::new(3))));
    assert_eq!(end(truncated, &[5]), 2);
}

#[test]
fn a_backup_ends_where_a_lost_record_may_have_replaced_entries() {
    // The loss is a later batch, or the rest of the batch that has the earlier entries.
    for lost in [5, PLACE.sequence] {
        let mut merged = with_entries(&[(1, 1, true), (2, 1, true)]);
        let later = IndexItem {
            first: Index::new(3),
            last: Index::new(3),
            term: Term::new(2),
            sequence: 9,
            segment: PLACE.segment.number,
            offset: 2 * PLACE.offset,
            length: PLACE.bytes,
            first_run: 0,
        };
        merged.entries.store(&later, GapCondition::Damaged);
        assert_eq!(
            evaluate_group(GroupId::new(1), merged, &[lost]).salvageable_end(),
            Index::new(2)
        );
    }
}

#[test]
fn a_backup_finds_the_entries_before_a_gap() {
    let group = evaluate_group(
        GroupId::new(1),
        with_entries(&[(1, 1, true), (4, 1, true)]),
        &[],
    );
    let first = group.readable_items_from(Index::new(1)).next();
    assert_eq!(first.map(|it| it.first), Some(Index::new(1)));
}
