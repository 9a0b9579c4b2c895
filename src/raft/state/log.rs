//! Keeps the Raft core's in-memory view of the log: where each term begins, and the sizes of the newest entries. The
//! entries themselves are stored outside this crate.
//!
//! * A *position* is an index together with a term.
//! * The *floor* is the position just before the first entry. The entries up to the floor may have been compacted away.
//! * A *run* is a range of entries with the same term.
//! * The *tail* consists of the newest entries, whose sizes are known.
//!
//! A run takes the same memory for one entry as for a million, so the terms of all entries after the floor are kept in
//! memory. Sizes are kept only for the tail, which is enough to build append requests for followers that keep up. Older
//! entries are sent without knowing their sizes, one request at a time.
//!
//! Invariants:
//! * The runs ascend in both index and term. No run starts at or below the floor, or after the last entry.
//! * The tail ends at the last entry, and never includes the floor.

use crate::interface::entry::Position;
use crate::interface::lineage::Lineage;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use margay_types::{Index, Term};

/// A range of log entries that have the same term. It extends from `first` up to the start of the next run, or to the
/// end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermRun {
    /// The index of the run's first entry.
    pub first: Index,
    /// The term of the run's entries.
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

/// The indexes, terms and sizes of the log's entries, without their bytes. For cache locality, the fields that every
/// append uses are declared first.
#[derive(Clone, Debug)]
#[repr(C)]
pub(crate) struct Log {
    last_index: Index,
    /// A copy of the last run, which lets most lookups skip `runs`. If the log is empty, it holds the floor's index and
    /// term.
    newest: TermRun,
    /// The sizes of the entries in the tail, in bytes, oldest first.
    sizes: VecDeque<u32>,
    tail_entries_max: usize,
    floor: Position,
    runs: VecDeque<TermRun>,
}

impl Log {
    /// Creates the view of a log that was read from disk. The sizes of its entries are not known.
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
        log.update_newest();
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

    /// Returns the position just before the first entry.
    pub(crate) fn floor(&self) -> Position {
        self.floor
    }

    /// Returns the first index whose entry size is known, or the index after the last entry if no sizes are known.
    pub(crate) fn tail_first(&self) -> Index {
        let (last, count) = (self.last_index.number(), self.sizes.len() as u64);
        assert!(count <= last, "{count} sizes are known of {last} entries");
        Index::new(last + 1 - count)
    }

    /// Returns the term of the entry at `index`, which may be the floor. Returns `None` below the floor and after the
    /// last entry.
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

    /// Adds the index range of each term in this log to `lineage`. The floor counts as a range of one entry.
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

    /// Updates `newest`. Must be called whenever the runs or the floor change.
    fn update_newest(&mut self) {
        self.newest = self.find_newest();
    }

    fn find_newest(&self) -> TermRun {
        let newest = self.runs.back().copied();
        newest.unwrap_or(TermRun::of_floor(self.floor))
    }

    /// Returns the position of the entry at `index`, if that entry is in the log or is the floor.
    pub(crate) fn position_at(&self, index: Index) -> Option<Position> {
        self.term_at(index).map(|term| Position { term, index })
    }

    /// Returns the last position at which this log could match another log that contains `other`. That is the last
    /// entry whose index and term are both at most those of `other`, or the floor if there is no such entry.
    ///
    /// Both the leader and the follower use this after a rejected append, so resolving a conflict costs one round trip
    /// per term, not per entry.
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

    /// Appends an entry, and returns its position.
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
            self.update_newest();
        }
        self.last_index = index;
        if self.sizes.len() >= self.tail_entries_max {
            self.sizes.pop_front();
        }
        self.sizes.push_back(size_bytes);
        debug_assert_eq!(self.term_at(index), Some(term), "what was appended is last");
        Position { term, index }
    }

    /// Removes the entries from index `from` on.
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
        self.update_newest();
        let kept = usize::try_from(from.number().saturating_sub(tail_first.number()))
            .expect("a tail is in memory");
        self.sizes.truncate(kept);
        let (last, floor) = (self.last_position(), self.floor);
        assert!(
            last.term >= floor.term,
            "{last:?} is left behind the floor {floor:?}"
        );
    }

    /// Makes `floor` the new floor, and forgets the entries up to it. Does nothing unless it is above the current
    /// floor.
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
        self.update_newest();
        while self.tail_first() <= floor.index && self.sizes.pop_front().is_some() {}
        self.check();
    }

    /// Chooses the entries for an append request that starts at `first`, and returns their last index and total size.
    /// The size exceeds `bytes_max` only if the first entry alone does. Returns `None` if there is no entry at `first`,
    /// or if its size is not known.
    pub(crate) fn batch_from(&self, first: Index, bytes_max: u64) -> Option<(Index, u64)> {
        assert!(
            first > self.floor.index,
            "{first} is not above the floor {:?}",
            self.floor
        );
        if first == self.last_index {
            // Fast path: nearly always, only the newest entry is sent.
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

    /// Asserts the invariants in the file header.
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

    /// Builds a log with one 10-byte entry for each element of `terms`, starting at index 1.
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
    fn truncation_removes_terms_and_sizes() {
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
    fn last_possible_match_skips_whole_terms() {
        let log = log(&[1, 1, 3, 3, 3, 7]);
        assert_eq!(log.last_possible_match(position(7, 9)), position(7, 6));
        assert_eq!(log.last_possible_match(position(6, 9)), position(3, 5));
        assert_eq!(log.last_possible_match(position(2, 5)), position(1, 2));
        assert_eq!(log.last_possible_match(position(3, 4)), position(3, 4));
        assert_eq!(log.last_possible_match(position(0, 4)), Position::ZERO);
    }

    #[test]
    fn raising_the_floor_forgets_only_the_terms_below_it() {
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
    fn a_batch_respects_the_size_limit_but_is_never_empty() {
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
