//! Decides how each segment is used after the restart: which hold the log, which are spares, and which are not touched.

use crate::storage::contents;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::{FullSegment, SegmentEntry};
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::recovery::analysis::chain::{Chain, Link, ScannedSegment, SegmentCondition};
use crate::storage::recovery::restarting::files::LogFiles;
use std::collections::{BTreeMap, BTreeSet};

/// How each segment is used from now on.
#[derive(Clone, Debug, Default)]
pub(crate) struct SegmentRoles {
    /// Segments with batches: first and last sequence, lost ones included, and the hash of the last header.
    pub(crate) used: Vec<(SegmentName, u64, u64, HeaderHash)>,
    /// Segments that can be written to.
    pub(crate) spares: Vec<SegmentName>,
    /// Segments that may have held lost data. They are not touched.
    pub(crate) held: Vec<SegmentEntry>,
    /// One of the held segments may have held batches, and nothing shows which.
    pub(crate) has_unidentified_loss: bool,
    /// From this batch on, the end of the log is lost. These batches count as part of the segment where the log
    /// continues.
    lost_from: Option<u64>,
}

impl SegmentRoles {
    /// Can the log continue in this segment? That is possible only in the segment that was used last.
    pub(crate) fn is_last_used(&self, segment: SegmentName) -> bool {
        self.used.last().is_some_and(|(name, ..)| *name == segment)
    }

    /// The log continues in `segment` with this batch.
    pub(crate) fn extend(&mut self, segment: SegmentName, sequence: u64, hash: HeaderHash) {
        match self.used.last_mut().filter(|(name, ..)| *name == segment) {
            Some((_, _, last, last_hash)) => (*last, *last_hash) = (sequence, hash),
            None => {
                let first = self.lost_from.unwrap_or(sequence);
                self.used.push((segment, first, sequence, hash));
            }
        }
    }

    /// Opens the used segments for the log. The last one now contains the restart batch.
    pub(crate) async fn open_used<D: Disk>(
        &self,
        log: &LogFiles<D>,
        is_held: bool,
        cancelling_segments: &BTreeSet<u32>,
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
                is_held,
                has_cancellations: cancelling_segments.contains(&name.number)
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

/// The range of batches that a segment held when the log was whole, including lost ones at its ends. If the manifest
/// named only the kept batches, the next recovery would assume that the lost ones were in freed segments.
struct BatchSpan {
    first: u64,
    last: u64,
    last_hash: HeaderHash,
    is_kept: bool,
}

/// The spans of all segments with known batches. Lost batches without a known segment are counted as part of the
/// segment after them. If they are at the end of the log, the first of them is returned separately.
fn spans(chain: &Chain) -> (BTreeMap<SegmentName, BatchSpan>, Option<u64>) {
    let mut spans: BTreeMap<SegmentName, BatchSpan> = BTreeMap::new();
    let mut lost_from = None;
    for link in &chain.links {
        let sequence = link.sequence();
        let Some((name, hash)) = link.segment_and_hash() else {
            let first = match link {
                Link::Lost { first, .. } => *first,
                Link::Kept(_) => sequence,
            };
            lost_from.get_or_insert(first);
            continue;
        };
        let span = spans.entry(name).or_insert(BatchSpan {
            first: lost_from.unwrap_or(sequence),
            last: sequence,
            last_hash: hash,
            is_kept: false,
        });
        (span.last, span.last_hash) = (sequence, hash);
        span.is_kept |= link.kept().is_some();
        lost_from = None;
    }
    (spans, lost_from)
}

impl BatchSpan {
    /// Extends the span by what the manifest says about the segment.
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

/// Decides which segments hold the log, which can be written to, and which must not be touched.
pub(crate) fn assign(chain: &Chain, live: &[ScannedSegment]) -> SegmentRoles {
    let (mut spans, lost_from) = spans(chain);
    let is_damaged = chain.links.iter().any(|link| link.kept().is_none());
    let mut roles = SegmentRoles {
        lost_from,
        ..SegmentRoles::default()
    };
    for segment in live {
        let entry = segment.entry;
        let may_be_written = match segment.condition {
            SegmentCondition::Written | SegmentCondition::Spare => entry.full.is_none(),
            SegmentCondition::Torn => entry.full.is_none() && !is_damaged,
            SegmentCondition::Unreadable
            | SegmentCondition::UnreadableSpare
            | SegmentCondition::Missing => false,
        };
        let span = spans.remove(&entry.name);
        match span.map(|span| span.widened(entry.full)) {
            // The records of a batch with a bad header or directory may all be good, and in use.
            Some(span) if span.is_kept || segment.condition == SegmentCondition::Written => {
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
