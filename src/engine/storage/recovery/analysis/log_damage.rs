//! Holds the surviving data of a damaged replica, and finds the entries that it lacks.
//!
//! Often a damaged replica has lost only some entries, of which the other members have identical copies. Fetching those
//! entries repairs the replica. That avoids replacing the replica, or sending it a checkpoint (a snapshot).
//!
//! A range of missing entries is a *hole*. To ask for the right entries, the replica needs a known *position* (an index
//! and a term) at or after the end of the hole. By Raft's log matching property, any member that has the entry at that
//! position also has the right entries before it.
//!
//! For example, suppose that entries 9 and 10 are missing, and entry 11 has term 4. The hole then has `first` 9, and
//! its `last` is index 11 with term 4.
//!
//! The fetched entries are appended to the log as ordinary records. Later recoveries prefer them to the damaged
//! records, because they are newer.

use crate::storage::memory::index::IndexItem;
use crate::storage::recovery::analysis::merge::{Loss, MergedGroup};
use crate::storage::recovery::reading::fact::{FoundAddress, Origin};
use crate::storage::recovery::reading::runs::FoundRecord;
use margay_raft::{Memory, Position, Standing};
use margay_types::{GroupId, Index, Term};

/// The surviving data of a damaged replica, and the losses that recovery has found in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDamage {
    /// The group of the replica.
    pub group: GroupId,
    /// The state that recovery has computed from the replica's surviving records.
    pub(crate) merged: MergedGroup,
    /// The sequence numbers of the damaged batches (durable writes) whose lost records could not be identified.
    pub(crate) unidentified: Vec<u64>,
    /// Whether the replica's reported damage is only missing or unreadable entries, which other members can supply.
    pub lacks_only_entries: bool,
}

/// A range of entries that a damaged replica lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    /// The index of the first missing entry.
    pub first: Index,
    /// The position of the last missing entry. If that entry's term is unknown, this is instead the position of the
    /// first entry after the hole. Any member whose log contains this position can supply the missing entries.
    pub last: Position,
}

/// The entries after a hole, which are detached from the replica while the hole is being filled.
#[derive(Debug)]
#[must_use = "they are part of the replica"]
pub struct EntriesAfterHole(Vec<IndexItem>);

impl LogDamage {
    /// Returns the first range of missing entries after the checkpoint, or `None` if no entry is missing.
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
            let hole_up_to = |index| Hole {
                first,
                last: Position {
                    term: span.term,
                    index,
                },
            };
            match span.faulty {
                Some(_) => hole = Some(hole_up_to(span.last)),
                None if span.first > expected => return Some(hole_up_to(span.first)),
                None if hole.is_some() => return hole,
                None => {}
            }
            expected = span.last.next();
        }
        hole.or_else(|| self.hole_at_end(expected))
    }

    /// Returns the hole at the end of the log that starts at `first`, if there is one. The log periodically writes a
    /// *head record*, which names the replica's last entry. If that entry was not found, the end of the log is missing.
    fn hole_at_end(&self, first: Index) -> Option<Hole> {
        let mut losses = self.merged.losses.iter();
        losses.find_map(|(_, loss)| match loss {
            Loss::LastEntry(last) if last.index >= first => Some(Hole { first, last: *last }),
            Loss::LastEntry(_)
            | Loss::HardState
            | Loss::TwoVotes(_)
            | Loss::Truncation(_)
            | Loss::Other(_)
            | Loss::Checkpoint(_)
            | Loss::Identity => None,
        })
    }

    /// Returns the position before the first missing entry, or the end of the log if no entry is missing.
    #[must_use]
    pub fn intact_end(&self) -> Position {
        let Some(hole) = self.hole() else {
            return self.merged.last();
        };
        let previous = hole.first.previous();
        let spans = self.merged.entries.spans();
        let mut found = spans.iter();
        let found = found.find(|span| (span.first..=span.last).contains(&previous));
        let checkpoint = self.merged.checkpoint.as_ref().map(|it| it.pointer.at);
        found.map_or(checkpoint.unwrap_or_default(), |span| Position {
            term: span.term,
            index: previous,
        })
    }

    /// Returns the highest index that is known to be committed, capped at [`Self::intact_end`]. The sources are the
    /// checkpoint, and the commit index that the replica saved in its `recollections`.
    #[must_use]
    pub fn committed_index(&self) -> Index {
        let remembered = Memory::decode(&self.merged.recollections).unwrap_or_default();
        let checkpoint = self.merged.checkpoint.as_ref();
        let checkpoint = checkpoint.map_or(Index::ZERO, |it| it.pointer.at.index);
        remembered
            .committed
            .index
            .max(checkpoint)
            .min(self.intact_end().index)
    }

    /// Gives up on the lost data, on an operator's decision. Clears the recorded losses, and discards all entries from
    /// the first hole on. Also excludes the replica from quorums.
    pub(crate) fn forget_losses(&mut self) {
        if let Some(hole) = self.hole() {
            self.merged.entries.truncate(hole.first);
            self.merged.configurations.split_off(&hole.first);
        }
        self.merged.losses.clear();
        self.unidentified.clear();
        // The replica may have forgotten votes or entries, so it must not count in a quorum. `Standing::Split` ensures
        // this, even if the rest of the operator's recovery procedure is interrupted.
        self.merged.hard_state.standing = Standing::Split;
    }

    /// Returns whether the log is known to contain `entry`, readable or not.
    ///
    /// Returns `false` if the replica has any damage other than missing or unreadable entries, because a lost record
    /// could be a truncation that removed `entry`. Every `Loss` and every unidentified loss counts as such damage.
    #[must_use]
    pub fn is_known_to_contain(&self, entry: Position) -> bool {
        if !self.lacks_only_entries
            || !self.unidentified.is_empty()
            || !self.merged.losses.is_empty()
        {
            return false;
        }
        let spans = self.merged.entries.spans();
        let mut found = spans.iter();
        let found = found.find(|span| (span.first..=span.last).contains(&entry.index));
        found.is_some_and(|span| span.term == entry.term)
    }

    /// Returns the locations of the readable entries from `first` up to the next hole.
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

    /// Detaches the readable entries after `hole`, until `reattach` is called. This makes filling the hole cheap,
    /// because inserting an entry moves all later entries.
    pub fn detach_after(&mut self, hole: Hole) -> EntriesAfterHole {
        EntriesAfterHole(self.merged.entries.take_after(hole.last.index))
    }

    /// Puts back the entries that `detach_after` has removed.
    pub fn reattach(&mut self, later: &EntriesAfterHole) {
        self.merged.entries.put_back(&later.0);
    }

    /// Records that a missing entry was written to the log again, at `address`.
    pub(crate) fn fill_entry(
        &mut self,
        origin: Origin,
        record: FoundRecord,
        address: FoundAddress,
    ) {
        self.merged.apply(origin, record, address);
    }
}

impl Hole {
    /// Returns whether an entry with this `index` and `term` can be the first entry of the hole. `previous` is the term
    /// of the preceding entry. Terms never decrease along a log, so `term` must lie between `previous` and the term of
    /// `self.last`.
    #[must_use]
    pub fn can_start_with(&self, index: Index, term: Term, previous: Term) -> bool {
        let is_last = index == self.last.index;
        let fits = (previous..=self.last.term).contains(&term);
        index == self.first && fits && (!is_last || term == self.last.term)
    }
}

#[cfg(test)]
#[path = "log_damage_tests.rs"]
mod tests;
