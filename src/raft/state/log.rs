//! What the core knows about the log: where each term begins, and the sizes of the newest entries.
//!
//! ```text
//!         floor                    tail_first        last_index
//!           │                          │                 │
//!   gone    │ term 3  │ term 4         │     │ term 7    │
//!   ────────┼─────────┴────────────────┼─────┴───────────┤
//!           └── term runs: one per term ─────────────────┘
//!                                      └── sizes ────────┘
//! ```
//!
//! A run takes the same memory for one entry as for a million, so the terms of all entries above the floor are in
//! memory. Sizes are kept only for the tail, which is what followers that keep up need. Older entries are sent without
//! known sizes, one request at a time.
//!
//! Invariants:
//! * Runs ascend in index and in term; none starts at or below the floor or after the last entry.
//! * The tail ends at the last entry and never reaches down to the floor.

use crate::interface::entry::Position;
use crate::interface::lineage::Lineage;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use margay_types::{Index, Term};

/// Entries from `first` on have this term, up to the next run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermRun {
    /// First entry of the run.
    pub first: Index,
    /// Term of its entries.
    pub term: Term,
}

impl TermRun {
    fn of_floor(floor: Position) -> Self {
        Self {
            first: floor.index,
            term: floor.term,
        }
    }
}

/// Positions, terms and sizes of entries, without their bytes. The fields that every entry needs come first.
#[derive(Clone, Debug)]
#[repr(C)]
pub(crate) struct Log {
    last_index: Index,
    /// The last of the runs, or the floor as one: what nearly every question is about, without a look at the list.
    newest: TermRun,
    sizes: VecDeque<u32>,
    tail_entries_max: usize,
    floor: Position,
    runs: VecDeque<TermRun>,
}

impl Log {
    /// The log that recovery found; the sizes of its entries are not known.
    pub(crate) fn new(
        floor: Position,
        runs: Vec<TermRun>,
        last_index: Index,
        tail_entries_max: usize,
    ) -> Self {
        let mut log = Self {
            last_index,
            newest: TermRun::of_floor(floor),
            floor,
            runs: runs.into(),
            sizes: VecDeque::new(),
            tail_entries_max,
        };
        log.note_newest();
        log.check();
        log
    }

    pub(crate) fn last_index(&self) -> Index {
        self.last_index
    }

    pub(crate) fn last_position(&self) -> Position {
        Position {
            term: self.newest.term,
            index: self.last_index,
        }
    }

    /// The position before the first entry held.
    pub(crate) fn floor(&self) -> Position {
        self.floor
    }

    /// First entry whose size is known.
    pub(crate) fn tail_first(&self) -> Index {
        let (last, count) = (self.last_index.number(), self.sizes.len() as u64);
        assert!(count <= last, "{count} sizes are known of {last} entries");
        Index::new(last + 1 - count)
    }

    /// Term of the entry, or of the floor; `None` below it and after the last entry.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index > self.last_index || index < self.floor.index {
            return None;
        }
        if index == self.floor.index {
            return Some(self.floor.term);
        }
        if self.newest.first <= index {
            return Some(self.newest.term);
        }
        let after = self.runs.partition_point(|run| run.first <= index);
        self.runs.get(after.checked_sub(1)?).map(|run| run.term)
    }

    /// Adds the terms of the floor and of all entries.
    pub(crate) fn add_terms(&self, lineage: &mut Lineage) {
        let mut last = self.last_index;
        for run in self.runs.iter().rev() {
            lineage.add(run.term, run.first, last);
            last = run.first.previous();
        }
        if self.floor.index > Index::ZERO {
            lineage.add(self.floor.term, self.floor.index, self.floor.index);
        }
    }

    /// The runs changed.
    fn note_newest(&mut self) {
        self.newest = self.find_newest();
    }

    fn find_newest(&self) -> TermRun {
        let newest = self.runs.back().copied();
        newest.unwrap_or(TermRun::of_floor(self.floor))
    }

    /// The entry's position, if it is held or is the floor.
    pub(crate) fn position_at(&self, index: Index) -> Option<Position> {
        self.term_at(index).map(|term| Position { term, index })
    }

    /// The highest position whose index and term are not greater than those of `other`. This log may still agree up to
    /// there with a log that contains `other`. Both sides use it, so a conflict costs one round trip per term, not per
    /// entry.
    pub(crate) fn last_possible_match(&self, other: Position) -> Position {
        let mut index = other.index.min(self.last_index);
        for run in self
            .runs
            .iter()
            .rev()
            .filter(|run| run.first <= other.index)
        {
            assert!(run.first <= index, "{run:?} starts behind {index}");
            if run.term <= other.term {
                return Position {
                    term: run.term,
                    index,
                };
            }
            index = run.first.previous();
        }
        self.floor
    }

    /// An entry joins at the end.
    #[inline(always)]
    pub(crate) fn append(&mut self, term: Term, size_bytes: u32) -> Position {
        let last = self.last_position();
        assert!(
            term >= last.term,
            "an entry of term {term} cannot follow {last:?}"
        );
        let index = last.index.next();
        if term > last.term || self.runs.is_empty() {
            self.runs.push_back(TermRun { first: index, term });
            self.note_newest();
        }
        self.last_index = index;
        if self.sizes.len() >= self.tail_entries_max {
            self.sizes.pop_front();
        }
        self.sizes.push_back(size_bytes);
        debug_assert_eq!(self.term_at(index), Some(term), "what was appended is last");
        Position { term, index }
    }

    /// Removes the entries from `from` on.
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(
            from > self.floor.index,
            "{from} is not above the floor {:?}",
            self.floor
        );
        assert!(
            from <= self.last_index,
            "{from} is behind the last entry {}",
            self.last_index
        );
        let tail_first = self.tail_first();
        self.last_index = from.previous();
        while self.runs.back().is_some_and(|run| run.first >= from) {
            self.runs.pop_back();
        }
        self.note_newest();
        let kept = usize::try_from(from.number().saturating_sub(tail_first.number()))
            .expect("a tail is in memory");
        self.sizes.truncate(kept);
        let (last, floor) = (self.last_position(), self.floor);
        assert!(
            last.term >= floor.term,
            "{last:?} is left behind the floor {floor:?}"
        );
    }

    /// Entries up to `floor` may be gone. A floor that does not rise changes nothing.
    pub(crate) fn raise_floor(&mut self, floor: Position) {
        if floor.index <= self.floor.index {
            return;
        }
        assert_eq!(
            self.term_at(floor.index),
            Some(floor.term),
            "the floor {floor:?} is no entry"
        );
        while self
            .runs
            .get(1)
            .is_some_and(|second| second.first <= floor.index.next())
        {
            self.runs.pop_front();
        }
        if floor.index == self.last_index {
            self.runs.clear();
        } else if let Some(oldest) = self.runs.front_mut() {
            oldest.first = oldest.first.max(floor.index.next());
        }
        self.floor = floor;
        self.note_newest();
        while self.tail_first() <= floor.index && self.sizes.pop_front().is_some() {}
        self.check();
    }

    /// The last of the entries from `first` on that fit into one request, and their size: up to `bytes_max`, but at
    /// least one entry. `None` if there are none, or if their sizes are not known.
    pub(crate) fn batch_from(&self, first: Index, bytes_max: u64) -> Option<(Index, u64)> {
        assert!(
            first > self.floor.index,
            "{first} is not above the floor {:?}",
            self.floor
        );
        if first == self.last_index {
            // Nearly always one entry is sent, the newest.
            return Some((first, u64::from(*self.sizes.back()?)));
        }
        let skipped = first.number().checked_sub(self.tail_first().number())?;
        let mut sizes = self
            .sizes
            .range(usize::try_from(skipped).ok()?.min(self.sizes.len())..);
        let mut bytes = u64::from(*sizes.next()?);
        let mut last = first;
        for &size in sizes {
            if bytes + u64::from(size) > bytes_max {
                break;
            }
            bytes += u64::from(size);
            last = last.next();
        }
        assert!(
            last <= self.last_index,
            "a request up to {last}, but {} is last",
            self.last_index
        );
        Some((last, bytes))
    }

    /// See the invariants in this file's header.
    pub(crate) fn check(&self) {
        assert!(
            self.floor.index <= self.last_index,
            "the floor is behind the last entry: {self:?}"
        );
        assert!(
            self.runs
                .iter()
                .is_sorted_by(|a, b| a.first < b.first && a.term < b.term),
            "runs do not ascend: {:?}",
            self.runs
        );
        assert_eq!(
            self.runs.front().map(|run| run.first),
            (self.floor.index < self.last_index).then(|| self.floor.index.next()),
            "the first run does not start above the floor {:?}",
            self.floor
        );
        assert!(
            self.runs
                .back()
                .is_none_or(|run| run.first <= self.last_index),
            "a run starts behind the last entry {}",
            self.last_index
        );
        assert_eq!(
            self.newest,
            self.find_newest(),
            "the newest run was not noted"
        );
        assert!(
            self.tail_first() > self.floor.index,
            "the tail reaches down to the floor"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn position(term: u32, index: u64) -> Position {
        Position {
            term: Term::new(term),
            index: Index::new(index),
        }
    }

    /// Terms of the entries from 1 on; each has 10 bytes.
    fn log(terms: &[u32]) -> Log {
        let mut log = Log::new(Position::ZERO, vec![], Index::ZERO, 4);
        for &term in terms {
            log.append(Term::new(term), 10);
        }
        log
    }

    #[test]
    fn terms_are_found_in_runs() {
        let log = log(&[1, 1, 3, 3, 3, 7]);
        let found: Vec<u32> = (0..=6)
            .map(|i| log.term_at(Index::new(i)).unwrap().number())
            .collect();
        assert_eq!(found, [0, 1, 1, 3, 3, 3, 7]);
        assert_eq!(log.term_at(Index::new(7)), None);
    }

    #[test]
    fn truncation_takes_terms_and_sizes_with_it() {
        let mut log = log(&[1, 1, 3, 3, 3, 7]);
        log.truncate(Index::new(4));
        assert_eq!(log.last_position(), position(3, 3));
        assert_eq!(
            log.batch_from(Index::new(3), 100),
            Some((Index::new(3), 10))
        );
        log.truncate(Index::new(3));
        assert_eq!(log.last_position(), position(1, 2));
        assert_eq!(log.tail_first(), Index::new(3));
        log.check();
    }

    #[test]
    fn where_logs_may_agree_skips_whole_terms() {
        let log = log(&[1, 1, 3, 3, 3, 7]);
        assert_eq!(log.last_possible_match(position(7, 9)), position(7, 6));
        assert_eq!(log.last_possible_match(position(6, 9)), position(3, 5));
        assert_eq!(log.last_possible_match(position(2, 5)), position(1, 2));
        assert_eq!(log.last_possible_match(position(3, 4)), position(3, 4));
        assert_eq!(log.last_possible_match(position(0, 4)), Position::ZERO);
    }

    #[test]
    fn a_floor_forgets_terms_below_it_but_knows_its_own() {
        let mut log = log(&[1, 1, 3, 3, 3, 7]);
        log.raise_floor(position(3, 4));
        assert_eq!(log.term_at(Index::new(3)), None);
        assert_eq!(log.term_at(Index::new(4)), Some(Term::new(3)));
        assert_eq!(log.term_at(Index::new(5)), Some(Term::new(3)));
        log.raise_floor(position(3, 5));
        log.raise_floor(position(7, 6));
        assert_eq!(log.last_position(), position(7, 6));
        assert_eq!(log.append(Term::new(7), 1), position(7, 7));
        assert_eq!(log.term_at(Index::new(7)), Some(Term::new(7)));
    }

    #[test]
    fn a_request_takes_what_fits_and_at_least_one() {
        let log = log(&[1, 1, 3, 3, 3, 7]);
        assert_eq!(log.tail_first(), Index::new(3));
        assert_eq!(log.batch_from(Index::new(2), 100), None);
        assert_eq!(log.batch_from(Index::new(3), 5), Some((Index::new(3), 10)));
        assert_eq!(log.batch_from(Index::new(3), 25), Some((Index::new(4), 20)));
        assert_eq!(
            log.batch_from(Index::new(3), 500),
            Some((Index::new(6), 40))
        );
        assert_eq!(log.batch_from(Index::new(7), 500), None);
    }
}
