//! Decides how each segment (file) of the log is used after a restart.
//!
//! The log is a series of *batches* (durable writes). A batch's number is called its *sequence*. The *manifest* is the
//! log's on-disk list of segments. Each segment gets one of three roles:
//!
//! * It is *used* if it contains batches of the log.
//! * It is a *spare* if it is unused and can safely be written.
//! * Otherwise it is *held*: it is unreadable, or may have contained data that is now lost. The restart leaves a held
//!   segment untouched.

use crate::storage::contents;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::{FullSegment, SegmentEntry};
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::recovery::analysis::chain::{Chain, Link, ScannedSegment, SegmentCondition};
use crate::storage::recovery::restarting::files::LogFiles;
use std::collections::{BTreeMap, BTreeSet};

/// The role of each segment after the restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentRoles {
    /// The used segments in log order, each as `(name, first sequence, last sequence, hash of the last batch's
    /// header)`. The range of sequences includes lost batches.
    pub(crate) used: Vec<(SegmentName, u64, u64, HeaderHash)>,
    /// Segments that can be written to.
    pub(crate) spares: Vec<SegmentName>,
    /// The unused segments that are unreadable, or may have contained data that is now lost.
    pub(crate) held: Vec<SegmentEntry>,
    /// Whether there is a held segment for which recovery could not tell which batches it contained, if any.
    pub(crate) has_unidentified_loss: bool,
    /// If the log ends with lost batches whose segment is unknown, the first of their sequences. `record_batch` starts
    /// the range of the next used segment there.
    first_lost: Option<u64>,
}

impl SegmentRoles {
    /// Returns whether `segment` is the most recently used segment. The log cannot continue in any other used segment.
    pub(crate) fn is_last_used(&self, segment: SegmentName) -> bool {
        self.used.last().is_some_and(|(name, ..)| *name == segment)
    }

    /// Records that the batch with this `sequence` and header `hash` was appended to `segment`.
    pub(crate) fn record_batch(&mut self, segment: SegmentName, sequence: u64, hash: HeaderHash) {
        match self.used.last_mut().filter(|(name, ..)| *name == segment) {
            Some((_, _, last, last_hash)) => (*last, *last_hash) = (sequence, hash),
            None => {
                let first = self.first_lost.unwrap_or(sequence);
                self.used.push((segment, first, sequence, hash));
            }
        }
    }

    /// Opens the used segments for the running log.
    ///
    /// `must_keep` forbids the log to free these segments for reuse, because a damaged replica may need them. It sets
    /// their flag `is_held`, which is unrelated to the role *held*.
    ///
    /// `with_cancellations` has the numbers of the segments in which a record, such as a truncation, cancels older
    /// records. The last used segment counts as such a segment too. It contains the record of this restart, which
    /// cancels leftover writes of the previous run.
    pub(crate) async fn open_used<D: Disk>(
        &self,
        log: &LogFiles<D>,
        must_keep: bool,
        with_cancellations: &BTreeSet<u32>,
    ) -> Result<Vec<contents::LiveSegment<D::File>>, StorageError> {
        let mut opened = Vec::new();
        for (name, first_sequence, last_sequence, last_hash) in self.used.iter().copied() {
            let file = log.open(name.number).await?;
            opened.push(contents::LiveSegment {
                name,
                file,
                first_sequence,
                last_sequence,
                last_hash,
                is_held: must_keep,
                has_cancellations: with_cancellations.contains(&name.number)
                    || self.is_last_used(name),
            });
        }
        Ok(opened)
    }

    /// Opens the spares for the log.
    pub(crate) async fn open_spares<D: Disk>(
        &self,
        log: &LogFiles<D>,
    ) -> Result<Vec<contents::SpareSegment<D::File>>, StorageError> {
        let mut opened = Vec::new();
        for name in self.spares.iter().copied() {
            opened.push(contents::SpareSegment {
                name,
                file: log.open(name.number).await?,
            });
        }
        Ok(opened)
    }
}

/// The range of batches that a segment contained before any damage, including lost batches at its ends.
///
/// The manifest must record this whole range. Otherwise the next recovery would miss the loss: it would assume that the
/// lost batches were in segments that the log has freed as no longer needed.
struct BatchSpan {
    first: u64,
    last: u64,
    last_hash: HeaderHash,
    /// Whether at least one of the segment's batches has survived.
    has_survivor: bool,
}

/// Returns two values:
///
/// * The span of each segment with known batches. If the segment of a lost batch is unknown, the batch is assigned to
///   the next known segment in the log.
/// * If the log ends with such lost batches, the sequence of the first of them.
fn spans(chain: &Chain) -> (BTreeMap<SegmentName, BatchSpan>, Option<u64>) {
    let mut spans: BTreeMap<SegmentName, BatchSpan> = BTreeMap::new();
    let mut first_lost = None;
    for link in &chain.links {
        let sequence = link.sequence();
        let Some((name, hash)) = link.segment_and_hash() else {
            let first = match link {
                Link::Lost { first, .. } => *first,
                Link::Kept(_) => sequence,
            };
            first_lost.get_or_insert(first);
            continue;
        };
        let span = spans.entry(name).or_insert(BatchSpan {
            first: first_lost.unwrap_or(sequence),
            last: sequence,
            last_hash: hash,
            has_survivor: false,
        });
        (span.last, span.last_hash) = (sequence, hash);
        span.has_survivor |= link.kept().is_some();
        first_lost = None;
    }
    (spans, first_lost)
}

impl BatchSpan {
    /// Widens the span to include `full`, the range that the manifest records for a full segment.
    fn widened(self, full: Option<FullSegment>) -> Self {
        let Some(full) = full else { return self };
        let (last, last_hash) =
            (full.last_sequence, full.last_hash).max((self.last, self.last_hash));
        Self {
            first: self.first.min(full.first_sequence),
            last,
            last_hash,
            ..self
        }
    }
}

/// Assigns a role to each segment in `scanned`, which describes all segments of the manifest. `chain` lists the batches
/// of the log, including lost ones.
pub(crate) fn assign_roles(chain: &Chain, scanned: &[ScannedSegment]) -> SegmentRoles {
    let (mut spans, first_lost) = spans(chain);
    let is_damaged = chain.links.iter().any(|link| link.kept().is_none());
    let mut roles = SegmentRoles {
        first_lost,
        ..SegmentRoles::default()
    };
    for segment in scanned {
        let entry = segment.entry;
        // Whether the segment may become a spare and be overwritten, if no batch of the log belongs to it.
        let may_be_written = match segment.condition {
            SegmentCondition::Written | SegmentCondition::Spare => entry.full.is_none(),
            SegmentCondition::Torn => entry.full.is_none() && !is_damaged,
            SegmentCondition::Unreadable
            | SegmentCondition::UnreadableSpare
            | SegmentCondition::Missing => false,
        };
        let span = spans.remove(&entry.name);
        match span.map(|span| span.widened(entry.full)) {
            // A written segment is used even if none of its batches has survived. A batch counts as lost if its header
            // or its list of records is damaged, but some of its records may still be intact and needed.
            Some(span) if span.has_survivor || segment.condition == SegmentCondition::Written => {
                roles
                    .used
                    .push((entry.name, span.first, span.last, span.last_hash));
            }
            Some(span) => roles.held.push(SegmentEntry {
                full: Some(FullSegment::new(span.first, span.last, span.last_hash)),
                ..entry
            }),
            None if may_be_written => roles.spares.push(entry.name),
            None => {
                roles.has_unidentified_loss |=
                    segment.condition != SegmentCondition::UnreadableSpare;
                roles.held.push(entry);
            }
        }
    }
    roles.used.sort_by_key(|(_, first, ..)| *first);
    roles
}
