//! Defines the *lineage* of a log: its terms with their index ranges, including entries that were compacted away.
//!
//! If members lose data because their disks are rolled back, two logs can diverge at a committed entry. Raft's
//! consistency check cannot detect the divergence once the entry has been compacted away. Comparing the lineages can:
//!
//! ```text
//!   log A   term 1: entries 1-4    term 2: entries 5-9
//!   log B   term 1: entries 1-4    term 2: entries 5-7    term 3: entries 8-20
//! ```
//!
//! These two logs differ from index 8 on.
//!
//! Comparing terms is enough only as long as each term has one leader. Members that forgot their votes may elect a
//! second leader in the same term. Different entries can then have the same index and term. To tell them apart, each
//! leader chooses a random number for its term, the *mark*, and lineages include the marks.
//!
//! An encoded lineage has one record of 24 bytes for each term:
//!
//! ```text
//!   bytes 0..4 term,  4..8 mark,  8..16 first index,  16..24 last index
//! ```

use crate::interface::entry::Position;
use alloc::vec::Vec;
use margay_types::{Index, Term};

/// The maximum number of terms in a lineage that is sent or saved. A lineage must stay small, because each replica
/// writes it again to every log file.
/// Test: `a_long_lineage_keeps_the_terms_that_an_absent_member_needs`.
const TERMS_MAX: usize = 16;

const TERM_RECORD_BYTES: usize = 24;

/// What is known about one term: its mark, and the range of its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TermRecord {
    term: Term,
    /// The random number that the term's leader chose, or zero if it is not known.
    mark: u32,
    /// The first and the last index that are known to have this term. The term may extend beyond this range.
    entries: Option<(Index, Index)>,
}

/// The term history of a log: its terms with their index ranges, as far as they are known. It includes entries that
/// were compacted away, and is used to detect that two logs have diverged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The records, sorted by term.
    records: Vec<TermRecord>,
}

impl Lineage {
    /// Returns the term of the entry at `index`, if it is known.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        let mut spans = self.spans();
        let found = spans.find(|(_, first, last)| (*first..=*last).contains(&index));
        found.map(|(term, ..)| term)
    }

    /// Returns the position of the last known entry, or `Position::ZERO` if there is none.
    #[must_use]
    pub fn last(&self) -> Position {
        let last = self.spans().last();
        last.map_or(Position::ZERO, |(term, _, index)| Position { term, index })
    }

    /// Returns an index at which the two logs are proven to differ, or `None` if the lineages show no difference.
    #[must_use]
    pub fn find_divergence(&self, other: &Self) -> Option<Index> {
        let pairs = self.records.iter().flat_map(|own| {
            let others = other.records.iter();
            others.filter_map(move |other| own.find_divergence(other))
        });
        pairs.min()
    }

    /// Returns whether this log is proven to lack an entry of the other log. That is the case if this log is shorter,
    /// or if the two logs have diverged.
    #[must_use]
    pub fn lacks_entries_of(&self, other: &Self) -> bool {
        self.last().index < other.last().index || self.find_divergence(other).is_some()
    }

    /// Encodes the lineage for the disk or for a message.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.records.len() * TERM_RECORD_BYTES);
        for record in &self.records {
            let (first, last) = record.entries.unwrap_or_default();
            bytes.extend_from_slice(&record.term.number().to_le_bytes());
            bytes.extend_from_slice(&record.mark.to_le_bytes());
            bytes.extend_from_slice(&first.number().to_le_bytes());
            bytes.extend_from_slice(&last.number().to_le_bytes());
        }
        bytes
    }

    /// Decodes the output of [`Lineage::encode`]. Returns `None` if the bytes are malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if !bytes.len().is_multiple_of(TERM_RECORD_BYTES)
            || bytes.len() > TERMS_MAX * TERM_RECORD_BYTES
        {
            return None;
        }
        let records = bytes.as_chunks().0.iter().map(TermRecord::decode);
        let records: Vec<TermRecord> = records.collect::<Option<_>>()?;
        let is_sorted = records.is_sorted_by(|a, b| a.term < b.term);
        is_sorted.then_some(Self { records })
    }

    /// Records that the entries from `first` to `last` have this term.
    pub(crate) fn add(&mut self, term: Term, first: Index, last: Index) {
        assert!(first <= last, "term {term} has entries {first} to {last}");
        let entries = &mut self.record_mut(term).entries;
        let (known_first, known_last) = entries.unwrap_or((first, last));
        *entries = Some((first.min(known_first), last.max(known_last)));
    }

    /// Records the mark that the leader of `term` chose. A mark of zero means "unknown", and is ignored.
    pub(crate) fn mark(&mut self, term: Term, mark: u32) {
        if mark != 0 {
            self.record_mut(term).mark = mark;
        }
    }

    /// Adds the terms and marks of `other`. If both lineages have a mark for a term, the mark of `other` wins.
    pub(crate) fn merge(&mut self, other: &Self) {
        for record in &other.records {
            self.mark(record.term, record.mark);
        }
        for (term, first, last) in other.spans() {
            self.add(term, first, last);
        }
    }

    /// Removes the entries after `index`. The marks of their terms are kept.
    pub(crate) fn up_to(mut self, index: Index) -> Self {
        for record in &mut self.records {
            let entries = record.entries.filter(|(first, _)| *first <= index);
            record.entries = entries.map(|(first, last)| (first, last.min(index)));
        }
        self.records
            .retain(|it| it.entries.is_some() || it.mark != 0);
        self
    }

    /// Removes the terms that have only a mark and no entries.
    pub(crate) fn without_empty_terms(mut self) -> Self {
        self.records.retain(|record| record.entries.is_some());
        self
    }

    /// Shortens the lineage to at most [`TERMS_MAX`] terms.
    ///
    /// The members are known to have the same log on disk up to the index `stable_index`, so the terms that end before
    /// that index are dropped first. If too many terms remain, the oldest and the newest of them are kept, and those in
    /// the middle are dropped.
    pub(crate) fn shortened(mut self, stable_index: Index) -> Self {
        let newest = self.last().term;
        self.records
            .retain(|it| it.entries.is_some() || it.term > newest);
        let surplus = self.records.len().saturating_sub(TERMS_MAX);
        let stable_terms = self.spans().take_while(|(.., last)| *last < stable_index);
        let stable_terms = stable_terms.count().min(surplus);
        self.records.drain(..stable_terms);
        if stable_terms < surplus {
            let middle = TERMS_MAX / 2;
            self.records.drain(middle..middle + surplus - stable_terms);
        }
        let count = self.records.len();
        assert!(count <= TERMS_MAX, "{count} terms are left");
        self
    }

    /// Returns the term, first index and last index of each record that has entries.
    fn spans(&self) -> impl Iterator<Item = (Term, Index, Index)> + '_ {
        let records = self.records.iter();
        records.filter_map(|it| it.entries.map(|(first, last)| (it.term, first, last)))
    }

    /// Returns the record of `term`, inserting an empty one if there is none.
    fn record_mut(&mut self, term: Term) -> &mut TermRecord {
        let search = self
            .records
            .binary_search_by_key(&term, |record| record.term);
        let at = search.unwrap_or_else(|at| {
            let unknown = TermRecord {
                term,
                mark: 0,
                entries: None,
            };
            self.records.insert(at, unknown);
            at
        });
        &mut self.records[at]
    }
}

impl TermRecord {
    /// Returns an index at which the two records prove that their logs differ, if there is one.
    ///
    /// Within one log, a term has one leader, and its entries precede those of later terms. The logs therefore differ
    /// in two cases:
    /// * The records have the same term, but different marks.
    /// * The earlier term does not end before the later term begins.
    fn find_divergence(&self, other: &Self) -> Option<Index> {
        if self.term > other.term {
            return other.find_divergence(self);
        }
        let first_indexes = [self, other].map(|it| it.entries.map(|(first, _)| first));
        let contradicts = match self.term == other.term {
            true => self.mark != 0 && other.mark != 0 && self.mark != other.mark,
            false => self.entries?.1 >= other.entries?.0,
        };
        first_indexes[0]
            .max(first_indexes[1])
            .filter(|_| contradicts)
    }

    fn decode(bytes: &[u8; TERM_RECORD_BYTES]) -> Option<Self> {
        let (term, bytes) = bytes.split_first_chunk()?;
        let (mark, bytes) = bytes.split_first_chunk()?;
        let (first, last) = bytes.split_first_chunk()?;
        let first = Index::new(u64::from_le_bytes(*first));
        let last = Index::new(u64::from_le_bytes(*last.first_chunk()?));
        let is_valid = first <= last && (first > Index::ZERO || last == Index::ZERO);
        is_valid.then_some(Self {
            term: Term::new(u32::from_le_bytes(*term)),
            mark: u32::from_le_bytes(*mark),
            entries: (first > Index::ZERO).then_some((first, last)),
        })
    }
}

/// A message with which members compare their lineages (the terms of their logs), to detect that the logs have
/// diverged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineageMessage {
    /// The sender's term.
    pub term: Term,
    /// The content of the message.
    pub body: LineageBody,
}

/// The content of a [`LineageMessage`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LineageBody {
    /// A follower asks for the lineage of its leader.
    Request,
    /// The lineage of the leader's whole log.
    Leader(Lineage),
    /// The lineage of a follower's committed entries. The follower sends this message if these entries conflict with
    /// the leader's lineage.
    Committed(Lineage),
    /// The term and the last index that the sender found on its disk at startup. The receiver uses them to check
    /// whether the sender has lost entries that it had acknowledged.
    ///
    /// The message is needed if the sender entered a later term before the receiver could make this check. The sender
    /// may then have voted with an incomplete log.
    StartupPosition(Position),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::stage::{index, position};

    fn lineage(spans: &[(u32, u64, u64)]) -> Lineage {
        let mut lineage = Lineage::default();
        for (term, first, last) in spans {
            lineage.add(Term::new(*term), index(*first), index(*last));
        }
        lineage
    }

    #[test]
    fn a_log_does_not_diverge_from_its_prefix() {
        let long = lineage(&[(1, 1, 4), (2, 5, 9), (5, 10, 12)]);
        let short = long.clone().up_to(index(6));
        assert_eq!(short.last(), position(2, 6));
        assert_eq!(long.find_divergence(&short), None);
        assert!(short.lacks_entries_of(&long) && !long.lacks_entries_of(&short));
    }

    #[test]
    fn divergence_is_found_even_across_unknown_ranges() {
        let own = lineage(&[(1, 1, 4), (2, 5, 9)]);
        let other = lineage(&[(1, 1, 4), (2, 5, 7), (3, 8, 20)]);
        assert_eq!(own.find_divergence(&other), Some(index(8)));
        assert_eq!(other.find_divergence(&own), Some(index(8)));
        assert!(other.lacks_entries_of(&own));
        assert_eq!(own.find_divergence(&lineage(&[(3, 20, 20)])), None);
        assert!(own.find_divergence(&lineage(&[(1, 20, 20)])).is_some());
    }

    #[test]
    fn two_leaders_of_one_term_are_told_apart_by_their_marks() {
        let unmarked = lineage(&[(1, 1, 4), (2, 5, 9)]);
        let [own, other] = [7, 8].map(|mark| {
            let mut marked = unmarked.clone();
            marked.mark(Term::new(2), mark);
            marked
        });
        assert_eq!(own.find_divergence(&other), Some(index(5)));
        assert_eq!(own.find_divergence(&unmarked), None);
        assert_eq!(own.up_to(index(4)).find_divergence(&other), Some(index(5)));
    }

    #[test]
    fn a_long_lineage_keeps_the_terms_that_an_absent_member_needs() {
        let spans: Vec<_> = (1..=99).map(|it| (it, it.into(), it.into())).collect();
        for (stable_index, first, last) in [(0, 1, 8), (30, 30, 37), (99, 84, 91)] {
            let short = lineage(&spans).shortened(index(stable_index));
            let known = (1..=99).filter(|it| short.term_at(index(*it)).is_some());
            assert!(known.eq((first..=last).chain(92..=99)), "{short:?}");
        }
    }

    #[test]
    fn decode_round_trips_and_rejects_malformed_bytes() {
        let mut written = lineage(&[(1, 1, 4), (2, 5, 9)]);
        written.mark(Term::new(3), 7);
        let bytes = written.encode();
        assert_eq!(Lineage::decode(&bytes), Some(written));
        assert_eq!(Lineage::decode(&bytes[1..]), None);
        assert_eq!(Lineage::decode(&bytes.repeat(2)), None, "terms fall");
        let mut backwards = bytes;
        backwards[8] = 5;
        assert_eq!(Lineage::decode(&backwards), None);
    }
}
