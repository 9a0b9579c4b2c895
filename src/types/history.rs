//! The history of a group: the forced recoveries that it went through.
//!
//! ```text
//!   first ──> a ──> a, b        a descendant wins over its prefixes
//!       └───> c                 between forks nothing passes, until an operator chooses
//! ```
//!
//! A count would not do: two survivors that cannot see each other would count to the same number.

use crate::number::{Index, NodeId, Term};
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

/// Most recoveries of one group. One more is refused.
/// Test: `a_history_has_a_bound`.
pub const RECOVERIES_MAX: usize = 255;

/// Set in the number of every history but the first. Older rules count recoveries, and never come that far.
const RECOVERED: u32 = 1 << 31;

/// Names one run of a recovery. No two runs have the same, and each takes a greater one than all that it learns of.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ballot(u64);

impl Ballot {
    /// Wraps a number, for example from an encoded message.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The bare number: the round in the upper 16 bits, then 16 for [`Self::keeper`], and random ones below.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }

    /// A ballot of the next round. `random` tells it from those of other runs.
    #[must_use]
    pub const fn next(self, random: u64) -> Self {
        let round = (self.0 >> 48) + 1;
        let round = if round > 0xFFFF { 0xFFFF } else { round };
        Self(round << 48 | random >> 16)
    }

    /// The same ballot, for a run that continues group 0 with the log of this node.
    #[must_use]
    pub const fn kept_by(self, node: NodeId) -> Self {
        Self(self.0 & !(0xFFFF << 32) | (node.number() as u64) << 32)
    }

    /// The node of [`Self::kept_by`]. In the ballots of older binaries it is random.
    #[must_use]
    pub const fn keeper(self) -> NodeId {
        let [.., low, high, _, _] = self.0.to_le_bytes();
        NodeId::new(u16::from_le_bytes([low, high]))
    }

    const fn history_number(self) -> u32 {
        let [first, second, third, fourth, ..] = self.0.to_le_bytes();
        u32::from_le_bytes([first, second, third, fourth]) | RECOVERED
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (round, random) = (self.0 >> 48, self.0 & 0xFF_FFFF);
        write!(formatter, "{round}-{random:06x}")
    }
}

/// One forced recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Recovery {
    /// The run that decided it.
    pub ballot: Ballot,
    /// The last entry that was kept. Later indexes mean other entries than before.
    pub kept: Index,
    /// The term of that entry.
    pub term: Term,
}

/// The recoveries of a group, oldest first. It is ordered by descent: a prefix is less, and forks are not comparable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct History(Vec<Recovery>);

impl History {
    /// The history of a group that was never recovered.
    pub const FIRST: Self = Self(Vec::new());

    /// The recoveries, oldest first.
    #[must_use]
    pub fn recoveries(&self) -> &[Recovery] {
        &self.0
    }

    /// Was the group never recovered?
    #[must_use]
    pub const fn is_first(&self) -> bool {
        self.0.is_empty()
    }

    /// This history, continued by a recovery. `None` if it has [`RECOVERIES_MAX`] already.
    #[must_use]
    pub fn and(&self, ballot: Ballot, kept: Index) -> Option<Self> {
        self.and_at(ballot, Term::ZERO, kept)
    }

    /// The same, with the term of the last entry that was kept.
    #[must_use]
    pub fn and_at(&self, ballot: Ballot, term: Term, kept: Index) -> Option<Self> {
        let all = self.0.iter().copied();
        let all = all.chain([Recovery { ballot, kept, term }]);
        (self.0.len() < RECOVERIES_MAX).then(|| Self(all.collect()))
    }

    /// The recovery number that stands for this history where a list has no room: 0 for the first one, and otherwise
    /// 31 random bits of its last ballot.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.0.last().map_or(0, |last| last.ballot.history_number())
    }

    /// The number of the history of a replica with this recovery number. Recoveries under older rules are not recorded.
    #[must_use]
    pub const fn number_of(recovery_number: u32) -> u32 {
        match recovery_number & RECOVERED {
            0 => 0,
            _ => recovery_number,
        }
    }

    /// The recoveries after the prefix with this number. `None` if no prefix has it.
    #[must_use]
    pub fn recoveries_since(&self, number: u32) -> Option<&[Recovery]> {
        if number == 0 {
            return Some(&self.0);
        }
        let mut recoveries = self.0.iter();
        let last = recoveries.rposition(|it| it.ballot.history_number() == number)?;
        self.0.get(last + 1..)
    }

    /// The number of recoveries that both have in common.
    #[must_use]
    pub fn common_count(&self, other: &Self) -> usize {
        let pairs = self.0.iter().zip(&other.0);
        pairs.take_while(|(own, other)| own == other).count()
    }

    /// The least index that a recovery kept, of those after the first `count`. `None` if there are no more.
    #[must_use]
    pub fn kept_since(&self, count: usize) -> Option<Index> {
        self.0.iter().skip(count).map(|it| it.kept).min()
    }

    /// Appends a byte with the count, and for each recovery its ballot, index and term, as little-endian `u64`.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.push(u8::try_from(self.0.len()).unwrap_or(u8::MAX));
        for recovery in self.0.iter().take(RECOVERIES_MAX) {
            bytes.extend_from_slice(&recovery.ballot.0.to_le_bytes());
            bytes.extend_from_slice(&recovery.kept.number().to_le_bytes());
            bytes.extend_from_slice(&u64::from(recovery.term.number()).to_le_bytes());
        }
    }

    /// Reads what [`History::encode`] wrote, and returns the bytes behind it. `None` if they end early.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<(Self, &[u8])> {
        let (count, mut rest) = bytes.split_first()?;
        let mut number = || {
            let (first, remainder) = rest.split_first_chunk()?;
            rest = remainder;
            Some(u64::from_le_bytes(*first))
        };
        let recoveries = (0..*count).map(|_| {
            let (ballot, kept) = (Ballot(number()?), Index::new(number()?));
            let term = Term::new(number()?.try_into().ok()?);
            Some(Recovery { ballot, kept, term })
        });
        let recoveries = recoveries.collect::<Option<_>>()?;
        Some((Self(recoveries), rest))
    }
}

impl PartialOrd for History {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        let (own_count, other_count) = (self.0.len(), other.0.len());
        (self.common_count(other) == own_count.min(other_count))
            .then(|| own_count.cmp(&other_count))
    }
}

impl fmt::Display for History {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("first")?;
        let mut recoveries = self.0.iter();
        recoveries.try_for_each(|it| write!(formatter, ", {}", it.ballot))
    }
}

/// An index of a group with the history that it belongs to. Every index of a descendant is greater than all of its
/// prefixes. Those of forks are not comparable, so `<`, `>` and `==` are all false for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Revision {
    /// The history.
    pub history: History,
    /// The index in it.
    pub index: Index,
}

impl Revision {
    /// This index of this history.
    #[must_use]
    pub const fn new(history: History, index: Index) -> Self {
        Self { history, index }
    }

    /// One number that keeps the order: the count of recoveries is its highest byte.
    #[must_use]
    pub fn flat(&self) -> Index {
        Index::new((self.history.0.len() as u64) << 56 | self.index.number())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(ballots: &[u64]) -> History {
        let and = |history: History, it: &u64| history.and(Ballot(*it), Index::new(*it)).unwrap();
        ballots.iter().fold(History::FIRST, and)
    }

    #[test]
    fn a_history_wins_over_its_prefixes_only() {
        assert!(history(&[]) < history(&[7]) && history(&[7]) < history(&[7, 9]));
        assert_eq!(history(&[8]).partial_cmp(&history(&[7, 9])), None);
        let at = |ballots, index| Revision::new(history(ballots), Index::new(index));
        assert!(at(&[], 900) < at(&[7], 8) && at(&[7], 8) < at(&[7], 9));
        assert!(at(&[], 900).flat() < at(&[7], 8).flat());
        assert_eq!(at(&[7], 8).partial_cmp(&at(&[8], 9)), None);
    }

    #[test]
    fn a_history_is_read_as_it_was_written() {
        let mut bytes = Vec::new();
        history(&[7, 9]).encode(&mut bytes);
        assert!((0..bytes.len()).all(|cut| History::decode(&bytes[..cut]).is_none()));
        bytes.push(5);
        assert_eq!(History::decode(&bytes), Some((history(&[7, 9]), &[5][..])));
    }

    #[test]
    fn a_number_finds_its_prefix() {
        let since = |prefix| {
            Some(
                history(&[7, 9])
                    .recoveries_since(history(prefix).number())?
                    .len(),
            )
        };
        let prefixes: [&[u64]; 4] = [&[], &[7], &[7, 9], &[8]];
        assert_eq!(prefixes.map(since), [Some(2), Some(1), Some(0), None]);
        assert_eq!(History::number_of(3), History::FIRST.number());
    }

    #[test]
    fn a_history_has_a_bound() {
        let full = history(&[1; RECOVERIES_MAX]);
        assert_eq!(full.and(Ballot(2), Index::ZERO), None);
    }

    #[test]
    fn a_ballot_of_the_next_round_is_greater_whatever_is_drawn() {
        let first = Ballot::default().next(u64::MAX);
        assert!(Ballot::default() < first && first < first.next(0));
    }

    #[test]
    fn the_keeper_changes_neither_the_round_nor_the_history_of_a_ballot() {
        let ballot = Ballot::default().next(u64::MAX);
        let kept = ballot.kept_by(NodeId::new(258));
        assert_eq!(kept.keeper(), NodeId::new(258));
        assert_eq!(
            (kept.next(0), kept.history_number()),
            (ballot.next(0), ballot.history_number())
        );
    }
}
