//! The log of a shard. It takes records of all the shard's groups and makes them durable, many in one write.
//!
//! One turn of the shard:
//!
//! ```text
//!  make_room ─ append_* ── ... ── append_*   the open batch grows; its entries can be sent at once (`entries`)
//!                 submit                     starts a write if a slot is free
//!                   ...
//!  on_written                                reports which groups' writes are now durable
//!  on_idle                                   writes a batch with only a witness when nothing else is written
//!  tend                                      called now and then: frees segments, starts filling spares
//! ```
//!
//! Invariants:
//! * The records of a group are in the order in which they were appended. Batches are in order of their sequence.
//! * A batch never spans segments. The place of every batch is known when it opens.
//! * Nothing is written before the restart batch of this process life is durable. Recovery sees to that.
//! * After a failed write, nothing more is written, and every call returns the cause.
//!
//! The other methods of the log are in `append`, `checkpoint`, `tail`, `heads`, `capacity`, `reclamation`,
//! `entry_lookup`, `load`, `received`, `pinned`, `kept`, `relocation`, `repair` and `damaged_segments`.

pub(crate) mod append;
pub(crate) mod capacity;
pub(crate) mod checkpoint;
pub(crate) mod damaged_segments;
pub(crate) mod entry_lookup;
pub(crate) mod heads;
pub(crate) mod kept;
pub(crate) mod load;
mod opening;
pub(crate) mod pinned;
mod received;
pub(crate) mod reclamation;
pub(crate) mod relocation;
pub(in crate::storage) mod repair;
mod span;
pub(crate) mod tail;

use crate::limits;
use crate::storage::batches::group_commit::{GroupCommit, WriteKind};
use crate::storage::batches::open_batch::{BatchPrefix, OpenBatch};
use crate::storage::contents::LiveSegment;
use crate::storage::device::block::{Block, Pool};
use crate::storage::device::disk::{Disk, WriteToken};
use crate::storage::error::StorageError;
use crate::storage::format::names::{HeaderHash, SegmentName};
use crate::storage::format::payload;
use crate::storage::format::record;
use crate::storage::memory::batch_cache::BatchCache;
use crate::storage::memory::group_log::GroupLogs;
use crate::storage::memory::kept::KeptEntries;
use crate::storage::memory::ledger::SegmentLedger;
use crate::storage::options::{LogOptions, Sequence};
use crate::storage::segments::spares::Spares;
use margay_raft::{Position, WriteId};
use margay_types::{GroupId, Index, Term};
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A segment that holds batches.
#[derive(Debug)]
pub(super) struct Segment<F> {
    pub(super) live: LiveSegment<F>,
    /// Shared with the reads in progress. The file is reused only after they have ended.
    pub(super) pin: Rc<()>,
    /// The batch with the last head record of this segment. `None` until every group has a head record in it.
    pub(super) heads_complete: Option<u64>,
    /// The next write of the manifest will include what this segment holds.
    pub(super) is_noted_full: bool,
    /// How much was written to it. Known only of one that this process has filled.
    pub(super) written_bytes: u64,
}

/// A batch with its place in the log, and the writes to report when it is durable.
#[derive(Debug)]
pub(super) struct PendingBatch {
    pub(super) batch: OpenBatch,
    pub(super) segment: SegmentName,
    pub(super) offset: u32,
    pub(super) waiting: Vec<(GroupId, WriteId)>,
}

/// The batches that wait, if the first could be written now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadyBatches {
    /// Of all their records.
    pub(crate) bytes: u64,
    pub(crate) is_full: bool,
    pub(crate) newest: Sequence,
}

/// The log of a shard; see the module.
pub struct Log<D: Disk> {
    pub(super) disk: D,
    pub(super) options: LogOptions,
    pub(super) log_id: u32,
    pub(super) recovery_epoch: u64,
    pub(super) segment_bytes: u64,
    pub(super) pool: Pool,
    pub(super) groups: GroupLogs,
    /// In order of use. Batches are written to the last one.
    pub(super) segments: VecDeque<Segment<D::File>>,
    pub(super) spares: Spares<D>,
    pub(super) ledger: SegmentLedger,
    pub(super) kept: KeptEntries,
    /// Spares that kept entries and large states add to the reserve.
    pub(super) added_reserve: usize,
    /// Those of them that the next checkpoints need.
    pub(super) checkpoint_reserve: usize,
    /// Bytes that were copied to free segments, in this process life.
    pub(super) relocated_bytes: u64,
    /// Recovery found damage, so segments are freed oldest first for the rest of this process life.
    pub(super) frees_in_order: bool,
    /// Numbers of segments with damaged data.
    pub(super) damaged_segments: BTreeSet<u32>,
    /// Numbers of listed segments that lost all their batches.
    pub(super) lost_segments: Vec<u32>,
    /// Bytes of all groups' checkpoints, including those still being written.
    pub(super) checkpoint_bytes: u64,
    /// Bytes of the largest record of recollections, without its header.
    pub(super) recollection_bytes_max: usize,
    /// Number of items in the indexes of all groups, and its limit.
    pub(super) index_items: usize,
    pub(super) index_items_max: usize,
    pub(super) commit: GroupCommit,
    pub(super) memory: BatchCache,
    /// Blocks of the pool reserved for records that are written without a call to [`Log::make_room`].
    pub(super) reserved_blocks: usize,
    /// Bytes reserved for the same records at the end of the last segment, while no spare is ready.
    pub(super) reserved_tail_bytes: u64,
    pub(super) open: Option<PendingBatch>,
    /// Full batches that wait for a write slot, oldest first.
    pub(super) full: VecDeque<PendingBatch>,
    /// The unused part of the newest batch's block. The next batch may use it.
    pub(super) leftover_block: Option<Block>,
    pub(super) next_sequence: u64,
    /// Offset in the last segment at which the next batch opens.
    pub(super) tail_offset: u64,
    /// Bytes of all batches of this process life.
    pub(super) written_bytes: u64,
    pub(super) last_hash: HeaderHash,
    /// The next group to get a head record in this segment. `None` when every group has one.
    pub(super) heads_from: Option<GroupId>,
    pub(super) failure: Option<StorageError>,
    read_cache: span::ItemReadCache,
    reported: Vec<(GroupId, WriteId)>,
}

impl<D: Disk> Log<D> {
    /// Id of this log.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.log_id
    }

    /// The disk that holds this log. Cold work beside the log uses it, too.
    #[must_use]
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// The sizes and limits of this log.
    #[must_use]
    pub fn options(&self) -> &LogOptions {
        &self.options
    }

    /// The most groups that this log can hold. Their head records must fit into a fixed share of a segment.
    #[must_use]
    pub fn groups_max(&self) -> usize {
        groups_max(self.segment_bytes)
    }

    /// Size of each segment.
    #[must_use]
    pub fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Number of groups in this log.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// The last batch of the durable prefix: it and all batches before it are durable.
    #[must_use]
    pub fn durable(&self) -> Sequence {
        Sequence(self.commit.durable())
    }

    /// The batch with the newest record.
    #[must_use]
    pub fn newest(&self) -> Sequence {
        Sequence(self.next_sequence - 1)
    }

    /// Is any write in progress?
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.commit.is_writing()
    }

    /// The last covered batch. It and all batches before it are durable, and a later durable batch says so. If one of
    /// them is damaged, recovery will recognise the damage.
    #[must_use]
    pub fn covered(&self) -> Sequence {
        Sequence(self.commit.covered())
    }

    /// Position of the group's last entry, durable or not.
    #[must_use]
    pub fn last(&self, group: GroupId) -> Position {
        self.groups.expect(group).last
    }

    /// Term of an entry. `None` unless the log holds the entry or the checkpoint is at this index.
    #[must_use]
    pub fn term(&self, group: GroupId, index: Index) -> Option<Term> {
        let state = self.groups.expect(group);
        let at = state.position_at(index);
        (at.index == index).then_some(at.term)
    }

    /// Starts as many writes as there are batches and free slots. Called once per turn of the shard.
    ///
    /// # Errors
    /// If the log has failed.
    pub fn submit(&mut self) -> Result<(), StorageError> {
        self.check_not_failed()?;
        while self.commit.has_slot() {
            let full = self.full.pop_front();
            let is_full = full.is_some();
            if !is_full {
                if self.waits_for_spare() {
                    break;
                }
                self.add_heads(0);
            }
            let Some(batch) = full.or_else(|| self.open.take()) else {
                break;
            };
            self.write(batch, WriteKind::Ordinary, is_full);
        }
        Ok(())
    }

    /// What [`Self::submit`] would begin to write now.
    pub(crate) fn ready(&self) -> Option<ReadyBatches> {
        let is_full = !self.full.is_empty();
        let is_ready = is_full || (self.open.is_some() && !self.waits_for_spare());
        let bytes = self
            .full
            .iter()
            .chain(&self.open)
            .map(|it| it.batch.records_bytes() as u64);
        (is_ready && self.commit.has_slot()).then(|| ReadyBatches {
            bytes: bytes.sum(),
            is_full,
            newest: self.newest(),
        })
    }

    /// Bytes of the records that wait for a write in progress to end, or for the interval between writes. `None` if
    /// they can be written at once, or fill more than a batch.
    #[must_use]
    pub fn waiting_bytes(&self, is_in_interval: bool) -> Option<usize> {
        let waits = (is_in_interval || !self.commit.has_slot()) && self.full.is_empty();
        Some(self.open.as_ref().filter(|_| waits)?.batch.records_bytes())
    }

    /// The newest batch whose write is in progress, if any.
    #[must_use]
    pub fn newest_submitted(&self) -> Option<Sequence> {
        self.commit.newest_in_flight().map(Sequence)
    }

    /// Called when a write returns. `result` is the number of bytes written, or the error. Returns the groups with
    /// newly durable writes, each with its latest one.
    ///
    /// # Errors
    /// If this write or an earlier one failed or was short. Only what was reported before is known to be durable.
    ///
    /// # Panics
    /// If no write with this token is in progress.
    pub fn on_written(
        &mut self,
        token: WriteToken,
        result: io::Result<usize>,
    ) -> Result<&[(GroupId, WriteId)], StorageError> {
        self.check_not_failed()?;
        let WriteToken(sequence) = token;
        let item = self.commit.in_flight(sequence);
        let item = item.unwrap_or_else(|| panic!("batch {sequence} is not under way"));
        let prefix = match item.offset as usize {
            limits::SEGMENT_HEADER_BYTES => BatchPrefix::SegmentHeader,
            _ => BatchPrefix::Nothing,
        };
        let whole = prefix.bytes() + item.length as usize;
        let cause = match result {
            Ok(written) if written == whole => None,
            Ok(_) => Some(io::ErrorKind::WriteZero.into()),
            Err(error) => Some(error),
        };
        if let Some(cause) = cause {
            let failure = StorageError::Write {
                sequence,
                segment: item.segment.number,
                offset_bytes: u64::from(item.offset),
                cause: Arc::new(cause),
            };
            self.failure = Some(failure.clone());
            return Err(failure);
        }
        let durable = self.commit.on_completed(sequence);
        let are_several = durable.len() > 1;
        self.reported.clear();
        self.reported
            .extend(durable.into_iter().flat_map(|durable| durable.groups));
        if are_several {
            self.dedup_reported();
        }
        self.note_full_segments();
        self.on_covered();
        self.evict_old_batches(self.options.retained_bytes);
        Ok(&self.reported)
    }

    /// Called when the shard has had nothing to do for `elapsed`. Writes the head records that are missing in this
    /// segment, or else a batch with only a witness.
    ///
    /// # Errors
    /// If the log has failed or has no room.
    pub fn on_idle(&mut self, elapsed: Duration) -> Result<(), StorageError> {
        self.check_not_failed()?;
        let is_busy = self.commit.is_writing() || self.open.is_some() || !self.full.is_empty();
        let is_idle = !is_busy && elapsed >= self.options.witness_idle;
        if !is_idle || !self.make_space_for_heads() {
            return Ok(());
        }
        let needs_heads = self.heads_from.is_some() && self.segments.len() > 1;
        if needs_heads {
            self.open_for(record::record_bytes(payload::HEAD_BYTES))?;
            return self.submit();
        }
        if self.commit.wants_witness() {
            self.open_for(0)?;
            if let Some(batch) = self.open.take() {
                self.write(batch, WriteKind::IdleWitness, false);
            }
        }
        Ok(())
    }

    /// The reason why the log has failed, if it has.
    #[must_use]
    pub fn failure(&self) -> Option<StorageError> {
        self.failure
            .clone()
            .or_else(|| self.spares.state().borrow().failure())
    }

    pub(super) fn check_not_failed(&self) -> Result<(), StorageError> {
        self.failure().map_or(Ok(()), Err)
    }

    /// Several batches became durable at once. Keeps one report per group, the one with its latest write.
    fn dedup_reported(&mut self) {
        self.reported.sort_unstable();
        self.reported.reverse();
        self.reported.dedup_by_key(|(group, _)| *group);
        self.reported.reverse();
    }

    /// The memory of its batches. Most of them are written, and stay as a cache.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.pool.bytes() as u64
    }

    /// Gives most of that cache back. It grows again with the next writes.
    pub(crate) fn shrink_cache(&mut self) {
        self.evict_old_batches(self.options.retained_bytes / limits::SHRUNK_CACHE_SHARE);
        self.pool.trim();
    }

    /// Drops the oldest written batches from memory until the rest is within the limit.
    fn evict_old_batches(&mut self, bytes_max: usize) {
        while self.memory.cached_bytes() > bytes_max {
            if !self.memory.evict_oldest(self.commit.durable()) {
                return;
            }
        }
    }
}

/// The number of groups whose head records fit into their share of a segment.
fn groups_max(segment_bytes: u64) -> usize {
    let head = record::record_bytes(payload::HEAD_BYTES) as u64;
    let fitting = segment_bytes / limits::HEAD_SHARE / head;
    usize::try_from(fitting)
        .unwrap_or(usize::MAX)
        .min(limits::GROUPS_PER_NODE_MAX)
}

impl<D: Disk> fmt::Debug for Log<D> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Log")
            .field("id", &self.log_id)
            .field("next_sequence", &self.next_sequence)
            .field("durable", &self.commit.durable())
            .field("covered", &self.commit.covered())
            .field("segments", &self.segments.len())
            .field("failure", &self.failure)
            .finish_non_exhaustive()
    }
}

impl<F> Segment<F> {
    pub(super) fn new(live: LiveSegment<F>) -> Self {
        Self {
            live,
            pin: Rc::new(()),
            heads_complete: None,
            is_noted_full: false,
            written_bytes: 0,
        }
    }
}

#[cfg(test)]
#[path = "log_tests.rs"]
mod tests;
