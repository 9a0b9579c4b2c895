//! What is left of a damaged replica. Many lack nothing but entries. Other members have them, byte for byte, so such a
//! replica needs neither a new number nor a new state.
//!
//! ```text
//!   log here   7  8  ×  ×  11  12       × cannot be read
//!   hole             9 ....... 11@4     a member whose log has 11@4 has the same entries before it
//! ```
//!
//! What others send is written again as ordinary records. They are newer than the damaged ones, so they count now and
//! at every later start.

use crate::storage::memory::index::IndexItem;
use crate::storage::recovery::analysis::merge::{Loss, MergedGroup};
use crate::storage::recovery::reading::fact::{FoundAddress, Origin};
use crate::storage::recovery::reading::runs::FoundRecord;
use margay_raft::{Memory, Position, Standing};
use margay_types::{GroupId, Index, Term};

/// What is left of a damaged replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    /// The group of the replica.
    pub group: GroupId,
    pub(crate) merged: MergedGroup,
    /// Sequences of the batches with losses that cannot be identified.
    pub(crate) unidentified: Vec<u64>,
    /// Would the replica be whole with some entries of others?
    pub lacks_only_entries: bool,
}

/// Entries that are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    /// Index of the first one.
    pub first: Index,
    /// The last one, or the first known entry behind them. It proves that another log is the same up to there.
    pub last: Position,
}

/// Entries behind a hole, while it is being filled.
#[derive(Debug)]
#[must_use = "they are part of the replica"]
pub struct EntriesAfterHole(Vec<IndexItem>);

impl LogDamage {
    /// The first entries that are missing. `None` if all are there.
    #[must_use]
    pub fn hole(&self) -> Option<Hole> {
        let checkpoint = self.merged.checkpoint.as_ref();
        let checkpoint = checkpoint.map_or(Index::ZERO, |it| it.pointer.at.index);
        let mut expected = checkpoint.next();
        let mut hole: Option<Hole> = None;
        for span in self.merged.entries.spans() {
            if span.last < expected {
                continue;
            }
            let first = hole.map_or(expected, |hole| hole.first);
            let up_to = |index| Hole {
                first,
                last: Position {
                    term: span.term,
                    index,
                },
            };
            match span.faulty {
                Some(_) => hole = Some(up_to(span.last)),
                None if span.first > expected => return Some(up_to(span.first)),
                None if hole.is_some() => return hole,
                None => {}
            }
            expected = span.last.next();
        }
        hole.or_else(|| self.lost_end(expected))
    }

    /// Entries that a head record names, although the log ends before them.
    fn lost_end(&self, first: Index) -> Option<Hole> {
        let mut losses = self.merged.losses.iter();
        losses.find_map(|(_, loss)| match loss {
            Loss::Head(last) if last.index >= first => Some(Hole { first, last: *last }),
            Loss::Head(_)
            | Loss::HardState
            | Loss::TwoVotes(_)
            | Loss::Truncation(_)
            | Loss::Other(_)
            | Loss::Pointer(_)
            | Loss::Creation => None,
        })
    }

    /// The last entry before the first missing one.
    #[must_use]
    pub fn intact_end(&self) -> Position {
        let Some(hole) = self.hole() else {
            return self.merged.last();
        };
        let before = hole.first.previous();
        let spans = self.merged.entries.spans();
        let mut there = spans.iter();
        let there = there.find(|span| (span.first..=span.last).contains(&before));
        let checkpoint = self.merged.checkpoint.as_ref().map(|it| it.pointer.at);
        there.map_or(checkpoint.unwrap_or_default(), |span| Position {
            term: span.term,
            index: before,
        })
    }

    /// The last of the entries up to [`Self::intact_end`] that is known to be committed.
    #[must_use]
    pub fn committed(&self) -> Index {
        let remembered = Memory::decode(&self.merged.recollections).unwrap_or_default();
        let checkpoint = self.merged.checkpoint.as_ref();
        let checkpoint = checkpoint.map_or(Index::ZERO, |it| it.pointer.at.index);
        remembered
            .committed
            .index
            .max(checkpoint)
            .min(self.intact_end().index)
    }

    /// Forgets everything that is uncertain, and what is behind the first missing entry.
    pub(crate) fn forget_losses(&mut self) {
        if let Some(hole) = self.hole() {
            self.merged.entries.truncate(hole.first);
            self.merged.configurations.split_off(&hole.first);
        }
        self.merged.losses.clear();
        self.unidentified.clear();
        // It must not vote as one of many again, whatever happens before it takes over.
        self.merged.hard_state.standing = Standing::Split;
    }

    /// Is this entry known to be in the log, whether or not it can be read? Not if something else is uncertain: then an
    /// entry that looks alive may have been deleted.
    #[must_use]
    pub fn knows(&self, entry: Position) -> bool {
        if !self.lacks_only_entries
            || !self.unidentified.is_empty()
            || !self.merged.losses.is_empty()
        {
            return false;
        }
        let spans = self.merged.entries.spans();
        let mut there = spans.iter();
        let there = there.find(|span| (span.first..=span.last).contains(&entry.index));
        there.is_some_and(|span| span.term == entry.term)
    }

    /// The places of the good entries from `first` on, up to the next hole.
    pub(crate) fn items_from(&self, first: Index) -> impl Iterator<Item = IndexItem> {
        let mut expected = first;
        let items = self.merged.entries.items();
        let later = items.filter(move |item| item.last >= first);
        later.take_while(move |item| {
            let follows = item.first <= expected;
            expected = item.last.next();
            follows
        })
    }

    /// Takes out the entries behind a hole, so that many can be filled in at the cost of one.
    pub fn detach_after(&mut self, hole: Hole) -> EntriesAfterHole {
        EntriesAfterHole(self.merged.entries.take_after(hole.last.index))
    }

    /// Puts the entries back that were behind the hole.
    pub fn reattach(&mut self, later: &EntriesAfterHole) {
        self.merged.entries.put_back(&later.0);
    }

    /// A missing entry was written again.
    pub(crate) fn fill(&mut self, origin: Origin, record: FoundRecord, address: FoundAddress) {
        self.merged.apply(origin, record, address);
    }
}

impl Hole {
    /// Could this be the next entry of the hole, behind one of term `before`? Terms never fall along a log.
    #[must_use]
    pub fn accepts_next(&self, index: Index, term: Term, before: Term) -> bool {
        let is_last = index == self.last.index;
        let fits = (before..=self.last.term).contains(&term);
        index == self.first && fits && (!is_last || term == self.last.term)
    }
}

#[cfg(test)]
#[path = "log_damage_tests.rs"]
mod tests;
