//! `TailIndex`, the in-memory table that finds a Raft group's entries on disk.
//!
//! Many groups share one log. The log is written in *batches*, each of which is one disk write and is numbered by its
//! *sequence*. Batches are stored in files called *segments*. Old entries are *released* (forgotten) after a snapshot,
//! and the remaining entries are the group's *tail*.
//!
//! An *item* of the table locates consecutive entries of the group that have the same term and are in the same batch.
//! Consecutive items of the same term and segment form a *stretch*. For example:
//!
//! ```text
//!  entries     5 6 7   │ 8 9     │ 10 11 12 │ 13 14
//!  items       batch 3 │ batch 4 │ batch 6  │ batch 7
//!  stretches   segment 1, term 4 │ segment 2, term 4
//! ```
//!
//! An item gives a byte range of the segment that contains its entries. The range may also contain other records, such
//! as those of other groups or truncated entries, so a reader must select records by group and entry index.
//!
//! A batch that is still in memory lists its records in *runs* of adjacent records. An item stores the number of its
//! first run, from which the batch's own links lead to the item's other runs.
//!
//! Items can be numerous: each of a thousand groups may add one for every batch, and a lagging member delays their
//! release. So items are packed into 16 bytes, and the values that they share are stored once in their stretch.
//!
//! Invariants: the entries of a stretch are consecutive. In a running group, the whole tail is consecutive, and its
//! terms never decrease. Gaps between stretches can occur only during recovery, or in a damaged replica.

use crate::limits::{BATCH_BYTES_MAX, SEGMENT_BYTES_MAX};
use crate::storage::format::directory::RUNS_MAX;
use crate::storage::format::record::RECORD_ALIGNMENT;
use margay_raft::Position;
use margay_types::{Index, Term};
use std::collections::VecDeque;

/// The number of newest items that a lookup checks one by one, before it does a binary search of the older items.
const LINEAR_SEARCH_ITEMS: usize = 4;

/// The location of consecutive entries of one group and one term in one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexItem {
    /// Index of the first entry.
    pub first: Index,
    /// Index of the last entry.
    pub last: Index,
    /// Term of all the entries.
    pub term: Term,
    /// Sequence of the batch.
    pub sequence: u64,
    /// Number of the segment.
    pub segment: u32,
    /// Offset of the first entry in the segment.
    pub offset: u32,
    /// The size of the byte range that starts at `offset` and contains the entries. A truncation does not shorten it.
    pub length: u32,
    /// The number of the run that contains the first entry, among the runs of the batch. Meaningless once the batch has
    /// been evicted from memory, or if recovery or a repair created the item.
    pub first_run: u32,
}

/// Offset, length and first run of an item, packed into 64 bits. Offset and length count in units of the record
/// alignment.
///
/// ```text
///  0                      28             48          64
///  │ offset               │ length       │ first run │
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PackedSpan(u64);

/// The record alignment, in bytes.
const UNIT_BYTES: u32 = 8;
const LENGTH_SHIFT: u32 = 28;
const RUN_SHIFT: u32 = 48;
const _: () = assert!(UNIT_BYTES as usize == RECORD_ALIGNMENT);
const _: () = assert!(SEGMENT_BYTES_MAX / UNIT_BYTES as u64 <= 1 << LENGTH_SHIFT);
const _: () = assert!(BATCH_BYTES_MAX / RECORD_ALIGNMENT < 1 << (RUN_SHIFT - LENGTH_SHIFT));
const _: () = assert!(RUNS_MAX < 1 << (64 - RUN_SHIFT));

impl PackedSpan {
    fn new(offset: u32, length: u32, first_run: u32) -> Self {
        assert!(
            offset.is_multiple_of(UNIT_BYTES) && length.is_multiple_of(UNIT_BYTES),
            "records of {length} bytes at {offset} are not aligned"
        );
        let (offset, length) = (
            u64::from(offset / UNIT_BYTES),
            u64::from(length / UNIT_BYTES),
        );
        Self(offset | length << LENGTH_SHIFT | u64::from(first_run) << RUN_SHIFT)
    }

    /// Returns the value of the bits `from..to`.
    fn bits(self, from: u32, to: u32) -> u32 {
        let field = self.0 << (64 - to) >> (64 - to + from);
        u32::try_from(field).expect("no field has more bits")
    }

    fn offset(self) -> u32 {
        self.bits(0, LENGTH_SHIFT) * UNIT_BYTES
    }

    fn length(self) -> u32 {
        self.bits(LENGTH_SHIFT, RUN_SHIFT) * UNIT_BYTES
    }

    fn first_run(self) -> u32 {
        self.bits(RUN_SHIFT, 64)
    }
}

/// An `IndexItem` in compact form. Its term and segment are those of its stretch. Its last entry is the one before the
/// next item's first entry, or else the last entry of the stretch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PackedItem {
    /// Index of the first entry, minus `base_index` of the stretch.
    first: u32,
    /// Sequence of the batch, minus `base_sequence` of the stretch.
    sequence: u32,
    span: PackedSpan,
}

const _: () = assert!(size_of::<PackedItem>() == 16);

/// A sequence of items with consecutive entries of one term in one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stretch {
    /// The entry index from which `PackedItem::first` counts.
    base_index: Index,
    /// The batch sequence from which `PackedItem::sequence` counts.
    base_sequence: u64,
    /// Index of the last entry.
    pub(crate) last: Index,
    /// Term of all the entries.
    pub(crate) term: Term,
    /// Number of the segment.
    pub(crate) segment: u32,
    /// The last item. It is stored inline because nearly all lookups need it.
    newest: PackedItem,
    /// The items before `newest`, oldest first.
    older: Vec<PackedItem>,
}

impl Stretch {
    fn new(item: &IndexItem) -> Self {
        Self {
            base_index: item.first,
            base_sequence: item.sequence,
            last: item.last,
            term: item.term,
            segment: item.segment,
            newest: PackedItem {
                first: 0,
                sequence: 0,
                span: PackedSpan::new(item.offset, item.length, item.first_run),
            },
            older: Vec::new(),
        }
    }

    /// Returns the index of the first entry.
    pub(crate) fn first(&self) -> Index {
        let first = self.older.first().unwrap_or(&self.newest);
        self.base_index.plus(u64::from(first.first))
    }

    /// Returns the inclusive range of batch sequences that the stretch spans. Releasing items does not raise the lower
    /// bound.
    pub(crate) fn sequences(&self) -> (u64, u64) {
        let newest = self.base_sequence + u64::from(self.newest.sequence);
        (self.base_sequence, newest)
    }

    fn len(&self) -> usize {
        self.older.len() + 1
    }

    /// Returns the item at position `at`. The oldest item has position 0.
    fn packed(&self, at: usize) -> Option<&PackedItem> {
        #[cfg(test)]
        ITEM_ACCESSES.set(ITEM_ACCESSES.get() + 1);
        match at == self.older.len() {
            true => Some(&self.newest),
            false => self.older.get(at),
        }
    }

    /// Returns the item at position `at`, unpacked.
    fn get(&self, at: usize) -> Option<IndexItem> {
        let packed = self.packed(at)?;
        let next = self.packed(at + 1);
        let last = next.map(|next| self.base_index.plus(u64::from(next.first)).previous());
        Some(IndexItem {
            first: self.base_index.plus(u64::from(packed.first)),
            last: last.unwrap_or(self.last),
            term: self.term,
            sequence: self.base_sequence + u64::from(packed.sequence),
            segment: self.segment,
            offset: packed.span.offset(),
            length: packed.span.length(),
            first_run: packed.span.first_run(),
        })
    }

    /// Returns the items from position `from` on.
    fn items(&self, from: usize) -> impl Iterator<Item = IndexItem> {
        (from..self.len()).filter_map(|at| self.get(at))
    }

    /// Returns whether `item` continues this stretch.
    fn can_append(&self, item: &IndexItem) -> bool {
        self.segment == item.segment
            && self.term == item.term
            && self.last.next() == item.first
            && self.base_sequence <= item.sequence
    }

    fn push(&mut self, item: &IndexItem) {
        let first = item.first.since(self.base_index);
        let sequence = item.sequence - self.base_sequence;
        let packed = PackedItem {
            first: u32::try_from(first).expect("a segment has fewer entries"),
            sequence: u32::try_from(sequence).expect("a segment has fewer batches"),
            span: PackedSpan::new(item.offset, item.length, item.first_run),
        };
        self.older.push(std::mem::replace(&mut self.newest, packed));
        self.last = item.last;
    }

    /// Returns the position of the item that contains entry `wanted`, which must be in this stretch. The newest few
    /// items are checked first, because with a thousand groups the older items are rarely in the CPU cache.
    fn find(&self, wanted: Index) -> usize {
        let wanted = wanted.since(self.base_index);
        let starts_at_or_before = |packed: &PackedItem| u64::from(packed.first) <= wanted;
        let recent = (0..self.len()).rev().take(LINEAR_SEARCH_ITEMS);
        let mut recent = recent.filter(|at| self.packed(*at).is_some_and(starts_at_or_before));
        recent.next().unwrap_or_else(|| {
            self.older
                .partition_point(starts_at_or_before)
                .saturating_sub(1)
        })
    }

    /// Removes the entries from `from` on. At least one entry must remain. Returns how many items were removed.
    fn truncate(&mut self, from: Index) -> usize {
        let (last_kept, len) = (self.find(from.previous()), self.len());
        if last_kept < self.older.len() {
            self.older.truncate(last_kept + 1);
            self.newest = self.older.pop().expect("one is kept at least");
        }
        self.last = from.previous();
        len - self.len()
    }

    /// Removes the items that end at or before `to`. The last entry must be after `to`. Returns how many items were
    /// removed.
    fn release(&mut self, to: Index) -> usize {
        let removed = match to < self.first() {
            true => 0,
            false => self.find(to.next()),
        };
        self.older.drain(..removed);
        removed
    }
}

#[cfg(test)]
thread_local! {
    /// Counts the accesses to items, so that tests can check the cost of a lookup.
    pub(crate) static ITEM_ACCESSES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// A summary of the items that a truncation or a release removed from a `TailIndex`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemovedItems {
    /// The segment number of each stretch that was removed completely. A segment may occur more than once.
    pub(crate) segments: Vec<u32>,
    /// The number of removed items.
    pub(crate) items: usize,
}

impl RemovedItems {
    fn add(&mut self, stretch: &Stretch) {
        self.segments.push(stretch.segment);
        self.items += stretch.len();
    }
}

/// The table that maps the consecutive entries of one group to their locations on disk. Older entries that a state
/// machine retains as part of its state are tracked separately, in `KeptAddresses`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct TailIndex {
    /// The last stretch. It is stored inline because every append needs it. If it is `None`, `older` is empty.
    newest: Option<Stretch>,
    older: VecDeque<Stretch>,
}

impl TailIndex {
    /// Returns the stretches, oldest first. Each stretch is within one segment.
    pub(crate) fn stretches(&self) -> impl DoubleEndedIterator<Item = &Stretch> {
        self.older.iter().chain(&self.newest)
    }

    /// Returns whether all entries are consecutive, and their terms never decrease.
    pub(crate) fn is_contiguous(&self) -> bool {
        let mut pairs = self.stretches().zip(self.stretches().skip(1));
        pairs
            .all(|(earlier, next)| earlier.last.next() == next.first() && earlier.term <= next.term)
    }

    /// Returns the number of items.
    pub(crate) fn len(&self) -> usize {
        self.stretches().map(Stretch::len).sum()
    }

    /// Returns the index of the first entry, if there is any.
    pub(crate) fn first(&self) -> Option<Index> {
        self.stretches().next().map(Stretch::first)
    }

    /// Returns the term and index of the last entry, if there is any.
    pub(crate) fn last(&self) -> Option<Position> {
        self.newest.as_ref().map(|stretch| Position {
            term: stretch.term,
            index: stretch.last,
        })
    }

    /// Returns the newest item, if there is any.
    pub(crate) fn newest(&self) -> Option<IndexItem> {
        let stretch = self.newest.as_ref()?;
        stretch.get(stretch.older.len())
    }

    /// Extends the newest item up to the entry `last`, whose record ends at offset `end` of the segment.
    pub(crate) fn extend_newest(&mut self, last: Index, end: u32) {
        let stretch = self.newest.as_mut().expect("an item grows");
        let span = stretch.newest.span;
        stretch.newest.span = PackedSpan::new(span.offset(), end - span.offset(), span.first_run());
        stretch.last = last;
    }

    /// Adds an item. Returns whether it began a new stretch.
    pub(crate) fn push(&mut self, item: &IndexItem) -> bool {
        if let Some(last) = &mut self.newest {
            assert!(
                last.last < item.first,
                "{:?} does not follow {:?}",
                item.first,
                last.last
            );
            if last.can_append(item) {
                last.push(item);
                return false;
            }
            last.older.shrink_to_fit();
        }
        self.older.extend(self.newest.replace(Stretch::new(item)));
        true
    }

    /// Returns the item that contains entry `wanted`.
    #[inline]
    pub(crate) fn item_of(&self, wanted: Index) -> Option<IndexItem> {
        let (_, stretch) = self.stretch_of_unchecked(wanted)?;
        let item = stretch.get(stretch.find(wanted));
        item.filter(|item| item.first <= wanted)
    }

    /// Returns the item that contains entry `first`, and all later items. The iterator is empty if the table does not
    /// contain `first`.
    pub(crate) fn from(&self, first: Index) -> impl Iterator<Item = IndexItem> {
        self.stretch_of(first)
            .into_iter()
            .flat_map(move |(at, stretch)| {
                let later = self.stretches().skip(at + 1).flat_map(|it| it.items(0));
                stretch.items(stretch.find(first)).chain(later)
            })
    }

    /// Returns all items, oldest first.
    pub(crate) fn all_items(&self) -> impl Iterator<Item = IndexItem> {
        self.stretches().flat_map(|it| it.items(0))
    }

    /// Returns the stretch that contains entry `wanted`, and its position among the stretches.
    fn stretch_of(&self, wanted: Index) -> Option<(usize, &Stretch)> {
        self.stretch_of_unchecked(wanted)
            .filter(|(_, it)| it.first() <= wanted)
    }

    /// Like `stretch_of`, but does not check whether `wanted` has been released from the start of the stretch. That
    /// check would read the stretch's oldest item, which is rarely in the CPU cache.
    fn stretch_of_unchecked(&self, wanted: Index) -> Option<(usize, &Stretch)> {
        let newest = self.newest.as_ref()?;
        let (at, stretch) = match newest.base_index <= wanted {
            true => (self.older.len(), newest),
            false => {
                let first_later = self.older.partition_point(|it| it.base_index <= wanted);
                let at = first_later.checked_sub(1)?;
                (at, self.older.get(at)?)
            }
        };
        (wanted <= stretch.last).then_some((at, stretch))
    }

    /// Returns the term of the entry at `index`, if the table contains that entry.
    pub(crate) fn term(&self, index: Index) -> Option<Term> {
        self.stretch_of(index).map(|(_, stretch)| stretch.term)
    }

    /// Removes the entries from `from` on.
    pub(crate) fn truncate(&mut self, from: Index) -> RemovedItems {
        let mut removed = RemovedItems::default();
        while let Some(stretch) = self.newest.take_if(|it| it.first() >= from) {
            removed.add(&stretch);
            self.newest = self.older.pop_back();
        }
        if let Some(last) = &mut self.newest
            && last.last >= from
        {
            removed.items += last.truncate(from);
        }
        removed
    }

    /// Removes the items that end at or before `to`. An item that also contains later entries is retained unchanged.
    pub(crate) fn release(&mut self, to: Index) -> RemovedItems {
        let mut removed = RemovedItems::default();
        while let Some(stretch) = self.older.pop_front_if(|it| it.last <= to) {
            removed.add(&stretch);
        }
        if let Some(stretch) = self.newest.take_if(|it| it.last <= to) {
            removed.add(&stretch);
        }
        if let Some(first) = self.older.front_mut().or(self.newest.as_mut()) {
            removed.items += first.release(to);
        }
        removed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(first: u64, last: u64, term: u32) -> IndexItem {
        IndexItem {
            first: Index::new(first),
            last: Index::new(last),
            term: Term::new(term),
            sequence: first,
            segment: 1 + u32::try_from(first / 40).unwrap(),
            offset: 4096 + u32::try_from(first).unwrap() * 8,
            length: 8,
            first_run: 3,
        }
    }

    fn index_of(items: impl IntoIterator<Item = IndexItem>) -> TailIndex {
        let mut index = TailIndex::default();
        for item in items {
            index.push(&item);
        }
        index
    }

    fn index() -> TailIndex {
        index_of([item(5, 7, 1), item(8, 9, 1), item(10, 13, 2)])
    }

    #[test]
    fn lookups_find_only_stored_entries() {
        let firsts = |first| -> Vec<u64> {
            index()
                .from(Index::new(first))
                .map(|item| item.first.number())
                .collect()
        };
        assert_eq!(firsts(6), [5, 8, 10]);
        assert_eq!(firsts(10), [10]);
        assert!(firsts(4).is_empty());
        assert!(firsts(14).is_empty());
        assert_eq!(index().term(Index::new(9)), Some(Term::new(1)));
    }

    /// Looks up every entry, in tables of 0 to 39 items that span up to three segments.
    #[test]
    fn lookups_return_the_pushed_items_unchanged() {
        for count in 0..40 {
            let items = (0..count).map(|number| item(3 * number + 1, 3 * number + 3, 1));
            let items: Vec<IndexItem> = items.collect();
            let index = index_of(items.iter().copied());
            for wanted in 1..=3 * count {
                let found = index.from(Index::new(wanted)).next();
                let at = usize::try_from((wanted - 1) / 3).unwrap();
                assert_eq!(found, Some(items[at]));
            }
            assert_eq!(index.from(Index::new(3 * count + 1)).next(), None);
            assert_eq!(index.len(), items.len());
        }
    }

    #[test]
    fn the_largest_numbers_fit_into_an_item() {
        let largest = IndexItem {
            offset: u32::try_from(SEGMENT_BYTES_MAX).unwrap() - UNIT_BYTES,
            length: u32::try_from(BATCH_BYTES_MAX).unwrap(),
            first_run: u32::try_from(RUNS_MAX).unwrap(),
            ..item(1, 9, 1)
        };
        assert_eq!(index_of([largest]).newest(), Some(largest));
    }

    #[test]
    fn the_newest_item_can_be_extended() {
        let mut index = index();
        index.extend_newest(Index::new(15), 4096 + 13 * 8);
        let newest = index.newest().unwrap();
        assert_eq!((newest.last, newest.length), (Index::new(15), 24));
    }

    #[test]
    fn a_truncation_inside_an_item_shortens_it() {
        let mut index = index();
        let removed = index.truncate(Index::new(9));
        let stretch = |segments: &[u32], items| RemovedItems {
            segments: segments.to_vec(),
            items,
        };
        assert_eq!(removed, stretch(&[1], 1));
        let last = Position {
            term: Term::new(1),
            index: Index::new(8),
        };
        assert_eq!(index.last(), Some(last));
        index.push(&item(9, 9, 3));
        assert_eq!(index.term(Index::new(9)), Some(Term::new(3)));
        assert_eq!(index.truncate(Index::new(7)), stretch(&[1], 2));
        assert_eq!(index.from(Index::new(5)).count(), 1);
        assert_eq!(index.truncate(Index::ZERO), stretch(&[1], 1));
    }

    #[test]
    fn a_release_removes_only_whole_items() {
        let mut index = index();
        assert_eq!(index.release(Index::new(4)), RemovedItems::default());
        let removed = index.release(Index::new(8));
        assert_eq!(
            (removed.segments.len(), removed.items),
            (0, 1),
            "of a stretch"
        );
        assert_eq!(index.first(), Some(Index::new(8)));
        assert_eq!(index.from(Index::new(7)).next(), None);
        let removed = index.release(Index::new(20));
        assert_eq!((removed.segments, removed.items), (vec![1, 1], 2));
        assert_eq!(index.last(), None);
    }

    #[test]
    fn gaps_and_decreasing_terms_are_detected() {
        assert!(index().is_contiguous());
        assert!(!index_of([item(1, 2, 1), item(4, 4, 1)]).is_contiguous());
        assert!(!index_of([item(1, 2, 2), item(3, 3, 1)]).is_contiguous());
    }

    #[test]
    #[should_panic(expected = "does not follow")]
    fn pushing_an_item_out_of_order_panics() {
        index().push(&item(12, 12, 2));
    }
}
