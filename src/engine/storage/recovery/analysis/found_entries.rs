//! Tracks the entries of one Raft group while recovery replays the records of the log.
//!
//! An entry is *good* if it can be read, and *faulty* otherwise. For a good entry, `FoundEntries` stores the location
//! on disk in a `TailIndex`, which the running log takes over later. For a faulty entry, it stores only a
//! `FaultyEntry`.
//!
//! A `TailIndex` consists of *items*. Each item locates consecutive entries within one *batch* (one durable write of
//! the log).
//!
//! In an intact log, each replayed entry goes at the end, because a truncation record has removed any older entry with
//! its index. In a damaged log, an entry may go in the middle, because that record is lost or because a repair wrote
//! the entry again. This case is supported too, but is slower.

use crate::storage::memory::index::{IndexItem, Stretch, TailIndex};
use crate::storage::recovery::reading::fact::GapCondition;
use margay_raft::Position;
use margay_types::{Index, Term};
use std::collections::BTreeMap;

/// A durable entry that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FaultyEntry {
    /// Term of the entry.
    pub(crate) term: Term,
    /// Whether the entry changes the group's membership.
    pub(crate) is_configuration: bool,
    /// The sequence number of the batch that contained the entry.
    pub(crate) sequence: u64,
}

/// Consecutive entries of one term. They are either all good or all faulty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntrySpan {
    /// Index of the first entry.
    pub(crate) first: Index,
    /// Index of the last entry.
    pub(crate) last: Index,
    /// Term of the entries.
    pub(crate) term: Term,
    /// The sequence numbers of the batches that contain the first and the last entry.
    pub(crate) sequences: (u64, u64),
    /// Set if the entries are faulty.
    pub(crate) faulty: Option<FaultyEntry>,
}

impl EntrySpan {
    fn good(stretch: &Stretch) -> Self {
        Self {
            first: stretch.first(),
            last: stretch.last,
            term: stretch.term,
            sequences: stretch.sequences(),
            faulty: None,
        }
    }

    fn faulty(index: Index, faulty: FaultyEntry) -> Self {
        Self {
            first: index,
            last: index,
            term: faulty.term,
            sequences: (faulty.sequence, faulty.sequence),
            faulty: Some(faulty),
        }
    }
}

/// The good and the faulty entries of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FoundEntries {
    /// The locations of the good entries. This is a lookup table, not an entry's index.
    index: TailIndex,
    faulty: BTreeMap<Index, FaultyEntry>,
    /// Whether the next entry may be merged into the last item of `index`. Truncating and overwriting clear it, because
    /// the merged item's byte range could include a removed entry. Appending a new item sets it again.
    can_extend_last: bool,
}

impl FoundEntries {
    /// Stores the entries of `item`, replacing earlier entries with the same indexes.
    ///
    /// If `item` continues the last item within the same batch and term, and `can_extend_last` is set, the two are
    /// merged. `gap` says whether the records between them are all readable. If they may be damaged, only items that
    /// are adjacent on disk are merged.
    pub(crate) fn store(&mut self, item: &IndexItem, gap: GapCondition) {
        if self.last().is_some_and(|last| last.index >= item.first) {
            self.remove_range(item.first, item.last);
            self.can_extend_last = false;
        }
        let can_merge = |last: &IndexItem| {
            (last.sequence, last.term) == (item.sequence, item.term)
                && last.last.next() == item.first
                && match gap {
                    GapCondition::Good => last.offset < item.offset,
                    GapCondition::Damaged => last.offset + last.length == item.offset,
                }
        };
        if self.can_extend_last && self.index.newest().is_some_and(|last| can_merge(&last)) {
            self.index
                .extend_newest(item.last, item.offset + item.length);
            return;
        }
        let later = self.take_after(item.last);
        self.index.push(item);
        self.can_extend_last = true;
        self.put_back(&later);
    }

    /// Marks the entries from `first` to `last` as faulty.
    pub(crate) fn mark_faulty(&mut self, (first, last): (Index, Index), faulty: FaultyEntry) {
        self.remove_range(first, last);
        self.can_extend_last = false;
        let indexes = (first.number()..=last.number()).map(Index::new);
        self.faulty.extend(indexes.map(|index| (index, faulty)));
    }

    /// Removes the entries from `from` on.
    pub(crate) fn truncate(&mut self, from: Index) {
        self.index.truncate(from);
        self.faulty.split_off(&from);
        self.can_extend_last = false;
    }

    /// Removes each entry up to index `to` for which `is_obsolete` returns true. `is_obsolete` gets the sequence number
    /// of the entry's batch.
    pub(crate) fn remove_obsolete(&mut self, to: Index, is_obsolete: impl Fn(u64) -> bool) {
        let items: Vec<IndexItem> = self.index.all_items().collect();
        self.index = TailIndex::default();
        for item in items {
            let first = match is_obsolete(item.sequence) {
                true => item.first.max(to.next()),
                false => item.first,
            };
            if first <= item.last {
                self.index.push(&IndexItem { first, ..item });
            }
        }
        self.faulty
            .retain(|index, faulty| *index > to || !is_obsolete(faulty.sequence));
        self.can_extend_last = false;
    }

    /// Removes the good and the faulty entries in `first..=last`, and keeps the later entries.
    fn remove_range(&mut self, first: Index, last: Index) {
        let later = self.take_after(last);
        self.index.truncate(first);
        self.put_back(&later);
        let mut removed = self.faulty.split_off(&first);
        self.faulty.append(&mut removed.split_off(&last.next()));
    }

    /// Removes the good entries after `last`, and returns them as items.
    pub(crate) fn take_after(&mut self, last: Index) -> Vec<IndexItem> {
        let first = last.next();
        if self.index.last().is_none_or(|last| last.index < first) {
            return Vec::new();
        }
        let items = self.index.all_items().filter(|item| item.last >= first);
        let items = items.map(|item| IndexItem {
            first: item.first.max(first),
            ..item
        });
        let later = items.collect();
        self.index.truncate(first);
        later
    }

    /// Appends the items that `take_after` has removed.
    pub(crate) fn put_back(&mut self, items: &[IndexItem]) {
        self.can_extend_last &= items.is_empty();
        for item in items {
            self.index.push(item);
        }
    }

    /// Returns the term and index of the last entry, good or faulty.
    pub(crate) fn last(&self) -> Option<Position> {
        let faulty = self.faulty.last_key_value();
        let faulty = faulty.map(|(index, faulty)| Position {
            term: faulty.term,
            index: *index,
        });
        let good = self.index.last();
        match (good, faulty) {
            (Some(good), Some(faulty)) if good.index < faulty.index => Some(faulty),
            (good, faulty) => good.or(faulty),
        }
    }

    /// Returns whether there is a good entry at `index`.
    pub(crate) fn has_good(&self, index: Index) -> bool {
        self.index.term(index).is_some()
    }

    /// Returns all entries as spans, ordered by index.
    pub(crate) fn spans(&self) -> Vec<EntrySpan> {
        let good = self.index.stretches().map(EntrySpan::good);
        let faulty = self.faulty.iter();
        let faulty = faulty.map(|(index, faulty)| EntrySpan::faulty(*index, *faulty));
        let mut spans: Vec<EntrySpan> = good.chain(faulty).collect();
        spans.sort_unstable_by_key(|span| span.first);
        spans
    }

    /// Returns the locations of the good entries, ordered by index.
    pub(crate) fn items(&self) -> impl Iterator<Item = IndexItem> {
        self.index.all_items()
    }

    /// Returns the locations of the good entries, and discards the faulty entries.
    pub(crate) fn into_index(self) -> TailIndex {
        self.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Store(u64, u64, u32),
        MarkFaulty(u64, u64, u32),
        Truncate(u64),
        RemoveObsolete(u64, u64),
    }

    fn any_step() -> impl Strategy<Value = Step> {
        prop_oneof![
            6 => (1..20_u64, 0..4_u64, 1..4_u32).prop_map(|(at, extra_count, term)| {
                Step::Store(at, extra_count, term)
            }),
            2 => (1..20_u64, 0..3_u64, 1..4_u32).prop_map(|(at, extra_count, term)| {
                Step::MarkFaulty(at, extra_count, term)
            }),
            2 => (1..20_u64).prop_map(Step::Truncate),
            1 => (1..20_u64, 0..30_u64).prop_map(|(to, before)| Step::RemoveObsolete(to, before)),
        ]
    }

    /// Returns the item that test step number `step` writes. Every two steps share a batch.
    fn item((first, last): (Index, Index), term: Term, step: u32) -> IndexItem {
        IndexItem {
            first,
            last,
            term,
            sequence: u64::from(step / 2),
            segment: 1 + step / 8,
            offset: 4096 + step * 80,
            length: 40,
            first_run: 0,
        }
    }

    type Model = BTreeMap<Index, (Term, bool)>;

    fn entries(found: &FoundEntries) -> Model {
        let spans = found.spans().into_iter().flat_map(|span| {
            let indexes = (span.first.number()..=span.last.number()).map(Index::new);
            indexes.map(move |index| (index, (span.term, span.faulty.is_some())))
        });
        spans.collect()
    }

    proptest! {
        /// The result must be the same as with a simple map of single entries.
        #[test]
        fn behaves_like_a_map_of_single_entries(
            steps in prop::collection::vec(any_step(), 0..30)
        ) {
            let (mut found, mut model) = (FoundEntries::default(), BTreeMap::new());
            for (number, step) in (0..).zip(steps) {
                let sequence = u64::from(number / 2);
                match step {
                    Step::Store(at, extra_count, term) | Step::MarkFaulty(at, extra_count, term) => {
                        let range = (Index::new(at), Index::new(at + extra_count));
                        let term = Term::new(term);
                        let is_faulty = matches!(step, Step::MarkFaulty(..));
                        if is_faulty {
                            let is_configuration = false;
                            found.mark_faulty(range, FaultyEntry { term, is_configuration, sequence });
                        } else {
                            found.store(&item(range, term, number), GapCondition::Good);
                        }
                        let indexes = (at..=at + extra_count).map(Index::new);
                        model.extend(indexes.map(|index| (index, (term, is_faulty, sequence))));
                    }
                    Step::Truncate(from) => {
                        found.truncate(Index::new(from));
                        model.split_off(&Index::new(from));
                    }
                    Step::RemoveObsolete(to, before) => {
                        found.remove_obsolete(Index::new(to), |sequence| sequence < before);
                        model.retain(|index, it| *index > Index::new(to) || it.2 >= before);
                    }
                }
                let expected = model.iter().map(|(index, it)| (*index, (it.0, it.1)));
                prop_assert_eq!(entries(&found), expected.collect::<Model>());
                let last = model.last_key_value();
                let last = last.map(|(index, it)| Position { term: it.0, index: *index });
                prop_assert_eq!(found.last(), last);
            }
        }
    }

    /// One batch holds entry 1, a truncated entry 2, and a new entry 2. A merged item would span the truncated entry.
    #[test]
    fn items_are_not_merged_across_a_truncated_entry() {
        let mut found = FoundEntries::default();
        let one = |index| (Index::new(index), Index::new(index));
        found.store(&item(one(1), Term::new(2), 0), GapCondition::Good);
        found.store(&item(one(2), Term::new(2), 1), GapCondition::Good);
        // The items merge, although other groups' records lie between them.
        assert_eq!(
            found.clone().into_index().len(),
            1,
            "records of others are skipped"
        );
        found.truncate(Index::new(2));
        let again = IndexItem {
            sequence: 0,
            ..item(one(2), Term::new(2), 2)
        };
        found.store(&again, GapCondition::Good);
        assert_eq!(found.into_index().len(), 2);
    }
}
