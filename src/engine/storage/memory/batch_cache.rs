//! Keeps recently written batches in memory, so that entries can be applied and sent to followers without reading the
//! disk. A *batch* is one disk write of the log, and is numbered by its *sequence*. It is *open* while it accepts
//! records, and *sealed* when it is submitted to the disk.
//!
//! Entries are *lent*: the caller gets reference-counted slices that share the batch's memory.
//!
//! A batch lists its records in *runs*. A run of entries has consecutive indexes of one group and term. An `IndexItem`
//! describes consecutive entries of one group and term in one batch, which may be spread over several runs. These runs
//! form a linked list that starts at `IndexItem::first_run` and continues through `next_runs`.
//!
//! To free memory, the log evicts the oldest batches, but only after they are durable. Slices of an evicted batch stay
//! readable, because they keep its memory alive.

use crate::storage::batches::open_batch::{NO_RUN, OpenBatch, SealedBatch};
use crate::storage::device::block::Slice;
use crate::storage::format::directory::Run;
use crate::storage::memory::index::IndexItem;
use margay_types::Index;
use std::collections::VecDeque;

/// A batch that has been submitted to the disk.
#[derive(Debug)]
struct CachedBatch {
    sequence: u64,
    bytes: Slice,
    runs: Vec<Run>,
    /// For each run, the position in `runs` of the next run in its linked list, or `NO_RUN`.
    next_runs: Vec<u32>,
}

/// The most recently submitted batches, with consecutive sequence numbers.
#[derive(Debug, Default)]
pub(crate) struct BatchCache {
    batches: VecDeque<CachedBatch>,
    cached_bytes: usize,
}

impl BatchCache {
    /// Adds a batch that is being submitted. Moves the runs out of `sealed`.
    pub(crate) fn push(&mut self, sealed: &mut SealedBatch) {
        let newest = self.batches.back().map(|batch| batch.sequence);
        assert!(
            newest.is_none_or(|newest| newest + 1 == sealed.item.sequence),
            "batch {} is kept behind {newest:?}",
            sealed.item.sequence
        );
        self.cached_bytes += sealed.bytes.len();
        self.batches.push_back(CachedBatch {
            sequence: sealed.item.sequence,
            bytes: sealed.bytes.clone(),
            runs: std::mem::take(&mut sealed.runs),
            next_runs: std::mem::take(&mut sealed.next_runs),
        });
    }

    /// Returns the number of runs in the newest batch, as an estimate for the next batch.
    pub(crate) fn newest_run_count(&self) -> usize {
        self.batches.back().map_or(0, |batch| batch.runs.len())
    }

    /// Returns the total size of the cached batches.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Evicts the oldest batch if it is durable. `durable` is the sequence of the newest durable batch. Returns whether
    /// a batch was evicted.
    pub(crate) fn evict_oldest(&mut self, durable: u64) -> bool {
        let Some(oldest) = self.batches.pop_front_if(|batch| batch.sequence <= durable) else {
            return false;
        };
        self.cached_bytes -= oldest.bytes.len();
        true
    }

    /// Returns a lender for the entries of batch `sequence`, if that batch is cached.
    pub(crate) fn lender(&self, sequence: u64) -> Option<BatchLender<'_>> {
        let oldest = self.batches.front()?.sequence;
        let at = usize::try_from(sequence.checked_sub(oldest)?).ok()?;
        let batch = self.batches.get(at)?;
        let bytes = BatchBytes::Sealed(&batch.bytes);
        Some(BatchLender {
            runs: &batch.runs,
            next_runs: &batch.next_runs,
            bytes,
        })
    }
}

/// The memory from which a batch's bytes are lent.
#[derive(Clone, Copy, Debug)]
enum BatchBytes<'a> {
    Sealed(&'a Slice),
    Open(&'a OpenBatch),
}

impl BatchBytes<'_> {
    fn lend(&self, offset: u32, bytes: u32) -> Slice {
        match self {
            Self::Sealed(slice) => slice.part(offset as usize..offset as usize + bytes as usize),
            Self::Open(batch) => batch.lend(offset, bytes),
        }
    }
}

/// Lends entries from a batch in memory, whether or not the batch has been submitted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLender<'a> {
    runs: &'a [Run],
    next_runs: &'a [u32],
    bytes: BatchBytes<'a>,
}

impl<'a> BatchLender<'a> {
    /// Creates a lender for a batch that has not been submitted yet.
    pub(crate) fn for_open_batch(batch: &'a OpenBatch) -> Self {
        Self {
            runs: batch.runs(),
            next_runs: batch.next_runs(),
            bytes: BatchBytes::Open(batch),
        }
    }

    /// Adds to `lent` those entries of `item` that are in the inclusive range `wanted`.
    ///
    /// Returns `true` if the caller should continue with the next item. Returns `false` if the last wanted entry has
    /// been added, or if the next entry would exceed the size limit of `lent`.
    pub(crate) fn lend(
        &self,
        item: &IndexItem,
        wanted: (Index, Index),
        lent: &mut CachedEntries,
    ) -> bool {
        let (first, last) = (wanted.0.max(item.first), wanted.1.min(item.last));
        let mut at = item.first_run;
        while at != NO_RUN {
            let Some(run) = self.runs.get(at as usize) else {
                unreachable!("run {at} of a batch with {}", self.runs.len())
            };
            if run.first > last {
                break;
            }
            if run.last() >= first {
                let run_slice = self.bytes.lend(run.offset, run.bytes);
                if first <= run.first && run.last() <= last && lent.has_space_for(run) {
                    lent.add(run_slice);
                    lent.last = run.last();
                } else {
                    let skipped = first.since(run.first);
                    let count = last.min(run.last()).since(run.first.plus(skipped)) + 1;
                    if !lent.add_records(&run_slice, run.first, skipped, count) {
                        return false;
                    }
                }
            }
            at = self.next_runs.get(at as usize).copied().unwrap_or(NO_RUN);
        }
        assert!(
            lent.last >= wanted.0,
            "entry {} is in no run of its batch",
            wanted.0
        );
        lent.last < wanted.1
    }
}

/// Entries of one group, in index order. They are held in *pieces*, slices that share the memory of the log's cached
/// writes.
#[derive(Clone, Debug)]
pub struct CachedEntries {
    /// The first piece. It is stored inline to avoid an allocation, because it is nearly always the only piece.
    first: Option<Slice>,
    later_pieces: Vec<Slice>,
    /// The total size of the entries, in bytes.
    pub bytes: usize,
    /// The index of the last entry.
    pub last: Index,
    /// The size limit for `bytes`. Only a single oversized entry may exceed it.
    bytes_max: usize,
}

impl CachedEntries {
    /// Creates an empty list of entries. `before` is the index that precedes the first wanted entry.
    pub(crate) fn new(before: Index, bytes_max: usize) -> Self {
        Self {
            first: None,
            later_pieces: Vec::new(),
            bytes: 0,
            last: before,
            bytes_max,
        }
    }

    /// Returns the pieces, in order. Each piece consists of complete records.
    pub fn pieces(&self) -> impl Iterator<Item = &Slice> {
        self.first.iter().chain(&self.later_pieces)
    }

    /// Parses the records, and returns them in order.
    pub fn records(
        &self,
    ) -> impl Iterator<
        Item = Result<
            crate::storage::format::record::RecordView<'_>,
            crate::storage::format::record::RecordError,
        >,
    > {
        self.pieces()
            .flat_map(|piece| crate::storage::format::record::records(piece))
    }

    /// Returns whether all records of `run` fit within the size limit. If `self` is empty, a run of one record fits
    /// regardless of its size.
    fn has_space_for(&self, run: &Run) -> bool {
        let is_first_and_only = self.bytes == 0 && run.count == 1;
        is_first_and_only || self.bytes + run.bytes as usize <= self.bytes_max
    }

    /// Skips `skipped` records of `run`, and adds up to `count` records after them. `run_first` is the index of the
    /// run's first entry. Returns whether all `count` records fitted within the size limit.
    ///
    /// The very first record is added regardless of its size. Otherwise an entry that exceeds the limit could never be
    /// returned.
    fn add_records(&mut self, run: &Slice, run_first: Index, skipped: u64, count: u64) -> bool {
        let start = (0..skipped).fold(0, |at, _| at + record_size_at(run, at));
        let mut end = start;
        for number in 0..count {
            let size = record_size_at(run, end);
            let taken = self.bytes + (end - start);
            if taken > 0 && taken + size > self.bytes_max {
                if end > start {
                    self.add(run.part(start..end));
                }
                return false;
            }
            end += size;
            self.last = run_first.plus(skipped + number);
        }
        self.add(run.part(start..end));
        true
    }

    fn add(&mut self, piece: Slice) {
        self.bytes += piece.len();
        match &self.first {
            None => self.first = Some(piece),
            Some(_) => self.later_pieces.push(piece),
        }
    }
}

/// Returns the total size of the record at offset `at` of `run`. Bytes 4 to 6 of a record hold the length of its
/// payload, in little-endian order. The checksum is not verified, because the bytes were not read from disk.
fn record_size_at(run: &Slice, at: usize) -> usize {
    let length = run
        .get(at + 4..at + 7)
        .expect("a run consists of whole records");
    let length = length
        .iter()
        .rev()
        .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    crate::storage::format::record::record_bytes(length)
}
