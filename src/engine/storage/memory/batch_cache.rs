//! Keeps recently written batches in memory, so that followers and machines can be served without reading the disk.
//!
//! When the kept batches exceed their limit, the oldest are dropped, but only after they are durable. Slices lent from
//! a dropped batch stay readable, because they keep its block.

use crate::storage::batches::open_batch::{NO_RUN, OpenBatch, SealedBatch};
use crate::storage::device::block::Slice;
use crate::storage::format::directory::Run;
use crate::storage::memory::index::IndexItem;
use margay_types::Index;
use std::collections::VecDeque;

/// A sealed batch.
#[derive(Debug)]
struct CachedBatch {
    sequence: u64,
    bytes: Slice,
    runs: Vec<Run>,
    next_runs: Vec<u32>,
}

/// The newest sealed batches, with consecutive sequences.
#[derive(Debug, Default)]
pub(crate) struct BatchCache {
    batches: VecDeque<CachedBatch>,
    cached_bytes: usize,
}

impl BatchCache {
    /// Adds a batch that was submitted.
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

    /// Number of runs in the newest batch. The next one probably has about as many.
    pub(crate) fn newest_runs(&self) -> usize {
        self.batches.back().map_or(0, |batch| batch.runs.len())
    }

    /// Bytes of all kept batches.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes
    }

    /// Drops the oldest batch if its write has returned. Returns whether it did.
    pub(crate) fn evict_oldest(&mut self, durable: u64) -> bool {
        let Some(oldest) = self.batches.pop_front_if(|batch| batch.sequence <= durable) else {
            return false;
        };
        self.cached_bytes -= oldest.bytes.len();
        true
    }

    /// Gives access to the entries of a batch, if it is in memory.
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

/// Lends entries of a batch in memory, sealed or open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchLender<'a> {
    runs: &'a [Run],
    next_runs: &'a [u32],
    bytes: BatchBytes<'a>,
}

impl<'a> BatchLender<'a> {
    /// Lends from a batch that still takes records.
    pub(crate) fn open(batch: &'a OpenBatch) -> Self {
        Self {
            runs: batch.runs(),
            next_runs: batch.next_runs(),
            bytes: BatchBytes::Open(batch),
        }
    }

    /// Adds the wanted entries of an item to `lent`, as far as its limit allows. `wanted` is the first and the last
    /// index. Returns whether there may be more.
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
                let whole = self.bytes.lend(run.offset, run.bytes);
                if first <= run.first && run.last() <= last && lent.has_space_for(run) {
                    lent.add(whole);
                    lent.last = run.last();
                } else {
                    let skipped = first.since(run.first);
                    let count = last.min(run.last()).since(run.first.plus(skipped)) + 1;
                    if !lent.take(&whole, run.first, skipped, count) {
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

/// Entries of a group, lent from memory. The records are in index order.
#[derive(Clone, Debug)]
pub struct CachedEntries {
    /// Nearly always there is only one piece. It is stored here to avoid an allocation.
    first: Option<Slice>,
    others: Vec<Slice>,
    /// Bytes of all pieces.
    pub bytes: usize,
    /// Index of the last lent entry.
    pub last: Index,
    bytes_max: usize,
}

impl CachedEntries {
    pub(crate) fn new(before: Index, bytes_max: usize) -> Self {
        Self {
            first: None,
            others: Vec::new(),
            bytes: 0,
            last: before,
            bytes_max,
        }
    }

    /// The pieces, in order. Each consists of whole records.
    pub fn pieces(&self) -> impl Iterator<Item = &Slice> {
        self.first.iter().chain(&self.others)
    }

    /// The records, in order.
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

    /// Do all records of the run fit? As in `take`, a single record always fits if it is the first.
    fn has_space_for(&self, run: &Run) -> bool {
        let is_first_and_only = self.bytes == 0 && run.count == 1;
        is_first_and_only || self.bytes + run.bytes as usize <= self.bytes_max
    }

    /// Adds `count` records of a run, after skipping `skipped`. The run starts with entry `run_first`. The first record
    /// is added whatever its size, because otherwise a large entry would wait forever. Returns whether all were added.
    fn take(&mut self, run: &Slice, run_first: Index, skipped: u64, count: u64) -> bool {
        let start = (0..skipped).fold(0, |at, _| at + size_at(run, at));
        let mut end = start;
        for number in 0..count {
            let size = size_at(run, end);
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
            Some(_) => self.others.push(piece),
        }
    }
}

/// Bytes of the record at offset `at`. The memory is our own, so the record is not checked.
fn size_at(run: &Slice, at: usize) -> usize {
    let length = run
        .get(at + 4..at + 7)
        .expect("a run consists of whole records");
    let length = length
        .iter()
        .rev()
        .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    crate::storage::format::record::record_bytes(length)
}
