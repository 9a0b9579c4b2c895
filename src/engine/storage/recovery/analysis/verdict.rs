//! Decides for each replica whether it may serve or is damaged.
//!
//! A single node decides only what is certain without its peers. A group that lost anything that it may have promised
//! does not serve until other members have helped to repair it. The other groups of the log do not wait for it.

use crate::storage::contents::ReplicaIdentity;
use crate::storage::format::payload::{CreatedRecord, HeadRecord};
use crate::storage::memory::index::{IndexItem, TailIndex};
use crate::storage::memory::kept_addresses::KeptAddresses;
use crate::storage::recovery::analysis::found_entries::EntrySpan;
use crate::storage::recovery::analysis::log_damage::LogDamage;
use crate::storage::recovery::analysis::merge::{FoundCheckpoint, Loss, MergedGroup};
use crate::storage::recovery::reading::fact::FoundAddress;
use margay_raft::{HardState, Position};
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index, Term};
use std::fmt;
use std::ops::RangeInclusive;

/// What a group lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// Durable entries cannot be read. Their indexes and terms are known. Request them from other members.
    Entries,
    /// The damaged entries include a change of the members. The quorum is unknown until it is repaired.
    Configuration,
    /// Entries are missing, and nothing shows what they were.
    Gap,
    /// A term or a vote may be forgotten. The replica must not vote until it has asked all others.
    HardState,
    /// Two different votes were found in one term. No crash can cause this.
    TwoVotes,
    /// A loss could not be identified, and no later record shows that this group was not affected.
    Head,
    /// A truncation is lost. Entries that look alive may be dead.
    Truncation,
    /// Marks or parts of a checkpoint are lost. The replica needs a refill.
    Checkpoint,
    /// The identity of the replica is unknown, or two records disagree about it.
    Creation,
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Entries => "entries are damaged",
            Self::Configuration => "a membership change is damaged",
            Self::Gap => "entries are missing",
            Self::HardState => "a term or vote may be lost",
            Self::TwoVotes => "it voted twice in one term",
            Self::Head => "the end of its log is uncertain",
            Self::Truncation => "a truncation is damaged",
            Self::Checkpoint => "its checkpoint is damaged",
            Self::Creation => "its creation record is damaged",
        })
    }
}

/// May the group act?
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupStatus {
    /// Everything that the replica ever promised is there.
    Serves,
    /// The group must not act until it is repaired.
    Damaged {
        /// The affected indexes.
        range: RangeInclusive<Index>,
        /// What was lost there.
        reason: Damage,
    },
}

impl GroupStatus {
    /// Would the replica be whole with some entries of others?
    fn lacks_only_entries(&self) -> bool {
        match self {
            Self::Serves => false,
            Self::Damaged { reason, .. } => match reason {
                Damage::Entries | Damage::Configuration | Damage::Gap => true,
                Damage::HardState
                | Damage::TwoVotes
                | Damage::Head
                | Damage::Truncation
                | Damage::Checkpoint
                | Damage::Creation => false,
            },
        }
    }
}

/// Consecutive entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermRun {
    /// Index of the first entry.
    pub first: Index,
    /// Term of the entries.
    pub term: Term,
}

/// A replica as its log describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredGroup {
    /// Id of the group.
    pub group: GroupId,
    /// The identity of the replica, if its `created` record or a head record is there.
    pub identity: Option<ReplicaIdentity>,
    /// The `created` record, if it is still there. Otherwise, the head record identifies the replica.
    pub created: Option<(CreatedRecord, FoundAddress)>,
    /// The latest head record, if there is one.
    pub head: Option<HeadRecord>,
    /// Term and vote. If the replica is damaged, it may have promised more than this.
    pub hard_state: HardState,
    /// What the replica remembers of the other members of its group.
    pub recollections: Vec<u8>,
    /// The position before the first entry of the contiguous log. It is never after the checkpoint.
    pub floor: Position,
    /// The terms of the entries after the floor.
    pub term_runs: Vec<TermRun>,
    /// Position of the last entry, or the floor if there is none after it.
    pub last: Position,
    /// The changes of the members after the floor, with their payloads. Also the newest one at or below the floor, if
    /// it is still there.
    pub configurations: Vec<(Index, Vec<u8>)>,
    /// The newest checkpoint, unless it is the `created` record.
    pub checkpoint: Option<FoundCheckpoint>,
    /// The places of the good entries: those after the floor, and earlier ones that are contiguous with them. The log
    /// takes over this index.
    pub(crate) index: TailIndex,
    /// The places of all entries that may be kept. The log takes them over, too.
    pub kept: KeptAddresses,
    /// Whether the group may act.
    pub status: GroupStatus,
    /// What a repair needs, if it is damaged.
    pub(crate) damage: Option<Box<LogDamage>>,
}

impl RecoveredGroup {
    /// The places of the good entries from `first` on, for a backup. Unlike the index, it has those before a gap.
    pub fn salvaged_from(&self, first: Index) -> impl Iterator<Item = IndexItem> {
        let salvaged = self.damage.iter().flat_map(|it| it.merged.entries.items());
        let intact = self.damage.is_none().then(|| self.index.from(first));
        salvaged
            .skip_while(move |it| it.last < first)
            .chain(intact.into_iter().flatten())
    }

    /// How far a backup may apply the log, if it meets no gap: behind that, entries of two histories may be mixed.
    /// The status names only one finding, and also doubts entries that are intact.
    pub fn salvaged_end(&self) -> Index {
        let last = self.last.index;
        let Some(damage) = &self.damage else {
            return last;
        };
        if matches!(
            self.status,
            GroupStatus::Damaged {
                reason: Damage::Creation,
                ..
            }
        ) {
            return Index::ZERO;
        }
        let merged = &damage.merged;
        let checkpoint = merged
            .checkpoint
            .as_ref()
            .map_or(Index::ZERO, |it| it.pointer.at.index);
        let mut above = merged.entries.spans();
        above.retain(|span| span.last > checkpoint);
        let replaced = possibly_replaced(&above, &damage.unidentified).map(|range| *range.start());
        let losses = merged.losses.iter().filter(|(_, loss)| match loss {
            Loss::HardState | Loss::TwoVotes(_) => false,
            // The pointer of that checkpoint is there, and has said what became of the log.
            Loss::Other(index) => *index != checkpoint || missing_chunks(merged).is_none(),
            Loss::Creation | Loss::Truncation(_) | Loss::Pointer(_) | Loss::Head(_) => true,
        });
        losses
            .filter_map(|(_, loss)| classify_loss(*loss, checkpoint, last))
            .map(|(range, _)| Index::new(range.start().number().saturating_sub(1)))
            .chain(replaced)
            .fold(last, Index::min)
    }
}

/// Judges one group. `unidentified` are the sequences of batches with losses that cannot be identified.
pub(crate) fn evaluate_group(
    group: GroupId,
    mut merged: MergedGroup,
    unidentified: &[u64],
) -> RecoveredGroup {
    let accepted = unidentified.partition_point(|lost| *lost < merged.accepted_sequence);
    let unidentified = &unidentified[accepted..];
    let last = merged.last();
    let checkpoint = merged
        .checkpoint
        .as_ref()
        .map_or(Position::ZERO, |it| it.pointer.at);
    drop_uncertain_entries(&mut merged, checkpoint.index, unidentified);
    drop_replaced_entries(&mut merged);
    let status = match find_damage(&merged, checkpoint.index, last.index, unidentified) {
        Some((range, reason)) => GroupStatus::Damaged { range, reason },
        None => GroupStatus::Serves,
    };
    let damage = (status != GroupStatus::Serves).then(|| LogDamage {
        group,
        merged: merged.clone(),
        unidentified: unidentified.to_vec(),
        lacks_only_entries: status.lacks_only_entries(),
    });
    let released = merged
        .checkpoint
        .as_ref()
        .map_or(Position::ZERO, |it| it.pointer.floor);
    let spans = merged.entries.spans();
    let lowest = lowest(&spans, checkpoint.index, last.index);
    let (floor, lowest) = floor(&spans, checkpoint, released, lowest);
    // Entries below are not contiguous with the rest, so they must not be read as part of the log.
    let mut index = merged.entries.into_index();
    index.release(lowest.previous());
    let mut configurations = merged.configurations;
    let above = configurations.split_off(&floor.index.next());
    let in_force = configurations
        .pop_last()
        .filter(|_| unidentified.is_empty());
    RecoveredGroup {
        group,
        identity: merged.identity,
        created: merged.created,
        head: merged.head,
        hard_state: merged.hard_state,
        recollections: merged.recollections,
        floor,
        term_runs: term_runs(&spans, floor.index),
        last,
        configurations: in_force.into_iter().chain(above).collect(),
        checkpoint: merged.checkpoint,
        index,
        kept: merged.kept,
        status,
        damage: damage.map(Box::new),
    }
}

fn term_runs(spans: &[EntrySpan], floor: Index) -> Vec<TermRun> {
    let mut runs: Vec<TermRun> = Vec::new();
    for span in spans.iter().filter(|span| span.last > floor) {
        if runs.last().is_none_or(|run| run.term != span.term) {
            runs.push(TermRun {
                first: span.first.max(floor.next()),
                term: span.term,
            });
        }
    }
    runs
}

/// A loss that cannot be identified may have replaced entries before it. Drops such entries if the checkpoint covers
/// them, because they are not needed. The others must be confirmed by a later head record; otherwise the group counts
/// as damaged.
fn drop_uncertain_entries(merged: &mut MergedGroup, checkpoint: Index, unidentified: &[u64]) {
    if let Some(latest) = unidentified.iter().max() {
        let is_uncertain = |sequence| sequence <= *latest;
        merged.entries.remove_dead(checkpoint, is_uncertain);
    }
}

/// The state of another replica replaced what this one had up to there. The record that said so may be damaged, and
/// later checkpoints may have taken its place. They all tell a floor that is not below.
fn drop_replaced_entries(merged: &mut MergedGroup) {
    let newest = merged.checkpoint.as_ref().map(|it| it.pointer);
    if let Some(pointer) = newest.filter(|pointer| pointer.stream_epoch > 0) {
        merged.entries.remove_dead(pointer.floor.index, |_| true);
    }
}

/// Index of the first entry of the part that is whole up to `last`.
fn lowest(spans: &[EntrySpan], checkpoint: Index, last: Index) -> Index {
    let mut lowest = last.next();
    for span in spans.iter().rev() {
        let is_next = span.last.next() == lowest;
        if !is_next || (span.faulty.is_some() && span.first <= checkpoint) {
            break;
        }
        lowest = span.first;
    }
    lowest
}

/// The position after which the log is whole, and the first entry that is kept. The term at that position must be
/// known, because the log of another member may end exactly there:
///
/// ```text
///   lowest entry is                 term known from      floor            first entry kept
///   the first of the group          -                    zero             lowest entry
///   directly after the pointer's    the pointer          pointer's floor  lowest entry
///     floor
///   at the checkpoint, or directly  the pointer          checkpoint       the one after the checkpoint
///     after it
///   anywhere else below             the entry itself     lowest entry     lowest entry
/// ```
fn floor(
    spans: &[EntrySpan],
    checkpoint: Position,
    released: Position,
    lowest: Index,
) -> (Position, Index) {
    let before = lowest.previous();
    if before == Index::ZERO {
        return (Position::ZERO, lowest);
    }
    let is_pointer_floor = before == released.index;
    let is_pointer_floor = is_pointer_floor && !mutant::is(Mutant::FloorForgotten);
    if is_pointer_floor {
        return (released, lowest);
    }
    if lowest >= checkpoint.index {
        // If there is a gap between the two, the group is damaged, and only its checkpoint is certain.
        return (checkpoint, checkpoint.index.next());
    }
    let there = spans.iter().find(|span| span.first == lowest);
    let term = there.map_or(checkpoint.term, |span| span.term);
    let at = Position {
        term,
        index: lowest,
    };
    (at, lowest)
}

type Finding = (RangeInclusive<Index>, Damage);

fn find_damage(
    merged: &MergedGroup,
    checkpoint: Index,
    last: Index,
    unidentified: &[u64],
) -> Option<Finding> {
    let is_known = match (&merged.created, &merged.checkpoint) {
        (Some(_), _) => true,
        (None, Some(_)) => merged.head.is_some(),
        (None, None) => false,
    };
    if !is_known {
        return Some((Index::ZERO..=last, Damage::Creation));
    }
    if unidentified
        .iter()
        .any(|lost| merged.head_sequence <= *lost)
    {
        return Some((checkpoint.next()..=last.next(), Damage::Head));
    }
    let spans = merged.entries.spans();
    let above: Vec<EntrySpan> = spans
        .into_iter()
        .filter(|span| span.last > checkpoint)
        .collect();
    if let Some(uncertain) = possibly_replaced(&above, unidentified) {
        return Some((uncertain, Damage::Head));
    }
    let by_loss = merged
        .losses
        .iter()
        .filter_map(|(_, loss)| classify_loss(*loss, checkpoint, last));
    let mut by_loss: Vec<Finding> = by_loss.collect();
    by_loss.sort_by_key(|(range, damage)| (*damage, *range.start(), *range.end()));
    by_loss
        .into_iter()
        .next()
        .or_else(|| missing_chunks(merged))
        .or_else(|| damaged_entries(&above, checkpoint, last))
}

/// Finds entries before and after an unidentified loss whose terms differ. The lost records may have truncated and
/// replaced the earlier entries. With equal terms, that is impossible, because terms never decrease along a log.
fn possibly_replaced(above: &[EntrySpan], unidentified: &[u64]) -> Option<RangeInclusive<Index>> {
    let mut pairs = above.iter().zip(above.iter().skip(1));
    let uncertain = pairs.find(|(span, next)| {
        let (before, behind) = (span.sequences.1, next.sequences.0);
        // The beginning of a batch may be there although its rest is lost.
        let straddles = unidentified
            .iter()
            .any(|lost| before <= *lost && *lost < behind);
        straddles && span.term != next.term
    });
    uncertain.map(|(span, next)| span.last..=next.first)
}

fn classify_loss(loss: Loss, checkpoint: Index, last: Index) -> Option<Finding> {
    match loss {
        Loss::HardState => Some((last..=last, Damage::HardState)),
        Loss::Creation => Some((Index::ZERO..=last, Damage::Creation)),
        Loss::TwoVotes(_) => Some((last..=last, Damage::TwoVotes)),
        Loss::Truncation(from) => Some((from..=last.max(from), Damage::Truncation)),
        Loss::Other(index) => (index >= checkpoint).then_some((index..=index, Damage::Checkpoint)),
        // A checkpoint at the same index was written later, and replaces the lost one.
        Loss::Pointer(index) => (index > checkpoint).then_some((index..=index, Damage::Checkpoint)),
        Loss::Head(position) => {
            (position.index > checkpoint).then_some((position.index..=position.index, Damage::Gap))
        }
    }
}

fn missing_chunks(merged: &MergedGroup) -> Option<Finding> {
    let FoundCheckpoint {
        pointer, chunks, ..
    } = merged.checkpoint.as_ref()?;
    let is_complete = (0..pointer.chunks).all(|number| chunks.contains_key(&number));
    let at = pointer.at.index;
    (!is_complete).then_some((at..=at, Damage::Checkpoint))
}

/// Range from the first to the last entry after the checkpoint that is faulty or missing.
fn damaged_entries(above: &[EntrySpan], checkpoint: Index, last: Index) -> Option<Finding> {
    let mut range: Option<(Index, Index)> = None;
    let mut reason = Damage::Entries;
    let mut expected = checkpoint.next();
    for span in above {
        let bad = match (span.first <= expected, span.faulty) {
            (true, None) => None,
            (true, Some(_)) if mutant::is(Mutant::FaultyEntryCounts) => None,
            (true, Some(_)) => Some((span.first, span.last)),
            (false, _) => {
                reason = Damage::Gap;
                Some((expected, span.first.previous()))
            }
        };
        if span.faulty.is_some_and(|faulty| faulty.is_configuration) {
            reason = reason.max(Damage::Configuration);
        }
        if let Some((first, end)) = bad {
            range = Some(range.map_or((first, end), |(known, _)| (known, end)));
        }
        expected = span.last.next();
    }
    assert!(
        expected == last.next() || last <= checkpoint,
        "{last} is not the last of the entries"
    );
    range.map(|(first, end)| (first..=end, reason))
}

#[cfg(test)]
#[path = "verdict_tests.rs"]
mod tests;
