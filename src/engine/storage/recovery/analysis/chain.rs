//! Decides which of the batches on disk belong to the log, which of them are damaged, and where the log ends.
//!
//! A *batch* is one write of the log, and is numbered by its *sequence*. Batches are stored in files called *segments*.
//! The log's *manifest* lists the segments. For each segment that it marks as *full*, it also records the range of
//! sequences.
//!
//! After a crash, the segments may contain torn batches, and leftovers from earlier runs of the process. A torn batch
//! was never acknowledged, and must be cut off. In contrast, a batch that was damaged after it became durable may have
//! held acknowledged data. To distinguish these cases, recovery uses the following information:
//!
//! * Each batch header contains the hash of the previous header, so the batches form a chain.
//! * Each header contains the *epoch* of the process run that wrote it. Every restart raises the epoch, and epochs
//!   never decrease along the chain.
//! * A batch may contain a *witness*, a record that describes earlier durable batches. It includes a copy of each
//!   batch's *directory*, which is the list of that batch's records.
//!
//! A batch is *dead* if a later epoch wrote a batch with the same or a lower sequence. That restart must have cut the
//! log before the dead batch, so the dead batch is ignored. This holds even if the first batch of the later epoch is
//! damaged.
//!
//! A batch `s` is *covered* if there is proof that it was durable. Any of these is such a proof:
//!
//! * A later batch, of the same or a later epoch, states in its header that all batches up to at least `s` were
//!   durable.
//! * A later batch is so far ahead that it can only have been written after `s` was durable (see `IN_FLIGHT_WINDOW`).
//! * The manifest lists a full segment whose last batch is `s` or later.
//!
//! Recovery walks through the sequences in order. For each, it looks for a batch that continues the chain:
//!
//! | batch | covered | action |
//! | --- | --- | --- |
//! | intact | either | keep it |
//! | damaged | yes | keep its undamaged records |
//! | damaged | no | treat it as torn, and end the log before it |
//! | not found, its segment was freed | yes | continue with the next segment |
//! | not found for another reason | yes | record it as lost, and continue |
//! | not found | no | end the log |

use crate::limits::WITNESSED_BATCHES_MAX;
use crate::storage::format::log_manifest::{FullSegment, SegmentEntry};
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::segment::SegmentHeader;
use crate::storage::format::witness::WitnessItem;
use crate::storage::recovery::reading::scan::FoundBatch;
use crate::storage::recovery::reading::window::Extent;
use margay_types::mutant::{self, Mutant};
use std::collections::BTreeMap;

/// A segment (a file of the log) that the manifest lists, together with the result of scanning it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScannedSegment {
    /// The segment's entry in the manifest.
    pub entry: SegmentEntry,
    /// The segment's header, if it is intact and has the expected log id, number and generation. The generation counts
    /// the reuses of the file.
    pub(crate) header: Option<SegmentHeader>,
    /// The condition in which the file was found.
    pub condition: SegmentCondition,
}

/// The condition in which recovery found the file of a segment that the manifest lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentCondition {
    /// The file has a header or batches of the segment's current generation (its current use).
    Written,
    /// The file looks like an unused segment: it is blank, or has a header from an earlier use.
    Spare,
    /// The file has no batches, and its header is damaged or unexpected. For example, its first write was torn, or all
    /// of its contents are lost.
    Torn,
    /// Parts of the file cannot be read, and the rest has no batches.
    Unreadable,
    /// Parts of the file cannot be read, but it begins like an unused segment. It holds no batches, and must not be
    /// used.
    UnreadableSpare,
    /// The file is missing, cannot be opened, or is too short. The batches that remain in a short file are still used.
    /// An interrupted creation cannot be the cause, because the manifest lists a segment only after its file is
    /// complete.
    Missing,
}

impl ScannedSegment {
    /// Returns whether the segment may have held batches whose sequences are unknown. This is the case if the file is
    /// damaged or missing, has no usable header, and is not marked as full.
    pub(crate) fn has_unknown_contents(&self) -> bool {
        match self.condition {
            SegmentCondition::Torn | SegmentCondition::Unreadable | SegmentCondition::Missing => {
                self.entry.full.is_none() && self.header.is_none()
            }
            SegmentCondition::Written
            | SegmentCondition::Spare
            | SegmentCondition::UnreadableSpare => false,
        }
    }

    /// Returns the sequence of the segment's first batch, if it is known. The second value is the hash of the header
    /// before that batch, if the segment's header provides it.
    fn start(&self) -> Option<(u64, Option<HeaderHash>)> {
        let header = self
            .header
            .map(|header| (header.first_sequence, Some(header.previous_hash)));
        let full = self.entry.full.map(|full| full.first_sequence);
        match (full, header) {
            (Some(first), Some((by_header, previous))) if first == by_header => {
                Some((first, previous))
            }
            (Some(first), _) => Some((first, None)),
            (None, header) => header,
        }
    }
}

/// The maximum number of batches that can be in flight at once, including a batch that holds only a witness. So batch
/// `s + IN_FLIGHT_WINDOW` is written only after batch `s` is durable.
pub(crate) const IN_FLIGHT_WINDOW: u64 = WITNESSED_BATCHES_MAX as u64;

/// One element of the chain: a batch that was found, or a range of lost batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// The batch was found. Some of its records may be damaged. Its directory may be damaged too, unless a witness has
    /// a copy: then the batch becomes `Lost`, so that the copy is used.
    Kept(FoundBatch),
    /// One or more consecutive batches that were durable, but whose header or directory cannot be read.
    Lost {
        /// The sequence of the first lost batch.
        first: u64,
        /// The sequence of the last lost batch.
        sequence: u64,
        /// A witness's description of the batch: its location, header hash and directory. If this is `Some`, the link
        /// stands for a single batch.
        item: Option<WitnessItem>,
    },
}

impl Link {
    /// Returns the sequence of the link's last batch.
    pub(crate) fn sequence(&self) -> u64 {
        match self {
            Self::Kept(batch) => batch.header.sequence,
            Self::Lost { sequence, .. } => *sequence,
        }
    }

    /// Returns the segment and the header hash of the batch, if they are known.
    pub(crate) fn segment_and_hash(&self) -> Option<(SegmentName, HeaderHash)> {
        match self {
            Self::Kept(batch) => Some((batch.header.segment, batch.hash)),
            Self::Lost { item, .. } => item.as_ref().map(|item| (item.segment, item.hash)),
        }
    }

    /// Returns the batch, unless it is lost.
    pub(crate) fn kept(&self) -> Option<&FoundBatch> {
        match self {
            Self::Kept(batch) => Some(batch),
            Self::Lost { .. } => None,
        }
    }
}

/// The end of the chain, where the next batch must be attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChainTail {
    /// Sequence of the next batch.
    pub(crate) sequence: u64,
    /// The hash of the last batch's header, which the next batch must contain. `None` if it is unknown, for example
    /// because the last batch is lost and no witness describes it.
    pub(crate) previous: Option<HeaderHash>,
    /// The segment and offset at which the last batch ends. `None` if there is no batch, or its location is unknown.
    pub(crate) address: Option<(SegmentName, u32)>,
}

/// The batches (durable writes) that make up a log, in order, and the position at which the log ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The batches of the log, in order.
    pub(crate) links: Vec<Link>,
    /// Where the log continues.
    pub(crate) tail: ChainTail,
    /// The sequence and location of each batch that was cut off the end of the log. Nothing proves that these batches
    /// were durable, so recovery treats them as never acknowledged.
    pub(crate) cut_off: Vec<(u64, Extent)>,
    /// The greatest epoch of all batches found, kept or not.
    pub(crate) epoch_max: u64,
}

/// Builds the chain from all batches that were found. `segments` holds the segments that the manifest lists. `first` is
/// the starting sequence to use if no segment or batch provides one.
pub(crate) fn build(found: Vec<FoundBatch>, segments: &[ScannedSegment], first: u64) -> Chain {
    ChainWalk::new(found, segments, first).run()
}

/// A witness's description of a batch, with the epoch and sequence of the batch that contains the witness.
struct WitnessedBatch {
    epoch: u64,
    witness_sequence: u64,
    item: WitnessItem,
}

/// The walk along the batches, from the oldest to the end of the log.
struct ChainWalk<'a> {
    /// The batches that are not in the chain yet, by sequence. Different epochs may have used the same sequence.
    batches: BTreeMap<u64, Vec<FoundBatch>>,
    /// The witnesses' descriptions, by the sequence of the described batch.
    witnessed: BTreeMap<u64, Vec<WitnessedBatch>>,
    /// For each epoch, the lowest sequence among the batches found.
    epoch_starts: BTreeMap<u64, u64>,
    /// The segments that the manifest lists.
    segments: &'a [ScannedSegment],
    links: Vec<Link>,
    tail: ChainTail,
    /// The epoch that the walk has reached.
    epoch: u64,
    epoch_max: u64,
}

impl<'a> ChainWalk<'a> {
    fn new(found: Vec<FoundBatch>, segments: &'a [ScannedSegment], first: u64) -> Self {
        let mut batches: BTreeMap<u64, Vec<FoundBatch>> = BTreeMap::new();
        let mut epoch_starts: BTreeMap<u64, u64> = BTreeMap::new();
        let mut witnessed: BTreeMap<u64, Vec<WitnessedBatch>> = BTreeMap::new();
        for mut batch in found {
            let (epoch, sequence) = (batch.header.recovery_epoch, batch.header.sequence);
            for item in batch
                .witness
                .take()
                .into_iter()
                .flat_map(|witness| witness.items)
            {
                let descriptions = witnessed
                    .entry(item.sequence)
                    .or_insert_with(|| Vec::with_capacity(1));
                descriptions.push(WitnessedBatch {
                    epoch,
                    witness_sequence: sequence,
                    item,
                });
            }
            let start = epoch_starts.entry(epoch).or_insert(sequence);
            *start = sequence.min(*start);
            let same_sequence = batches
                .entry(sequence)
                .or_insert_with(|| Vec::with_capacity(1));
            same_sequence.push(batch);
        }
        let oldest_segment = segments
            .iter()
            .filter_map(ScannedSegment::start)
            .min_by_key(|(first, _)| *first);
        let oldest_batch = batches
            .keys()
            .next()
            .copied()
            .map(|sequence| (sequence, None));
        let (sequence, previous) = match (oldest_segment, oldest_batch) {
            (Some(oldest_segment), Some(oldest_batch)) if oldest_batch.0 < oldest_segment.0 => {
                oldest_batch
            }
            (Some(oldest_segment), _) => oldest_segment,
            (None, oldest_batch) => oldest_batch.unwrap_or((first, Some(HeaderHash::ZERO))),
        };
        let epoch_max = epoch_starts.keys().next_back().copied().unwrap_or(0);
        let tail = ChainTail {
            sequence,
            previous,
            address: None,
        };
        Self {
            batches,
            witnessed,
            epoch_starts,
            segments,
            links: Vec::new(),
            tail,
            epoch: 0,
            epoch_max,
        }
    }

    fn run(mut self) -> Chain {
        while self.step() {}
        let cut_off = self
            .batches
            .range(self.tail.sequence..)
            .flat_map(|(_, batches)| batches);
        let cut_off = cut_off
            .filter(|batch| batch.header.recovery_epoch >= self.epoch)
            .map(|batch| (batch.header.sequence, batch.extent()))
            .collect();
        Chain {
            links: self.links,
            tail: self.tail,
            cut_off,
            epoch_max: self.epoch_max,
        }
    }

    /// Advances the walk past the next batch or gap. Returns `false` at the end of the log.
    fn step(&mut self) -> bool {
        let sequence = self.tail.sequence;
        match self.take_next_batch(sequence) {
            Some(batch) if batch.is_intact => self.keep(batch),
            Some(batch) if self.is_covered(sequence) => self.keep_damaged(batch),
            None if self.is_covered(sequence) => match self.next_after_freed_segments(sequence) {
                Some((next, previous)) => {
                    (self.tail.sequence, self.tail.previous) = (next, previous);
                }
                None => self.skip_lost(sequence),
            },
            Some(torn) if mutant::is(Mutant::TornTailKept) => self.keep_damaged(torn),
            Some(torn) => {
                self.batches.entry(sequence).or_default().push(torn);
                return false;
            }
            None => return false,
        }
        true
    }

    /// Removes and returns the batch that continues the log at `sequence`. The batch must chain to the previous header,
    /// match any hash that is recorded for it, and be neither dead nor of an earlier epoch than `self.epoch`. If
    /// several batches qualify, the greatest epoch wins.
    fn take_next_batch(&mut self, sequence: u64) -> Option<FoundBatch> {
        let witnessed = self.recorded_hash(sequence);
        let (previous, epoch) = (self.tail.previous, self.epoch);
        let candidates = self.batches.get(&sequence)?;
        let fits = |batch: &FoundBatch| {
            batch.header.recovery_epoch >= epoch
                && previous.is_none_or(|previous| previous == batch.header.previous_hash)
                && witnessed.is_none_or(|hash| hash == batch.hash)
                && !self.is_dead(batch)
        };
        let best = candidates
            .iter()
            .enumerate()
            .filter(|(_, batch)| fits(batch));
        let (at, _) = best.max_by_key(|(_, batch)| (batch.header.recovery_epoch, batch.hash))?;
        Some(self.batches.get_mut(&sequence)?.swap_remove(at))
    }

    fn is_dead(&self, batch: &FoundBatch) -> bool {
        self.is_dead_at(batch.header.recovery_epoch, batch.header.sequence)
    }

    /// Returns whether a batch with this epoch and sequence is dead: a later epoch wrote the same or a lower sequence.
    fn is_dead_at(&self, epoch: u64, sequence: u64) -> bool {
        let later = self.epoch_starts.range(epoch + 1..);
        later
            .map(|(_, start)| *start)
            .any(|start| start <= sequence)
    }

    /// Returns the batches after `sequence` that can prove it durable: those of the current or a later epoch that are
    /// not dead.
    fn proving_batches(&self, sequence: u64) -> impl Iterator<Item = &FoundBatch> {
        let later = self
            .batches
            .range(sequence + 1..)
            .flat_map(|(_, batches)| batches);
        later.filter(|batch| batch.header.recovery_epoch >= self.epoch && !self.is_dead(batch))
    }

    /// Returns whether there is proof that batch `sequence` was durable. The module documentation lists the proofs.
    fn is_covered(&self, sequence: u64) -> bool {
        self.full_segments()
            .any(|full| full.last_sequence >= sequence)
            || self.proving_batches(sequence).any(|batch| {
                let implied_durable = batch.header.sequence.saturating_sub(IN_FLIGHT_WINDOW);
                batch.header.durable_sequence.max(implied_durable) >= sequence
            })
    }

    fn full_segments(&self) -> impl Iterator<Item = FullSegment> {
        self.segments
            .iter()
            .filter_map(|segment| segment.entry.full)
    }

    /// Returns the hash that the header of batch `sequence` must have, if the manifest or a witness records it.
    fn recorded_hash(&self, sequence: u64) -> Option<HeaderHash> {
        let by_manifest = self
            .full_segments()
            .find(|full| full.last_sequence == sequence);
        let by_manifest = by_manifest.map(|full| full.last_hash);
        by_manifest.or_else(|| self.witness_item(sequence).map(|item| item.hash))
    }

    /// Returns the description of batch `sequence` from the newest witness in a batch that is not dead.
    fn witness_item(&self, sequence: u64) -> Option<&WitnessItem> {
        let witnessed = self.witnessed.get(&sequence)?.iter().filter(|witnessed| {
            let WitnessedBatch {
                epoch,
                witness_sequence,
                ..
            } = witnessed;
            *epoch >= self.epoch
                && *witness_sequence > sequence
                && !self.is_dead_at(*epoch, *witness_sequence)
        });
        witnessed
            .max_by_key(|witnessed| (witnessed.epoch, witnessed.witness_sequence))
            .map(|witnessed| &witnessed.item)
    }

    /// Checks whether batch `sequence` is absent because its segment was freed. If so, returns the `start` of the
    /// segment in which the log continues.
    ///
    /// A segment counts as freed only if a full segment in the manifest ends directly before `sequence`, and no other
    /// listed segment could have held the absent batches.
    fn next_after_freed_segments(&self, sequence: u64) -> Option<(u64, Option<HeaderHash>)> {
        let follows_full_segment = self
            .full_segments()
            .any(|full| full.last_sequence + 1 == sequence);
        let is_in_full_segment = self
            .full_segments()
            .any(|full| (full.first_sequence..=full.last_sequence).contains(&sequence));
        if !follows_full_segment || is_in_full_segment {
            return None;
        }
        let starts = || self.segments.iter().filter_map(ScannedSegment::start);
        let later_starts = starts().filter(|(first, _)| *first > sequence);
        let next = later_starts.min_by_key(|(first, _)| *first)?;
        // A segment with unknown contents might have held the absent batches. This is ruled out if the next segment is
        // marked as full. Segments are marked in the order of their use, so an unmarked one was then used later, or
        // never.
        let is_next_full = self
            .full_segments()
            .any(|full| full.first_sequence == next.0);
        if !is_next_full
            && self
                .segments
                .iter()
                .any(ScannedSegment::has_unknown_contents)
        {
            return None;
        }
        let mut between = self.batches.range(sequence..next.0);
        let is_freed = starts().all(|(first, _)| first != sequence)
            && between.all(|(_, batches)| batches.iter().all(|batch| self.is_dead(batch)));
        is_freed.then_some(next)
    }

    /// Appends `batch` to the chain.
    fn keep(&mut self, batch: FoundBatch) {
        let (sequence, epoch) = (batch.header.sequence, batch.header.recovery_epoch);
        assert!(
            sequence == self.tail.sequence && epoch >= self.epoch,
            "batch {sequence} of epoch {epoch} kept at {}, in epoch {}",
            self.tail.sequence,
            self.epoch
        );
        self.epoch = batch.header.recovery_epoch;
        self.tail = ChainTail {
            sequence: batch.header.sequence + 1,
            previous: Some(batch.hash),
            address: Some((batch.header.segment, batch.end())),
        };
        self.links.push(Link::Kept(batch));
    }

    /// Appends a damaged batch to the chain. If its directory is damaged and a witness has a copy, appends a
    /// `Link::Lost` instead. Recovery then reads the batch again, using that copy.
    fn keep_damaged(&mut self, batch: FoundBatch) {
        let item = match batch.has_directory {
            true => None,
            false => self.witness_item(batch.header.sequence).cloned(),
        };
        self.keep(batch);
        if let Some(item) = item {
            self.links.pop();
            self.links.push(Link::Lost {
                first: item.sequence,
                sequence: item.sequence,
                item: Some(item),
            });
        }
    }

    /// Appends a `Link::Lost` that starts at sequence `first`, and advances the walk past it.
    fn skip_lost(&mut self, first: u64) {
        let item = self.witness_item(first).cloned();
        // If no witness describes batch `first`, and the whole gap is covered, skip it at once. The gap ends before the
        // next sequence that a batch, a witness or a segment mentions.
        let next_known = [
            self.batches
                .range(first + 1..)
                .next()
                .map(|(next, _)| *next),
            self.witnessed
                .range(first + 1..)
                .next()
                .map(|(next, _)| *next),
            self.segments
                .iter()
                .filter_map(ScannedSegment::start)
                .map(|(next, _)| next)
                .filter(|next| *next > first)
                .min(),
            self.full_segments()
                .map(|full| full.last_sequence)
                .filter(|last| *last > first)
                .min(),
        ];
        let last = next_known
            .into_iter()
            .flatten()
            .min()
            .map_or(first, |next| next - 1);
        let sequence = match item.is_none() && self.is_covered(last) {
            true => last,
            false => first,
        };
        self.epoch = item.as_ref().map_or(self.epoch, |item| item.recovery_epoch);
        self.tail = ChainTail {
            sequence: sequence + 1,
            previous: item.as_ref().map(|item| item.hash),
            address: item
                .as_ref()
                .map(|item| (item.segment, item.offset + item.length)),
        };
        self.links.push(Link::Lost {
            first,
            sequence,
            item,
        });
    }
}

#[cfg(test)]
#[path = "chain_tests.rs"]
mod tests;
