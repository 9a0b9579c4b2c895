//! Decides which of the batches found are the log, where damage begins, and where the log ends.
//!
//! The walk goes from sequence to sequence, wherever the batches are stored:
//!
//! ```text
//!   at sequence s, after the header with hash h, in epoch e
//!     a batch s that chains to h, of epoch >= e  ── whole ────────────────> keep it, go to s + 1
//!        (of several, the greatest epoch)        ── damaged, s covered ───> keep the good records, go to s + 1
//!                                                ── damaged, uncovered ──> torn: cut here
//!     none ── s covered, segments were freed ────> continue at the start of the next segment
//!          ── s covered ─────────────────────────> lost: step over it, with the help of a witness if there is one
//!          ── uncovered ─────────────────────────> the log ends here
//! ```
//!
//! *Covered* means that the batch was durable. There are three proofs. A later batch, of the same life or a later one,
//! has a durable sequence of at least `s` in its header. Or a later batch is so far ahead that it was only written
//! after `s` had left the in-flight window. Or the manifest lists a full segment whose last batch is `s` or a later
//! one.
//!
//! A batch is *dead* if a later life wrote at or before its sequence. Epochs never decrease along the log. So batches
//! after a cut never come back, even if the restart batch that cut them is damaged.

use crate::limits::WITNESSED_BATCHES_MAX;
use crate::storage::format::log_manifest::{FullSegment, SegmentEntry};
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::segment::SegmentHeader;
use crate::storage::format::witness::WitnessItem;
use crate::storage::recovery::reading::scan::{Extent, FoundBatch};
use margay_types::mutant::{self, Mutant};
use std::collections::BTreeMap;

/// A segment of the manifest's live set, with what the manifest and the file say about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScannedSegment {
    /// The segment's entry in the manifest.
    pub entry: SegmentEntry,
    /// The segment's header, if it is good and has the expected number and generation.
    pub(crate) header: Option<SegmentHeader>,
    /// What the file looks like.
    pub condition: SegmentCondition,
}

/// What the file of a live segment looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentCondition {
    /// It has a header or batches of this generation.
    Written,
    /// It looks like a spare: blank, or with the header of an earlier generation.
    Spare,
    /// Its header is bad, and it has no batches. Either its first write was torn, or everything in it is lost.
    Torn,
    /// Parts of it cannot be read, and the rest has no batches.
    Unreadable,
    /// Parts of it cannot be read, but it starts like a spare. It was never used, and must not be used.
    UnreadableSpare,
    /// It is missing or too short. Segments are listed only when they are complete, so its batches are lost.
    Missing,
}

impl ScannedSegment {
    /// May the segment have held batches of which there is no trace?
    pub(crate) fn is_suspect(&self) -> bool {
        match self.condition {
            SegmentCondition::Torn | SegmentCondition::Unreadable | SegmentCondition::Missing => {
                self.entry.full.is_none() && self.header.is_none()
            }
            SegmentCondition::Written
            | SegmentCondition::Spare
            | SegmentCondition::UnreadableSpare => false,
        }
    }

    /// Sequence of the first batch, and the hash that it chains to, as far as they are known.
    fn start(&self) -> Option<(u64, Option<HeaderHash>)> {
        let header = self
            .header
            .map(|header| (header.first_sequence, Some(header.previous)));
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

/// The most batches that can be in flight at once, including an idle witness. A batch this far after another was only
/// written when the other was durable.
pub(crate) const IN_FLIGHT_WINDOW: u64 = WITNESSED_BATCHES_MAX as u64;

/// One batch of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// The batch was found. Some of its records may be damaged.
    Kept(FoundBatch),
    /// The batch was durable but cannot be read. Only a witness may describe it.
    Lost {
        /// Sequence of the first of them.
        first: u64,
        /// Sequence of the last of them.
        sequence: u64,
        /// Place, header hash and directory of the batch, if a witness is left.
        item: Option<WitnessItem>,
    },
}

impl Link {
    /// Sequence of the batch.
    pub(crate) fn sequence(&self) -> u64 {
        match self {
            Self::Kept(batch) => batch.header.sequence,
            Self::Lost { sequence, .. } => *sequence,
        }
    }

    /// The segment and the header hash of the batch, if they are known.
    pub(crate) fn segment_and_hash(&self) -> Option<(SegmentName, HeaderHash)> {
        match self {
            Self::Kept(batch) => Some((batch.header.segment, batch.hash)),
            Self::Lost { item, .. } => item.as_ref().map(|item| (item.segment, item.hash)),
        }
    }

    /// The batch, if it was found.
    pub(crate) fn kept(&self) -> Option<&FoundBatch> {
        match self {
            Self::Kept(batch) => Some(batch),
            Self::Lost { .. } => None,
        }
    }
}

/// Where the log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ChainTail {
    /// Sequence of the next batch.
    pub(crate) sequence: u64,
    /// The hash that the next batch must chain to. Unknown if the last batch is lost and no witness describes it.
    pub(crate) previous: Option<HeaderHash>,
    /// Segment and offset of the end of the last batch. `None` if there is no batch, or its place is not known.
    pub(crate) address: Option<(SegmentName, u32)>,
}

/// The log as it was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// The batches of the log, in order.
    pub(crate) links: Vec<Link>,
    /// Where the log continues.
    pub(crate) tail: ChainTail,
    /// Sequence and place of each batch that was cut off. They belong to the last life and were never acknowledged.
    pub(crate) cut: Vec<(u64, Extent)>,
    /// The greatest epoch of all batches found, kept or not.
    pub(crate) epoch_max: u64,
}

/// Follows the log through all batches found. It starts at sequence `first` if neither the segments nor the batches
/// show another start.
pub(crate) fn follow(found: Vec<FoundBatch>, live: &[ScannedSegment], first: u64) -> Chain {
    ChainWalk::new(found, live, first).run()
}

/// How a later batch describes this one.
struct WitnessedBatch {
    epoch: u64,
    witness_sequence: u64,
    item: WitnessItem,
}

/// The walk along the batches, from the oldest to the end of the log.
struct ChainWalk<'a> {
    batches: BTreeMap<u64, Vec<FoundBatch>>,
    witnessed: BTreeMap<u64, Vec<WitnessedBatch>>,
    epoch_starts: BTreeMap<u64, u64>,
    live: &'a [ScannedSegment],
    links: Vec<Link>,
    tail: ChainTail,
    epoch: u64,
    epoch_max: u64,
}

impl<'a> ChainWalk<'a> {
    fn new(found: Vec<FoundBatch>, live: &'a [ScannedSegment], first: u64) -> Self {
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
            let there = batches
                .entry(sequence)
                .or_insert_with(|| Vec::with_capacity(1));
            there.push(batch);
        }
        let oldest = live
            .iter()
            .filter_map(ScannedSegment::start)
            .min_by_key(|(first, _)| *first);
        let headless = batches
            .keys()
            .next()
            .copied()
            .map(|sequence| (sequence, None));
        let (sequence, previous) = match (oldest, headless) {
            (Some(oldest), Some(headless)) if headless.0 < oldest.0 => headless,
            (Some(oldest), _) => oldest,
            (None, headless) => headless.unwrap_or((first, Some(HeaderHash::ZERO))),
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
            live,
            links: Vec::new(),
            tail,
            epoch: 0,
            epoch_max,
        }
    }

    fn run(mut self) -> Chain {
        while self.step() {}
        let cut = self
            .batches
            .range(self.tail.sequence..)
            .flat_map(|(_, batches)| batches);
        let cut = cut
            .filter(|batch| batch.header.recovery_epoch >= self.epoch)
            .map(|batch| (batch.header.sequence, batch.extent()))
            .collect();
        Chain {
            links: self.links,
            tail: self.tail,
            cut,
            epoch_max: self.epoch_max,
        }
    }

    /// Moves on by one batch. Returns false at the end of the log.
    fn step(&mut self) -> bool {
        let sequence = self.tail.sequence;
        match self.take_best(sequence) {
            Some(batch) if batch.is_intact => self.keep(batch),
            Some(batch) if self.is_covered(sequence) => self.keep_damaged(batch),
            None if self.is_covered(sequence) => match self.freed_until(sequence) {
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

    /// Takes the batch that continues the log at `sequence`. It must chain and be alive. Of several, the greatest epoch
    /// counts.
    fn take_best(&mut self, sequence: u64) -> Option<FoundBatch> {
        let witnessed = self.witnessed_hash(sequence);
        let (previous, epoch) = (self.tail.previous, self.epoch);
        let candidates = self.batches.get(&sequence)?;
        let fits = |batch: &FoundBatch| {
            batch.header.recovery_epoch >= epoch
                && previous.is_none_or(|previous| previous == batch.header.previous)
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
        self.is_overwritten(batch.header.recovery_epoch, batch.header.sequence)
    }

    /// Did a later life write at or before this sequence?
    fn is_overwritten(&self, epoch: u64, sequence: u64) -> bool {
        let later = self.epoch_starts.range(epoch + 1..);
        later
            .map(|(_, start)| *start)
            .any(|start| start <= sequence)
    }

    /// Batches after `sequence` that belong to the current life of the log or to a later one.
    fn evidence(&self, sequence: u64) -> impl Iterator<Item = &FoundBatch> {
        let later = self
            .batches
            .range(sequence + 1..)
            .flat_map(|(_, batches)| batches);
        later.filter(|batch| batch.header.recovery_epoch >= self.epoch && !self.is_dead(batch))
    }

    fn is_covered(&self, sequence: u64) -> bool {
        self.full().any(|full| full.last_sequence >= sequence)
            || self.evidence(sequence).any(|batch| {
                let sent_behind = batch.header.sequence.saturating_sub(IN_FLIGHT_WINDOW);
                batch.header.durable_sequence.max(sent_behind) >= sequence
            })
    }

    fn full(&self) -> impl Iterator<Item = FullSegment> {
        self.live.iter().filter_map(|segment| segment.entry.full)
    }

    /// The hash that the batch's header must have, if the manifest or a witness contains it.
    fn witnessed_hash(&self, sequence: u64) -> Option<HeaderHash> {
        let by_manifest = self.full().find(|full| full.last_sequence == sequence);
        let by_manifest = by_manifest.map(|full| full.last_hash);
        by_manifest.or_else(|| self.witness_item(sequence).map(|item| item.hash))
    }

    /// The description of the batch in the latest witness.
    fn witness_item(&self, sequence: u64) -> Option<&WitnessItem> {
        let witnessed = self.witnessed.get(&sequence)?.iter().filter(|witnessed| {
            let WitnessedBatch {
                epoch,
                witness_sequence,
                ..
            } = witnessed;
            *epoch >= self.epoch
                && *witness_sequence > sequence
                && !self.is_overwritten(*epoch, *witness_sequence)
        });
        witnessed
            .max_by_key(|witnessed| (witnessed.epoch, witnessed.witness_sequence))
            .map(|witnessed| &witnessed.item)
    }

    /// If the segments with `sequence` were freed, returns where the log continues. That requires that the manifest
    /// names the last batch before them, and that every other live segment is accounted for.
    fn freed_until(&self, sequence: u64) -> Option<(u64, Option<HeaderHash>)> {
        let is_behind_full = self.full().any(|full| full.last_sequence + 1 == sequence);
        let is_listed = self
            .full()
            .any(|full| (full.first_sequence..=full.last_sequence).contains(&sequence));
        if !is_behind_full || is_listed {
            return None;
        }
        let starts = || self.live.iter().filter_map(ScannedSegment::start);
        let behind = starts().filter(|(first, _)| *first > sequence);
        let next = behind.min_by_key(|(first, _)| *first)?;
        // The manifest lists full segments in the order of their use. A segment without that entry was used after all
        // of them, or never.
        let is_next_listed = self.full().any(|full| full.first_sequence == next.0);
        if !is_next_listed && self.live.iter().any(ScannedSegment::is_suspect) {
            return None;
        }
        let mut between = self.batches.range(sequence..next.0);
        let is_gone = starts().all(|(first, _)| first != sequence)
            && between.all(|(_, batches)| batches.iter().all(|batch| self.is_dead(batch)));
        is_gone.then_some(next)
    }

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

    /// If the directory of the batch is damaged, uses the copy in a witness, if there is one.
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

    fn skip_lost(&mut self, first: u64) {
        let item = self.witness_item(first).cloned();
        // Nothing is known of the batches up to the next one that a batch, a witness or a segment names.
        let known = [
            self.batches
                .range(first + 1..)
                .next()
                .map(|(next, _)| *next),
            self.witnessed
                .range(first + 1..)
                .next()
                .map(|(next, _)| *next),
            self.live
                .iter()
                .filter_map(ScannedSegment::start)
                .map(|(next, _)| next)
                .filter(|next| *next > first)
                .min(),
            self.full()
                .map(|full| full.last_sequence)
                .filter(|last| *last > first)
                .min(),
        ];
        let last = known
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
