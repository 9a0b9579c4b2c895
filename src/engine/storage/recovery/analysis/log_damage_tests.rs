use super::*;
use crate::storage::format::directory::RunClass;
use crate::storage::format::names::SegmentName;
use crate::storage::format::payload::CreatedRecord;
use crate::storage::format::record::{RecordFields, RecordKind};
use crate::storage::recovery::analysis::merge::FactMerger;
use crate::storage::recovery::analysis::verdict::{GroupStatus, RecoveredGroup, evaluate_group};
use crate::storage::recovery::reading::fact::{EntryRun, Fact, GapCondition};
use crate::storage::recovery::reading::runs::{BadRecords, Content};
use margay_raft::EntryKind;
use margay_types::{Incarnation, ReplicaNumber};

const GROUP: GroupId = GroupId::new(3);

fn address(sequence: u64) -> FoundAddress {
    FoundAddress {
        segment: SegmentName {
            number: 1,
            generation: 1,
        },
        offset: u32::try_from(sequence).unwrap() * 4096,
        bytes: 64,
        sequence,
    }
}

fn origin(sequence: u64) -> Origin {
    Origin {
        sequence,
        offset: 0,
    }
}

fn found(kind: RecordKind, (index, term): (u64, u32), content: Content) -> FoundRecord {
    FoundRecord {
        fields: RecordFields {
            kind,
            group: GROUP,
            term: Term::new(term),
            index: Index::new(index),
            time: 0,
        },
        offset: 0,
        bytes: 64,
        content,
    }
}

fn good(first: u64, last: u64, term: u32) -> Fact {
    let run = EntryRun {
        group: GROUP,
        term: Term::new(term),
        first: Index::new(first),
        last: Index::new(last),
        offset: 0,
        bytes: 64,
    };
    Fact::Entries(run, address(first), GapCondition::Damaged)
}

fn bad(first: u64, last: u64, term: u32) -> Fact {
    Fact::Bad(BadRecords {
        group: GROUP,
        term: Term::new(term),
        first: Index::new(first),
        last: Index::new(last),
        class: RunClass::Plain,
        offset: 0,
    })
}

/// What recovery finds in a log with these records after the birth, one in each batch.
fn judged(facts: Vec<Fact>) -> RecoveredGroup {
    let created = CreatedRecord {
        incarnation: Incarnation::new([1; 16]),
        replica: ReplicaNumber::new(1),
        recovery_number: 0,
        machine: "map".to_owned(),
        description: Vec::new(),
    };
    let created = found(
        RecordKind::Created,
        (0, 0),
        Content::Created(Box::new(created)),
    );
    let mut all = FactMerger::default();
    all.add(GROUP, origin(1), Fact::Record(created, address(1)));
    for (at, fact) in facts.into_iter().enumerate() {
        all.add(GROUP, origin(at as u64 + 2), fact);
    }
    let merged = all.merge().remove(&GROUP).unwrap();
    evaluate_group(GROUP, merged, &[])
}

fn hole(first: u64, last: u64, term: u32) -> Option<Hole> {
    let last = Position {
        term: Term::new(term),
        index: Index::new(last),
    };
    let first = Index::new(first);
    Some(Hole { first, last })
}

fn fill(damage: &mut LogDamage, index: u64, term: u32) {
    let kind = EntryKind::CommandPlain;
    let entry = found(RecordKind::Entry(kind), (index, term), Content::Entry(kind));
    damage.fill_entry(origin(100 + index), entry, address(100 + index));
}

#[test]
fn faulty_entries_are_one_hole_up_to_the_last_of_them() {
    let found = judged(vec![
        good(1, 4, 1),
        bad(5, 6, 1),
        bad(7, 7, 2),
        good(8, 9, 2),
    ]);
    let mut damage = *found.damage.unwrap();
    assert_eq!(damage.hole(), hole(5, 7, 2));
    for (index, term) in [(5, 1), (6, 1), (7, 2)] {
        fill(&mut damage, index, term);
    }
    assert_eq!(damage.hole(), None);
    let whole = evaluate_group(GROUP, damage.merged, &[]);
    assert_eq!(whole.status, GroupStatus::Serves);
    assert_eq!(whole.last.index, Index::new(9));
    assert_eq!(whole.damage, None);
}

/// Nothing shows what was in the gap, but a log with the entry behind it is the same before it.
#[test]
fn a_gap_reaches_to_the_first_known_entry_behind_it() {
    let found = judged(vec![good(1, 4, 1), good(8, 9, 3)]);
    assert_eq!(found.damage.unwrap().hole(), hole(5, 8, 3));
}

#[test]
fn a_member_lends_what_it_has_up_to_its_own_hole() {
    let found = judged(vec![good(1, 4, 1), bad(5, 5, 1), good(6, 9, 2)]);
    let damage = found.damage.unwrap();
    let lent = |first| {
        let items = damage.items_from(Index::new(first));
        items.last().map(|item| item.last.number())
    };
    assert_eq!((lent(2), lent(5), lent(6)), (Some(4), None, Some(9)));
    let entry = |index, term| Position {
        term: Term::new(term),
        index: Index::new(index),
    };
    let known = [entry(5, 1), entry(5, 2), entry(9, 2), entry(10, 2)];
    assert_eq!(
        known.map(|it| damage.is_known_to_contain(it)),
        [true, false, true, false]
    );
}

#[test]
fn a_hole_takes_only_its_next_entry_and_no_later_term() {
    let hole = hole(5, 7, 2).unwrap();
    let takes = |index, term| hole.can_start_with(Index::new(index), Term::new(term), Term::new(1));
    assert!(takes(5, 1) && takes(5, 2));
    assert!(!takes(5, 3) && !takes(5, 0) && !takes(6, 2) && !takes(4, 1));
    let last = super::Hole {
        first: Index::new(7),
        ..hole
    };
    let takes = |term| last.can_start_with(Index::new(7), Term::new(term), Term::new(1));
    assert!(takes(2) && !takes(1));
}
