//! Decides whether each recovered replica may serve, or is damaged.
//!
//! Raft is safe only if a replica remembers its votes and the entries that it has acknowledged. So a replica that may
//! have lost any of these does not serve until it has been repaired or replaced, or an operator has accepted the loss;
//! see `shard::repair`. The decision is made locally, without asking other nodes. Intact replicas in the same log do
//! not wait for the repair.
//!
//! This file uses these terms:
//!
//! * A *batch* is one durable write of the log, and is numbered by its *sequence*.
//! * A loss is *unidentified* if it is unknown which records a damaged batch contained.
//! * A *head record* periodically repeats a replica's identity, term, vote and last entry, and so reveals earlier
//!   losses.
//! * A checkpoint (a snapshot) is stored as *chunks*, followed by a *pointer* record that completes it.
//! * The *floor* is the position (index and term) up to which entries have been discarded.
//! * An entry is *faulty* if its index and term are known, but it cannot be read. A readable entry is *good*.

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

/// The kind of data that a damaged replica has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// Durable entries cannot be read. Their indexes and terms are known, so they can be requested from other members.
    Entries,
    /// The damaged entries include a membership change. The quorum is unknown until that entry is repaired.
    Configuration,
    /// Entries are missing, and no batch's list of records describes them.
    Gap,
    /// A term or a vote may be lost. The replica must not vote, and fetching entries cannot repair it.
    HardState,
    /// Two different votes were found in one term. No crash can cause this.
    TwoVotes,
    /// An unidentified loss may have affected this replica: some records were lost, and it is unknown which.
    Unidentified,
    /// A truncation is lost, so entries that seem valid may have been deleted.
    Truncation,
    /// A part of a checkpoint, or a related record, is lost. Fetching entries cannot repair the replica.
    Checkpoint,
    /// The replica's identity is uncertain. Either two records disagree about it, or the `created` record is needed and
    /// absent. That record is needed unless the replica has both a head record and a checkpoint.
    Identity,
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Entries => "entries are damaged",
            Self::Configuration => "a membership change is damaged",
            Self::Gap => "entries are missing",
            Self::HardState => "a term or vote may be lost",
            Self::TwoVotes => "it voted twice in one term",
            Self::Unidentified => "the end of its log is uncertain",
            Self::Truncation => "a truncation is damaged",
            Self::Checkpoint => "its checkpoint is damaged",
            Self::Identity => "its creation record is damaged",
        })
    }
}

/// Whether a recovered replica may take part in its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupStatus {
    /// The replica may serve. No loss of its votes or acknowledged entries was found, except for losses that an
    /// operator has accepted.
    Serves,
    /// The replica may have lost data, and must not take part in its group until it is repaired.
    Damaged {
        /// The indexes that may be affected. The range can include intact entries.
        range: RangeInclusive<Index>,
        /// The kind of data that was lost.
        reason: Damage,
    },
}

impl GroupStatus {
    /// Returns whether the reported damage is only missing or unreadable entries, which other members can supply.
    fn lacks_only_entries(&self) -> bool {
        match self {
            Self::Serves => false,
            Self::Damaged { reason, .. } => match reason {
                Damage::Entries | Damage::Configuration | Damage::Gap => true,
                Damage::HardState
                | Damage::TwoVotes
                | Damage::Unidentified
                | Damage::Truncation
                | Damage::Checkpoint
                | Damage::Identity => false,
            },
        }
    }
}

/// The start of a series of consecutive entries with one term. The series ends where the next one starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermRun {
    /// Index of the first entry.
    pub first: Index,
    /// Term of the entries.
    pub term: Term,
}

/// The state of this log's replica of one group, as recovered from the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredGroup {
    /// Id of the group.
    pub group: GroupId,
    /// The identity of the replica, if its `created` record or a head record (a periodic summary) was found.
    pub identity: Option<ReplicaIdentity>,
    /// The record of the replica's creation and its location, if the log still has it. Otherwise, only `head` can
    /// identify the replica.
    pub created: Option<(CreatedRecord, FoundAddress)>,
    /// The latest head record (a periodic summary of the replica), if there is one.
    pub head: Option<HeadRecord>,
    /// The term and vote. If the replica is damaged, it may have had a later term or vote.
    pub hard_state: HardState,
    /// The encoded record of this replica's commit progress, and of the terms and entries that the other members have
    /// acknowledged. Raft uses it to detect a member whose disk was rolled back.
    pub recollections: Vec<u8>,
    /// The position after which the replica's contiguous entries begin. It is never after the checkpoint.
    pub floor: Position,
    /// The terms of the entries after the floor.
    pub term_runs: Vec<TermRun>,
    /// Position of the last entry, or the floor if there is none after it.
    pub last: Position,
    /// The indexes and payloads of the membership changes after the floor, in order.
    ///
    /// If it was found, the last change at or before the floor comes first. It is omitted if the log has an
    /// unidentified loss that no operator has accepted, because a newer change may have been lost.
    pub configurations: Vec<(Index, Vec<u8>)>,
    /// The newest checkpoint that was found. Without one, an intact replica starts from its `created` record.
    pub checkpoint: Option<FoundCheckpoint>,
    /// The disk locations of the good entries that the replica retains. The running log takes over this table.
    pub(crate) index: TailIndex,
    /// The locations of the entries that the state machine may *keep*. It keeps an entry by referring to it in the log,
    /// instead of copying its payload. The running log takes over these locations.
    pub kept: KeptAddresses,
    /// Whether the replica may serve.
    pub status: GroupStatus,
    /// The data that a repair needs. `None` if the replica is intact.
    pub(crate) damage: Option<Box<LogDamage>>,
}

impl RecoveredGroup {
    /// Returns the locations of the good entries from `first` on, for a backup or an inspection. For a damaged replica,
    /// this includes old entries that the field `index` omits. For an intact replica, the result is empty unless
    /// `index` contains `first`.
    pub fn readable_items_from(&self, first: Index) -> impl Iterator<Item = IndexItem> {
        let salvaged = self.damage.iter().flat_map(|it| it.merged.entries.items());
        let intact = self.damage.is_none().then(|| self.index.from(first));
        salvaged
            .skip_while(move |it| it.last < first)
            .chain(intact.into_iter().flatten())
    }

    /// Returns the highest index up to which a backup can trust this replica's entries. Beyond it, truncated entries
    /// may be mixed with the entries that replaced them. The caller must also stop at the first missing entry.
    ///
    /// `status` cannot provide this index, because it reports only one kind of damage, and its range may include intact
    /// entries.
    pub fn salvageable_end(&self) -> Index {
        let last = self.last.index;
        let Some(damage) = &self.damage else {
            return last;
        };
        if matches!(
            self.status,
            GroupStatus::Damaged {
                reason: Damage::Identity,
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
        let replaced =
            find_possibly_replaced(&above, &damage.unidentified).map(|range| *range.start());
        let losses = merged.losses.iter().filter(|(_, loss)| match loss {
            Loss::HardState | Loss::TwoVotes(_) => false,
            // If the newest checkpoint lacks a chunk, assume that a `Loss::Other` at its index is that chunk. Such a
            // loss does not affect the entries, because the checkpoint's pointer survived and says which entries are
            // valid.
            Loss::Other(index) => *index != checkpoint || find_missing_chunks(merged).is_none(),
            Loss::Identity | Loss::Truncation(_) | Loss::Checkpoint(_) | Loss::LastEntry(_) => true,
        });
        losses
            .filter_map(|(_, loss)| classify_loss(*loss, checkpoint, last))
            .map(|(range, _)| Index::new(range.start().number().saturating_sub(1)))
            .chain(replaced)
            .fold(last, Index::min)
    }
}

/// Builds the recovered state of one replica, and decides whether it is damaged. `unidentified` lists the sequences of
/// the batches with unidentified losses, in ascending order.
pub(crate) fn evaluate_group(
    group: GroupId,
    mut merged: MergedGroup,
    unidentified: &[u64],
) -> RecoveredGroup {
    let accepted_count = unidentified.partition_point(|lost| *lost < merged.accepted_sequence);
    let unidentified = &unidentified[accepted_count..];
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
    let first_contiguous_index = first_contiguous_index(&spans, checkpoint.index, last.index);
    let (floor, first_contiguous_index) =
        floor(&spans, checkpoint, released, first_contiguous_index);
    // The function `floor` has changed `first_contiguous_index` to the first index to retain. Discard the earlier
    // entries.
    let mut index = merged.entries.into_index();
    index.release(first_contiguous_index.previous());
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

/// Drops old entries that an unidentified loss makes uncertain, because the lost records may have replaced them. An
/// entry is dropped if both of these hold:
///
/// * Its index is at most `checkpoint`, so the replica does not need it.
/// * Its batch is no later than the last batch with an unidentified loss.
///
/// Entries after the checkpoint cannot be dropped. `find_damage` checks those.
fn drop_uncertain_entries(merged: &mut MergedGroup, checkpoint: Index, unidentified: &[u64]) {
    if let Some(latest) = unidentified.iter().max() {
        let is_uncertain = |sequence| sequence <= *latest;
        merged.entries.remove_obsolete(checkpoint, is_uncertain);
    }
}

/// Drops the entries that a checkpoint from another member or a backup has replaced. A `stream_epoch` above 0 shows
/// that the replica has installed such a checkpoint at some time.
///
/// That checkpoint's own pointer may no longer be in the log, so its index is unknown. The floor in the newest pointer
/// is used instead, because it is never below that index.
fn drop_replaced_entries(merged: &mut MergedGroup) {
    let newest = merged.checkpoint.as_ref().map(|it| it.pointer);
    if let Some(pointer) = newest.filter(|pointer| pointer.stream_epoch > 0) {
        merged
            .entries
            .remove_obsolete(pointer.floor.index, |_| true);
    }
}

/// Returns the first index of the contiguous entries that end at `last`, or `last + 1` if there are none. A faulty
/// entry at or below `checkpoint` counts as a gap.
fn first_contiguous_index(spans: &[EntrySpan], checkpoint: Index, last: Index) -> Index {
    let mut first_contiguous_index = last.next();
    for span in spans.iter().rev() {
        let is_next = span.last.next() == first_contiguous_index;
        if !is_next || (span.faulty.is_some() && span.first <= checkpoint) {
            break;
        }
        first_contiguous_index = span.first;
    }
    first_contiguous_index
}

/// Returns the floor, and the first index whose entry is retained.
///
/// The term at the floor must be known, because another member's log may end exactly there. `released` is the floor
/// that was saved in the checkpoint's pointer. With `first` short for `first_contiguous_index`, the first matching case
/// applies:
///
/// 1. If `first` is 1, the floor is zero.
/// 2. If `first` directly follows `released`, the floor is `released`.
/// 3. If `first` is at or after the checkpoint, the floor is the checkpoint.
/// 4. Otherwise the floor is at `first`, and that entry supplies the term.
///
/// Entries are retained from `first` on, except in case 3, where they are retained from just after the checkpoint.
fn floor(
    spans: &[EntrySpan],
    checkpoint: Position,
    released: Position,
    first_contiguous_index: Index,
) -> (Position, Index) {
    let before = first_contiguous_index.previous();
    if before == Index::ZERO {
        return (Position::ZERO, first_contiguous_index);
    }
    let is_pointer_floor = before == released.index;
    let is_pointer_floor = is_pointer_floor && !mutant::is(Mutant::FloorForgotten);
    if is_pointer_floor {
        return (released, first_contiguous_index);
    }
    if first_contiguous_index >= checkpoint.index {
        // If there is a gap between the checkpoint and `first_contiguous_index`, the replica is damaged, and only its
        // checkpoint is certain.
        return (checkpoint, checkpoint.index.next());
    }
    let first_span = spans
        .iter()
        .find(|span| span.first == first_contiguous_index);
    let term = first_span.map_or(checkpoint.term, |span| span.term);
    let at = Position {
        term,
        index: first_contiguous_index,
    };
    (at, first_contiguous_index)
}

/// The indexes that may be affected, and the kind of damage.
type Finding = (RangeInclusive<Index>, Damage);

/// Returns the first damage that the checks find, or `None` if the replica is intact. The checks are, in order: an
/// unknown identity, unidentified losses, known losses, missing chunks, and faulty or missing entries.
fn find_damage(
    merged: &MergedGroup,
    checkpoint: Index,
    last: Index,
    unidentified: &[u64],
) -> Option<Finding> {
    let has_identity = match (&merged.created, &merged.checkpoint) {
        (Some(_), _) => true,
        (None, Some(_)) => merged.head.is_some(),
        (None, None) => false,
    };
    if !has_identity {
        return Some((Index::ZERO..=last, Damage::Identity));
    }
    if unidentified
        .iter()
        .any(|lost| merged.confirmed_sequence <= *lost)
    {
        return Some((checkpoint.next()..=last.next(), Damage::Unidentified));
    }
    let spans = merged.entries.spans();
    let above: Vec<EntrySpan> = spans
        .into_iter()
        .filter(|span| span.last > checkpoint)
        .collect();
    if let Some(uncertain) = find_possibly_replaced(&above, unidentified) {
        return Some((uncertain, Damage::Unidentified));
    }
    let from_losses = merged
        .losses
        .iter()
        .filter_map(|(_, loss)| classify_loss(*loss, checkpoint, last));
    let mut from_losses: Vec<Finding> = from_losses.collect();
    from_losses.sort_by_key(|(range, damage)| (*damage, *range.start(), *range.end()));
    from_losses
        .into_iter()
        .next()
        .or_else(|| find_missing_chunks(merged))
        .or_else(|| find_damaged_entries(&above, checkpoint, last))
}

/// Looks for an entry that an unidentified loss may have truncated and replaced. `above` holds the entries after the
/// checkpoint.
///
/// An entry is suspect if the loss occurred between its write and that of the next entry, and the two have different
/// terms. With equal terms it cannot have been replaced, because terms never decrease along a log. Returns the index
/// range of the first such pair.
fn find_possibly_replaced(
    above: &[EntrySpan],
    unidentified: &[u64],
) -> Option<RangeInclusive<Index>> {
    let mut pairs = above.iter().zip(above.iter().skip(1));
    let uncertain = pairs.find(|(span, next)| {
        let (before, after) = (span.sequences.1, next.sequences.0);
        // These are the sequences of the two entries' batches. The first comparison below is `<=` because the earlier
        // entry may be in the damaged batch itself, whose beginning can survive.
        let straddles = unidentified
            .iter()
            .any(|lost| before <= *lost && *lost < after);
        straddles && span.term != next.term
    });
    uncertain.map(|(span, next)| span.last..=next.first)
}

/// Returns the damage that `loss` causes, or `None` if the checkpoint makes the lost data unnecessary.
fn classify_loss(loss: Loss, checkpoint: Index, last: Index) -> Option<Finding> {
    match loss {
        Loss::HardState => Some((last..=last, Damage::HardState)),
        Loss::Identity => Some((Index::ZERO..=last, Damage::Identity)),
        Loss::TwoVotes(_) => Some((last..=last, Damage::TwoVotes)),
        Loss::Truncation(from) => Some((from..=last.max(from), Damage::Truncation)),
        Loss::Other(index) => (index >= checkpoint).then_some((index..=index, Damage::Checkpoint)),
        // The lost checkpoint is not needed if the replica has one at the same or a higher index.
        Loss::Checkpoint(index) => {
            (index > checkpoint).then_some((index..=index, Damage::Checkpoint))
        }
        Loss::LastEntry(position) => {
            (position.index > checkpoint).then_some((position.index..=position.index, Damage::Gap))
        }
    }
}

fn find_missing_chunks(merged: &MergedGroup) -> Option<Finding> {
    let FoundCheckpoint {
        pointer, chunks, ..
    } = merged.checkpoint.as_ref()?;
    let is_complete = (0..pointer.chunk_count).all(|number| chunks.contains_key(&number));
    let at = pointer.at.index;
    (!is_complete).then_some((at..=at, Damage::Checkpoint))
}

/// Returns the range from the first to the last faulty or missing entry after the checkpoint, and the kind of damage. A
/// faulty entry directly after a gap does not extend the range.
fn find_damaged_entries(above: &[EntrySpan], checkpoint: Index, last: Index) -> Option<Finding> {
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
            range = Some(range.map_or((first, end), |(range_start, _)| (range_start, end)));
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
