//! Manages the end of the log: opens and closes batches, switches to the next segment (log file), and submits batches
//! to the disk.
//!
//! A *batch* holds the records of one disk write. The *open* batch accepts new records. A *full* batch accepts no more.
//! It waits for a *write slot*, because only a few writes may be in flight at a time.
//!
//! A segment holds written batches, then full batches, then the open batch. If the next batch does not fit, the log
//! switches to a *spare*: an empty, preallocated segment.
//!
//! A batch gets its segment and offset when it opens, because the in-memory index stores the addresses of entries as
//! soon as they are appended. If a batch fills up before a slot is free, the next batch opens directly after it.
//!
//! The exact size of the full batch is not known at that point, because it still lacks its *witness*. The witness is a
//! record that describes the earlier batches that have become durable, and is added when the batch is written. So the
//! log assumes the largest possible witness, and later pads the batch to the assumed length.

use crate::limits;
use crate::storage::batches::group_commit::WriteKind;
use crate::storage::batches::open_batch::{BatchPrefix, OpenBatch, SealContext};
use crate::storage::contents::LiveSegment;
use crate::storage::device::block::Block;
use crate::storage::device::disk::{Disk, WriteToken};
use crate::storage::error::StorageError;
use crate::storage::format::batch::BATCH_HEADER_BYTES;
use crate::storage::format::directory;
use crate::storage::format::log_manifest::FullSegment;
use crate::storage::format::names::HeaderHash;
use crate::storage::format::record;
use crate::storage::format::witness::ITEM_HEADER_BYTES;
use crate::storage::log::{Log, PendingBatch, Segment};
use margay_types::GroupId;

const _: () = assert!(
    BATCH_HEADER_BYTES + directory::directory_bytes(1) < limits::WRITE_UNIT_BYTES,
    "an empty batch fits in one write unit"
);

impl<D: Disk> Log<D> {
    /// Returns a batch with space for a record of `record_bytes` bytes: the open batch if the record fits, otherwise a
    /// new batch.
    ///
    /// If no batch can be opened, the log fails permanently. The caller may already have changed its own state as if
    /// the record were appended.
    #[inline(always)]
    pub(super) fn open_for(&mut self, record_bytes: usize) -> Result<&mut OpenBatch, StorageError> {
        self.check_not_failed()?;
        let open = self.open.as_ref();
        if !open.is_some_and(|open| open.batch.has_space(record_bytes)) {
            self.open_next(record_bytes)?;
        }
        let open = self.open.as_mut().expect("opened above");
        Ok(&mut open.batch)
    }

    /// Closes the open batch, and opens a new batch with space for a record of `record_bytes` bytes.
    #[cold]
    #[inline(never)]
    fn open_next(&mut self, record_bytes: usize) -> Result<(), StorageError> {
        self.close_open_batch();
        let opened = self.new_batch(record_bytes);
        self.open = Some(opened.inspect_err(|failure| self.failure = Some(failure.clone()))?);
        if record_bytes > 0 {
            self.add_heads(record_bytes);
        }
        Ok(())
    }

    /// Ensures that the next two records, of `first` and `second` bytes, go into the same batch.
    pub(super) fn open_for_two(&mut self, first: usize, second: usize) -> Result<(), StorageError> {
        let open = self.open.as_ref();
        if open.is_some_and(|open| !open.batch.has_space_for_two(first, second)) {
            self.close_open_batch();
        }
        self.open_for(first + second + directory::RUN_BYTES)?;
        Ok(())
    }

    /// Closes the open batch to new records, and queues it as a full batch.
    ///
    /// A batch is also full when its directory (the table that locates its records) is full. Much of its memory block
    /// may then be unused, and that part is left for the next batch.
    fn close_open_batch(&mut self) {
        let Some(mut open) = self.open.take() else {
            return;
        };
        if open.batch.is_directory_full() {
            self.leftover_block = Some(open.batch.split_off_unused());
        }
        self.tail_offset += open.batch.sealed_bytes_max() as u64;
        self.full.push_back(open);
    }

    /// Creates the next batch, with space for a record of `record_bytes` bytes. Switches to a spare if necessary.
    fn new_batch(&mut self, record_bytes: usize) -> Result<PendingBatch, StorageError> {
        let witness_bytes = self.witness_bytes_max();
        let bytes_min = OpenBatch::bytes_for_one_record(record_bytes, witness_bytes);
        assert!(
            bytes_min <= self.options.batch_bytes_max,
            "a record of {record_bytes} bytes"
        );
        let fits = self.tail_offset + bytes_min as u64 <= self.segment_bytes;
        let prefix = match fits && !self.should_leave_segment() {
            true => BatchPrefix::Nothing,
            false => BatchPrefix::SegmentHeader,
        };
        let block = self.take_block(bytes_min)?;
        if prefix == BatchPrefix::SegmentHeader {
            self.switch_segment()?;
        }
        if !fits {
            self.spares.state().borrow_mut().on_segment_used_up();
        }
        let left = self.segment_bytes - self.tail_offset;
        let bytes_max = usize::try_from(left)
            .unwrap_or(usize::MAX)
            .min(self.options.batch_bytes_max)
            .min(block.remaining_bytes() - prefix.bytes());
        let sequence = self.next_sequence;
        self.next_sequence += 1;
        let runs = self.batch_cache.newest_run_count();
        let segment = self.segments.back().expect("a log writes to a segment");
        let offset = u32::try_from(self.tail_offset).expect("segments are at most 2 GiB");
        Ok(PendingBatch {
            batch: OpenBatch::new(block, prefix, sequence, bytes_max, witness_bytes)
                .with_runs_max(self.options.runs_max())
                .with_runs_capacity(runs),
            segment: segment.live.name,
            offset,
            to_report: Vec::with_capacity(runs),
        })
    }

    /// Returns whether the log should switch to a spare before the current segment is full. It should in two cases:
    ///
    /// * The current segment is damaged, and more than one spare is ready.
    /// * The current segment was not filled with zeros in advance, and more than one spare is ready, at least one of
    ///   them zero-filled. Durable writes to a zero-filled segment are faster. This switch waits until a share of the
    ///   current segment is used, so that its disk space is not all wasted.
    fn should_leave_segment(&self) -> bool {
        let segment = self.segments.back().expect("a log writes to a segment");
        let is_damaged = self.damaged_segments.contains(&segment.live.name.number);
        if is_damaged && self.spares.state().borrow().ready_count() > limits::RESERVE_SEGMENTS {
            return true;
        }
        segment.live.name.is_unfilled()
            && self.tail_offset >= self.segment_bytes / limits::UNFILLED_DIVISOR
            && self.spares.state().borrow().has_filled_spare()
    }

    /// Returns an upper bound on the size of the next batch's witness. In the worst case, that witness describes every
    /// batch that no earlier witness has described. The bound is capped at `LogOptions::witness_bytes_max`.
    fn witness_bytes_max(&self) -> usize {
        let full = self.full.iter();
        let full = full.map(|full| ITEM_HEADER_BYTES + full.batch.directory_bytes());
        let bytes = record::record_bytes(self.commit.witness_bytes_max() + full.sum::<usize>());
        bytes.min(self.options.witness_bytes_max())
    }

    /// Returns memory for a batch of at least `bytes_min` bytes. Prefers the unused part of the previous batch's block,
    /// if the batch fits there and that part is at least a quarter of a block.
    fn take_block(&mut self, bytes_min: usize) -> Result<Block, StorageError> {
        let wanted = (bytes_min + limits::SEGMENT_HEADER_BYTES).max(self.options.block_bytes() / 4);
        if let Some(rest) = self
            .leftover_block
            .take()
            .filter(|rest| rest.remaining_bytes() >= wanted)
        {
            return Ok(rest);
        }
        while self.pool.available() == 0 {
            if !self.batch_cache.evict_oldest(self.commit.durable()) {
                return Err(StorageError::OutOfSpace);
            }
        }
        self.pool.try_take().ok_or(StorageError::OutOfSpace)
    }

    /// Makes a spare the current segment. The manifest (the on-disk list of segments) need not be rewritten first,
    /// because it already lists the spare.
    fn switch_segment(&mut self) -> Result<(), StorageError> {
        let spare = self.spares.state().borrow_mut().take_ready();
        let spare = spare.ok_or(StorageError::OutOfSpace)?;
        let mut names = self.segments.iter().map(|candidate| candidate.live.name);
        assert!(
            names.all(|name| name.number != spare.name.number),
            "the spare {:?} holds batches that are needed",
            spare.name
        );
        if let Some(full) = self.segments.back_mut() {
            full.written_bytes = self.tail_offset;
        }
        self.segments.push_back(Segment::new(LiveSegment {
            name: spare.name,
            file: spare.file,
            first_sequence: self.next_sequence,
            last_sequence: self.next_sequence,
            last_hash: HeaderHash::ZERO,
            is_held: false,
            has_cancellations: false,
        }));
        self.tail_offset = limits::SEGMENT_HEADER_BYTES as u64;
        self.next_head_group = Some(GroupId::SYSTEM);
        self.note_if_heads_complete();
        self.spares.wake();
        Ok(())
    }

    /// Completes a batch with its header and witness, and submits it to the disk. `is_full` says that the batch was
    /// closed earlier. It is then padded to the length that was assumed when it was closed.
    pub(super) fn write(&mut self, pending: PendingBatch, kind: WriteKind, is_full: bool) {
        let witness = self.commit.take_witness();
        let context = SealContext {
            log_id: self.log_id,
            recovery_epoch: self.recovery_epoch,
            segment: pending.segment,
            offset: pending.offset,
            segment_bytes: self.segment_bytes,
            durable_sequence: self.commit.durable(),
            previous_hash: self.last_hash,
            length: is_full.then(|| pending.batch.sealed_bytes_max()),
        };
        let (mut sealed, rest) = pending.batch.seal(&context, witness.as_ref());
        if !is_full {
            self.tail_offset += sealed.bytes.len() as u64;
            self.leftover_block = Some(rest);
        }
        self.last_hash = sealed.item.hash;
        self.written_bytes += u64::from(sealed.item.length);
        let sequence = sealed.item.sequence;
        let end = u64::from(sealed.item.offset) + u64::from(sealed.item.length);
        assert!(
            end <= self.segment_bytes,
            "batch {sequence} ends at {end} of {:?}",
            pending.segment
        );
        let at = self
            .segments
            .iter()
            .rposition(|candidate| candidate.live.name == pending.segment);
        let at = at.expect("a batch's segment is alive");
        let segment = self.segments.get_mut(at).expect("found above");
        assert!(
            segment.live.last_sequence <= sequence,
            "batch {sequence} behind {} in {:?}",
            segment.live.last_sequence,
            pending.segment
        );
        segment.live.last_sequence = sequence;
        segment.live.last_hash = sealed.item.hash;
        let token = WriteToken(sequence);
        let file = segment.live.file.clone();
        self.batch_cache.push(&mut sealed);
        self.commit
            .on_submitted(kind, sealed.item, pending.to_report);
        self.disk
            .write_durable(&file, sealed.write_offset, sealed.write, token);
    }

    /// Records the range of batches in each segment that the log has finished writing, for the next write of the
    /// manifest.
    ///
    /// A segment is recorded only after its last batch is durable. Otherwise the manifest could name a batch that a
    /// crash then loses, and recovery would mistake that harmless loss for damage.
    pub(super) fn record_segment_ends(&mut self) {
        let durable = self.commit.durable();
        let (full, open) = (&self.full, &self.open);
        for segment in self.segments.iter_mut().rev().skip(1) {
            let live = &segment.live;
            if segment.is_end_recorded {
                break;
            }
            let is_waiting = full
                .iter()
                .chain(open)
                .any(|batch| batch.segment == live.name);
            if is_waiting || live.last_sequence > durable {
                continue;
            }
            let range = FullSegment::new(live.first_sequence, live.last_sequence, live.last_hash);
            self.spares.state().borrow_mut().on_full(live.name, range);
            segment.is_end_recorded = true;
        }
    }
}
