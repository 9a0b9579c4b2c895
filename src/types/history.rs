//! Defines the *history* of a Raft group: the list of its forced recoveries.
//!
//! In a forced recovery, an operator lets a group continue without its quorum. A log index may then refer to a
//! different entry than before. So replicas must be able to tell whether they have gone through the same recoveries.
//!
//! Counting the recoveries is not enough. Two surviving replicas that cannot reach each other could be recovered
//! separately, and would have the same count. So each recovery is identified by a unique number, its *ballot*. In this
//! example, `a`, `b` and `c` are ballots:
//!
//! * The history `[a, b]` supersedes its prefixes `[a]` and `[]`.
//! * The histories `[a]` and `[c]` are *forks*, because neither is a prefix of the other. Their replicas exchange
//!   nothing until an operator chooses one of them.
//!
//! Where there is no space for the whole list, a 32-bit *recovery number* stands for the history.

use crate::number::{Index, NodeId, Term};
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

/// The maximum number of forced recoveries of one group. A further recovery is refused.
/// Test: `a_history_has_a_bound`.
pub const RECOVERIES_MAX: usize = 255;

/// The bit that is set in the recovery number of every non-empty history. Older cluster versions stored a plain count
/// of recoveries instead. Such a count never has this bit set, so the two can be told apart.
const RECOVERED: u32 = 1 << 31;

/// The unique id of one attempt at a forced recovery, in which an operator lets a group continue without its quorum.
/// Each attempt chooses a ballot that is greater than all ballots that it learns of.
///
/// Ballots are ordered first by their *round*, a counter that `next` increments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ballot(u64);

impl Ballot {
    /// Wraps a number, for example from an encoded message.
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// Returns the raw number. The upper 16 bits are the round. The next 16 bits are the node id that [`Self::keeper`]
    /// returns. The lower 32 bits are random.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }

    /// Returns a ballot whose round is one higher, up to the maximum of 65,535. The other 48 bits are taken from
    /// `random`, so that concurrent attempts get different ballots.
    #[must_use]
    pub const fn next(self, random: u64) -> Self {
        let round = (self.0 >> 48) + 1;
        let round = if round > 0xFFFF { 0xFFFF } else { round };
        Self(round << 48 | random >> 16)
    }

    /// Returns this ballot with `node` recorded as its *keeper*. In a recovery of group 0 (the cluster's metadata
    /// group), the keeper is the node whose log that group continues with.
    #[must_use]
    pub const fn kept_by(self, node: NodeId) -> Self {
        Self(self.0 & !(0xFFFF << 32) | (node.number() as u64) << 32)
    }

    /// Returns the node that [`Self::kept_by`] recorded: in a recovery of the metadata group, the node whose log was
    /// chosen. Older releases recorded no node, so their ballots give a random value.
    #[must_use]
    pub const fn keeper(self) -> NodeId {
        let [.., low, high, _, _] = self.0.to_le_bytes();
        NodeId::new(u16::from_le_bytes([low, high]))
    }

    /// Returns the recovery number of a history whose last recovery has this ballot.
    const fn recovery_number(self) -> u32 {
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

/// One forced recovery, in which an operator let a group continue without its quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Recovery {
    /// The id of this recovery.
    pub ballot: Ballot,
    /// The index of the last entry that was kept. Later indexes refer to different entries than before the recovery.
    pub kept: Index,
    /// The term of the last entry that was kept.
    pub term: Term,
}

/// The forced recoveries of a group, oldest first.
///
/// Histories are partially ordered. A history is greater than each of its proper prefixes. Two histories are *forks* if
/// neither is a prefix of the other, and forks are not comparable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct History(Vec<Recovery>);

impl History {
    /// The history of a group that was never recovered.
    pub const FIRST: Self = Self(Vec::new());

    /// Returns the recoveries, oldest first.
    #[must_use]
    pub fn recoveries(&self) -> &[Recovery] {
        &self.0
    }

    /// Returns whether the history is empty, which means that the group was never recovered.
    #[must_use]
    pub const fn is_first(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a copy of this history with one more recovery, which kept the entries up to the index `kept`. The
    /// recovery's `term` is set to zero; use `and_at` to give a term. Returns `None` if the history already has
    /// [`RECOVERIES_MAX`] recoveries.
    #[must_use]
    pub fn and(&self, ballot: Ballot, kept: Index) -> Option<Self> {
        self.and_at(ballot, Term::ZERO, kept)
    }

    /// Returns a copy of this history with one more recovery, whose last kept entry has the index `kept` and the term
    /// `term`. Returns `None` if the history already has `RECOVERIES_MAX` recoveries.
    #[must_use]
    pub fn and_at(&self, ballot: Ballot, term: Term, kept: Index) -> Option<Self> {
        let all = self.0.iter().copied();
        let all = all.chain([Recovery { ballot, kept, term }]);
        (self.0.len() < RECOVERIES_MAX).then(|| Self(all.collect()))
    }

    /// Returns the recovery number, which stands for this history where there is no space for the whole list. It is 0
    /// for the empty history. Otherwise it is the lowest 31 bits of the last ballot, with the highest bit set.
    #[must_use]
    pub fn number(&self) -> u32 {
        self.0
            .last()
            .map_or(0, |last| last.ballot.recovery_number())
    }

    /// Normalises a stored recovery number, so that it can be compared with the result of `number`.
    ///
    /// Older cluster versions recorded no history, and stored only a count of recoveries. Such a count becomes 0, the
    /// recovery number of the empty history. Other values are returned unchanged.
    #[must_use]
    pub const fn number_of(recovery_number: u32) -> u32 {
        match recovery_number & RECOVERED {
            0 => 0,
            _ => recovery_number,
        }
    }

    /// Returns the recoveries that a replica with the recovery number `number` has missed. Returns `None` if no prefix
    /// of this history has that recovery number.
    #[must_use]
    pub fn recoveries_since(&self, number: u32) -> Option<&[Recovery]> {
        if number == 0 {
            return Some(&self.0);
        }
        let mut recoveries = self.0.iter();
        let last = recoveries.rposition(|it| it.ballot.recovery_number() == number)?;
        self.0.get(last + 1..)
    }

    /// Returns the number of recoveries in the common prefix of the two histories.
    #[must_use]
    pub fn common_count(&self, other: &Self) -> usize {
        let pairs = self.0.iter().zip(&other.0);
        pairs.take_while(|(own, other)| own == other).count()
    }

    /// Skips the first `count` recoveries, and returns the lowest `kept` index of the remaining ones. The entries up to
    /// that index have survived all of the remaining recoveries. Returns `None` if none remain.
    #[must_use]
    pub fn kept_since(&self, count: usize) -> Option<Index> {
        self.0.iter().skip(count).map(|it| it.kept).min()
    }

    /// Appends the encoded history to `bytes`. The first byte is the count of recoveries. Each recovery follows as
    /// three little-endian `u64` values: `ballot`, `kept` and `term`.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.push(u8::try_from(self.0.len()).unwrap_or(u8::MAX));
        for recovery in self.0.iter().take(RECOVERIES_MAX) {
            bytes.extend_from_slice(&recovery.ballot.0.to_le_bytes());
            bytes.extend_from_slice(&recovery.kept.number().to_le_bytes());
            bytes.extend_from_slice(&u64::from(recovery.term.number()).to_le_bytes());
        }
    }

    /// Decodes the output of [`History::encode`] from the start of `bytes`, and returns the history with the remaining
    /// bytes. Returns `None` if the bytes are truncated, or if a term is out of range.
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

/// A log index of a group, together with the history (the list of forced recoveries) in which it is valid.
///
/// Revisions are compared by history first, and then by index. So a revision from after a recovery is greater than one
/// from before that recovery, even if its index is lower. If neither history is a prefix of the other, the revisions
/// are not comparable, and `<`, `>` and `==` all return `false`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Revision {
    /// The history in which `index` is valid.
    pub history: History,
    /// The log index.
    pub index: Index,
}

impl Revision {
    /// Creates the revision of `index` in `history`.
    #[must_use]
    pub const fn new(history: History, index: Index) -> Self {
        Self { history, index }
    }

    /// Packs the revision into a single number that preserves the order of comparable revisions. The highest byte is
    /// the count of recoveries, and the lower bytes are the index. Despite its type, the result is not a log index once
    /// the group has been recovered.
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
    fn a_history_is_greater_than_its_prefixes_only() {
        assert!(history(&[]) < history(&[7]) && history(&[7]) < history(&[7, 9]));
        assert_eq!(history(&[8]).partial_cmp(&history(&[7, 9])), None);
        let at = |ballots, index| Revision::new(history(ballots), Index::new(index));
        assert!(at(&[], 900) < at(&[7], 8) && at(&[7], 8) < at(&[7], 9));
        assert!(at(&[], 900).flat() < at(&[7], 8).flat());
        assert_eq!(at(&[7], 8).partial_cmp(&at(&[8], 9)), None);
    }

    #[test]
    fn a_history_round_trips() {
        let mut bytes = Vec::new();
        history(&[7, 9]).encode(&mut bytes);
        assert!((0..bytes.len()).all(|cut| History::decode(&bytes[..cut]).is_none()));
        bytes.push(5);
        assert_eq!(History::decode(&bytes), Some((history(&[7, 9]), &[5][..])));
    }

    #[test]
    fn a_recovery_number_identifies_a_prefix() {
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
    fn the_next_ballot_is_greater_for_any_random_bits() {
        let first = Ballot::default().next(u64::MAX);
        assert!(Ballot::default() < first && first < first.next(0));
    }

    #[test]
    fn the_keeper_changes_neither_round_nor_recovery_number() {
        let ballot = Ballot::default().next(u64::MAX);
        let kept = ballot.kept_by(NodeId::new(258));
        assert_eq!(kept.keeper(), NodeId::new(258));
        assert_eq!(
            (kept.next(0), kept.recovery_number()),
            (ballot.next(0), ballot.recovery_number())
        );
    }
}
