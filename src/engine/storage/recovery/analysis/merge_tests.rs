use super::*;
use crate::storage::format::names::SegmentName;
use crate::storage::format::payload::ChunkHeader;
use crate::storage::recovery::analysis::verdict::{GroupStatus, evaluate_group};
use core::assert_matches;
use margay_raft::EntryKind;
use margay_types::ReplicaNumber;
use proptest::prelude::*;

const PLACE: FoundAddress = FoundAddress {
    segment: SegmentName {
        number: 1,
        generation: 1,
    },
    offset: 4096,
    bytes: 40,
    sequence: 1,
};
const GROUP: GroupId = GroupId::new(7);

fn record(term: u32, index: u64, content: Content) -> Fact {
    let fields = crate::storage::record::RecordFields {
        kind: crate::storage::record::RecordKind::Marks,
        group: GROUP,
        term: Term::new(term),
        index: Index::new(index),
        time: 0,
    };
    Fact::Record(
        FoundRecord {
            fields,
            offset: 96,
            bytes: 40,
            content,
        },
        PLACE,
    )
}

fn entry(term: u32, index: u64) -> Fact {
    record(term, index, Content::Entry(EntryKind::CommandPlain))
}

fn truncation(index: u64) -> Fact {
    record(0, index, Content::Truncation)
}

fn hard_state(term: u32, vote: u16) -> Fact {
    let voted_for = (vote > 0).then(|| ReplicaNumber::new(vote));
    record(
        term,
        0,
        Content::HardState(HardState {
            term: Term::new(term),
            voted_for,
            ..HardState::default()
        }),
    )
}

fn bad(term: u32, first: u64, last: u64, class: RunClass) -> Fact {
    Fact::Bad(BadRecords {
        group: GROUP,
        term: Term::new(term),
        first: Index::new(first),
        last: Index::new(last),
        class,
        offset: 96,
    })
}

/// Merges the facts. The origin of each is its position in the list.
fn merge(facts: &[Fact]) -> MergedGroup {
    let numbered = (1..).zip(facts.iter().cloned());
    merge_numbered(numbered.collect())
}

fn merge_numbered(numbered: Vec<(u64, Fact)>) -> MergedGroup {
    let mut told = FactMerger::default();
    for (sequence, fact) in numbered {
        told.add(
            GROUP,
            Origin {
                sequence,
                offset: 96,
            },
            fact,
        );
    }
    told.merge().remove(&GROUP).unwrap_or_default()
}

fn log(merged: &MergedGroup) -> Vec<(u64, u32)> {
    let spans = merged.entries.spans().into_iter();
    let entries = spans.flat_map(|span| {
        let indexes = span.first.number()..=span.last.number();
        indexes.map(move |index| (index, span.term.number()))
    });
    entries.collect()
}

#[test]
fn a_truncation_removes_what_was_there_before_and_not_what_came_after() {
    let merged = merge(&[
        entry(1, 1),
        entry(1, 2),
        entry(1, 3),
        truncation(2),
        entry(2, 2),
    ]);
    assert_eq!(log(&merged), vec![(1, 1), (2, 2)]);
}

fn head(last: u64, checkpoint: u64) -> Fact {
    let head = HeadRecord {
        incarnation: margay_types::Incarnation::new([1; 16]),
        replica: ReplicaNumber::new(1),
        recovery_number: 0,
        hard_state: HardState::default(),
        last: position(last),
        checkpoint: Index::new(checkpoint),
        stream_epoch: 0,
        configuration: Index::ZERO,
    };
    record(1, last, Content::Head(Box::new(head)))
}

fn position(index: u64) -> Position {
    Position {
        term: Term::new(1),
        index: Index::new(index),
    }
}

fn chunk(at: u64) -> Fact {
    let chunk = ChunkHeader {
        stream_epoch: 0,
        number: 0,
    };
    record(0, at, Content::Chunk(chunk))
}

fn pointer(at: u64, floor: u64) -> Fact {
    let pointer = CheckpointPointer {
        at: position(at),
        floor: position(floor),
        stream_epoch: 0,
        install_sequence: 0,
        stream_bytes: 700,
        chunk_count: 1,
        replica: ReplicaNumber::new(1),
        tail_action: TailAction::Keep,
        stream_hash: [0; 16],
        live_hash: [0; 16],
        effect_chain: [0; 16],
    };
    record(1, at, Content::Pointer(Box::new(pointer)))
}

/// An idle group takes its checkpoint again at the same index. The segment with the first checkpoint's chunk was freed,
/// but the one with its pointer is still there.
#[test]
fn a_checkpoint_taken_again_at_its_index_replaces_the_one_before() {
    let merged = merge(&[pointer(3, 0), chunk(3), pointer(3, 3)]);
    let found = merged.checkpoint.expect("two pointers name it");
    assert_eq!(found.pointer.floor, position(3));
    assert!(found.chunk(0).is_some(), "the chunk of the second is there");
}

/// The head record was written before the checkpoint was taken again. The checkpoint that it names was freed.
#[test]
fn a_checkpoint_that_a_head_named_is_not_missed_when_it_was_taken_again() {
    let facts = [head(3, 3), chunk(3), pointer(3, 3)];
    let status = |facts: &[Fact]| evaluate_group(GROUP, merge(facts), &[]).status;
    assert_eq!(status(&facts), GroupStatus::Serves);
    assert_ne!(status(&facts[..1]), GroupStatus::Serves);
}

/// The last entry named by the head record was in a segment that was freed. That was correct: a later truncation had
/// removed the entry, and a checkpoint covers the rest.
#[test]
fn what_a_head_named_is_not_missed_behind_a_later_truncation() {
    let facts = [head(9, 0), truncation(5), entry(2, 5)];
    let named = |merged: &MergedGroup| match merged.losses.as_slice() {
        [(_, Loss::LastEntry(position))] => position.index,
        losses => panic!("{losses:?}"),
    };
    assert_eq!(named(&merge(&facts[..1])), Index::new(9));
    assert_eq!(
        named(&merge(&facts)),
        Index::new(4),
        "of the rest it still speaks"
    );
}

/// A loss before the creation of a group cannot concern it.
#[test]
fn a_birth_speaks_for_all_that_was_before_it() {
    let created = CreatedRecord {
        incarnation: margay_types::Incarnation::new([1; 16]),
        replica: ReplicaNumber::new(1),
        recovery_number: 0,
        machine: "map".to_owned(),
        description: Vec::new(),
    };
    let facts = [
        entry(1, 1),
        entry(1, 2),
        record(0, 0, Content::Created(Box::new(created))),
    ];
    assert_eq!(merge(&facts[..2]).confirmed_sequence, 0);
    assert!(merge(&facts).confirmed_sequence > 0);
}

#[test]
fn a_head_tells_of_a_recovery_whose_record_was_freed() {
    let Fact::Record(mut later, address) = head(0, 0) else {
        unreachable!("a head is a record")
    };
    if let Content::Head(head) = &mut later.content {
        head.recovery_number = 1;
    }
    let merged = merge(&[head(0, 0), Fact::Record(later, address)]);
    assert_eq!(merged.identity.map(|it| it.recovery_number), Some(1));
    assert!(merged.losses.iter().all(|(_, it)| *it != Loss::Identity));
}

#[test]
fn a_lost_truncation_is_healed_by_one_that_reaches_as_far() {
    let lost = bad(0, 5, 5, RunClass::Truncation);
    let kept = |from| merge(&[lost.clone(), truncation(from)]).losses.len();
    assert_eq!((kept(5), kept(6)), (0, 1));
}

#[test]
fn the_greatest_term_counts_and_in_it_a_vote_over_no_vote() {
    let merged = merge(&[hard_state(2, 0), hard_state(2, 3), hard_state(1, 1)]);
    assert_eq!(merged.hard_state.term, Term::new(2));
    assert_eq!(merged.hard_state.voted_for, Some(ReplicaNumber::new(3)));
    assert_eq!(merged.losses, vec![]);
}

#[test]
fn two_votes_in_one_term_are_never_merged_silently() {
    let merged = merge(&[hard_state(2, 3), hard_state(2, 1)]);
    assert_matches!(merged.losses[..], [(_, Loss::TwoVotes(term))] if term == Term::new(2));
}

#[test]
fn a_lost_hard_state_is_healed_by_a_later_one_only() {
    let lost = bad(2, 0, 0, RunClass::HardState);
    assert_eq!(merge(&[lost.clone(), hard_state(3, 0)]).losses, vec![]);
    assert_eq!(merge(&[hard_state(3, 0), lost]).losses.len(), 1);
}

#[test]
fn a_faulty_entry_is_healed_by_what_replaced_it() {
    let lost = bad(1, 2, 3, RunClass::Plain);
    let merged = merge(&[entry(1, 1), lost.clone()]);
    let faulty = |merged: &MergedGroup| {
        let spans = merged.entries.spans().into_iter();
        let faulty = spans.filter(|span| span.faulty.is_some());
        faulty.map(|span| span.first.number()).collect::<Vec<_>>()
    };
    assert_eq!(faulty(&merged), [2, 3]);
    let merged = merge(&[entry(1, 1), lost, truncation(2), entry(2, 2)]);
    assert_eq!(log(&merged), vec![(1, 1), (2, 2)]);
    assert!(faulty(&merged).is_empty());
}

#[test]
fn a_removed_group_is_forgotten_until_it_is_born_again() {
    let facts = [
        entry(1, 1),
        hard_state(4, 1),
        record(0, 0, Content::Removed),
        hard_state(1, 0),
    ];
    let merged = merge(&facts);
    assert_eq!(log(&merged), vec![]);
    assert_eq!(merged.hard_state.term, Term::new(1));
}

fn any_fact() -> impl Strategy<Value = Fact> {
    prop_oneof![
        6 => (1u32..4, 1u64..12).prop_map(|(term, index)| entry(term, index)),
        2 => (1u64..12).prop_map(truncation),
        2 => (1u32..5, 0u16..3).prop_map(|(term, vote)| hard_state(term, vote)),
        1 => (1u32..4, 1u64..12).prop_map(|(term, at)| bad(term, at, at + 1, RunClass::Plain)),
        1 => Just(bad(1, 0, 0, RunClass::HardState)),
        1 => Just(record(0, 0, Content::Removed)),
    ]
}

proptest! {
    /// Segments may be scanned in any order (invariant 7).
    #[test]
    fn the_order_of_telling_does_not_matter(
        facts in prop::collection::vec(any_fact(), 0..40).prop_map(|facts| {
            (1..).zip(facts).collect::<Vec<(u64, Fact)>>()
        }).prop_flat_map(|facts| (Just(facts.clone()), Just(facts).prop_shuffle()))
    ) {
        let (ordered, shuffled) = facts;
        prop_assert_eq!(merge_numbered(ordered), merge_numbered(shuffled));
    }
}

/// Without the record, the loss of a truncation counts for ever.
#[test]
fn what_an_operator_accepted_is_no_damage_any_more() {
    let origin = |sequence| Origin {
        sequence,
        offset: 0,
    };
    let lost = |facts: &mut FactMerger| {
        facts.add(GROUP, origin(1), entry(1, 1));
        facts.add(GROUP, origin(2), bad(0, 2, 2, RunClass::Truncation));
    };
    let losses = |facts: FactMerger| facts.merge()[&GROUP].losses.len();
    let mut facts = FactMerger::default();
    lost(&mut facts);
    assert_eq!(losses(facts.clone()), 1);
    facts.add(GROUP, origin(3), record(0, 2, Content::Accepted));
    assert_eq!(losses(facts), 0);
}
