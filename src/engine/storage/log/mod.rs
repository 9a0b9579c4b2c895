//! The log of a shard. It stores the records of all the shard's Raft groups, and makes them durable.
//!
//! A separate durable write for each group would be too expensive. So the records of all groups are collected in a
//! *batch*, and each batch is one disk write. Batches are numbered by a rising *sequence*. Only a few writes are in
//! flight at a time, each in a *write slot*.
//!
//! More terms that this folder uses:
//! * A *segment* is a file of a fixed size that stores batches. A *spare* is an empty segment that is ready for use.
//!   The *manifest* is the on-disk list of segments.
//! * A *witness* is a record that describes earlier batches which have become durable. It lets recovery distinguish a
//!   torn write from a durable batch that was damaged later.
//! * A batch is *covered* once a later durable batch records it as durable.
//! * A *head record* repeats a group's term, vote and log position in each segment, so that older segments can be
//!   freed.
//!
//! The shard calls the log in this order:
//!
//! ```text
//!  make_space, append_*   add records to the open batch
//!  submit                 starts a write if a slot is free
//!  on_written             reports which groups' writes have become durable
//!  on_idle                writes missing head records or a witness when there is nothing else to write
//!  reclaim_segments       called periodically: frees segments, and starts preparing spares
//! ```
//!
//! `entries` can return an entry as soon as it is appended, so it can be sent before it is durable.
//!
//! Invariants:
//! * The records of a group are stored in the order in which they were appended. Batches are stored in the order of
//!   their sequences.
//! * A batch never spans segments. Its segment and offset are fixed when it opens.
//! * The log writes nothing before the *restart batch* is durable. Recovery writes that batch at each start, before it
//!   creates the `Log`.
//! * After a failed write, no further batch is submitted, and each attempt to append or submit returns the first error.
//!
//! The other methods of `Log` are in these modules:
//!
//! | module | purpose |
//! | --- | --- |
//! | `opening` | creates the log from the result of recovery |
//! | `append`, `received`, `checkpoint`, `heads` | append entries, hard states, checkpoints and head records |
//! | `tail` | opens, closes and writes batches, and switches segments |
//! | `entry_lookup`, `load`, `span` | read records from memory and from disk |
//! | `capacity`, `reclamation` | track the free space, and free segments |
//! | `pinned` | keeps old checkpoints readable while they are being sent |
//! | `kept`, `relocation` | manage the entries that state machines retain as part of their state |
//! | `repair`, `damaged_segments` | handle damaged replicas and damaged segments |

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
mod read_cache;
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

/// A segment that holds batches. `live` has its name, its file and its range of batches.
#[derive(Debug)]
pub(super) struct Segment<F> {
    pub(super) live: LiveSegment<F>,
    /// Each read in progress holds a clone of this `Rc`. The file is reused only after all clones have been dropped.
    pub(super) pin: Rc<()>,
    /// The sequence of the batch that completes this segment's head records. `None` until every group has a head record
    /// in the segment. Also `None` if an earlier run of the process filled the segment.
    pub(super) heads_complete_at: Option<u64>,
    /// Whether the segment's final range of batches has been queued for the next write of the manifest.
    pub(super) is_end_recorded: bool,
    /// The offset at which this process stopped filling the segment. It is 0 for the current segment, and for segments
    /// that an earlier run filled.
    pub(super) written_bytes: u64,
}

/// A batch that has not been submitted yet, with its location on disk.
#[derive(Debug)]
pub(super) struct PendingBatch {
    pub(super) batch: OpenBatch,
    pub(super) segment: SegmentName,
    pub(super) offset: u32,
    /// For each group, the id of its latest append that `Log::on_written` must report once this batch is durable.
    pub(super) to_report: Vec<(GroupId, WriteId)>,
}

/// A summary of the batches that have not been submitted yet, for the shard to decide when to write them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadyBatches {
    /// Whether at least one of these batches is full.
    pub(crate) is_full: bool,
    pub(crate) newest: Sequence,
}

/// The log of a shard. It stores the entries, hard states and checkpoints of all the shard's groups, and makes many
/// records durable with one write.
pub struct Log<D: Disk> {
    pub(super) disk: D,
    pub(super) options: LogOptions,
    pub(super) log_id: u32,
    /// A number that rises with each restart of the process.
    pub(super) recovery_epoch: u64,
    pub(super) segment_bytes: u64,
    /// The memory blocks in which batches are built and cached.
    pub(super) pool: Pool,
    pub(super) groups: GroupLogs,
    /// The segments that hold batches, oldest first. New batches go into the last segment.
    pub(super) segments: VecDeque<Segment<D::File>>,
    pub(super) spares: Spares<D>,
    /// Counts, for each segment, the references to its records that prevent it from being freed.
    pub(super) ledger: SegmentLedger,
    /// The addresses of *kept entries*, which state machines retain as part of their state.
    pub(super) kept: KeptEntries,
    /// The number of extra spares that the log wants for copying kept entries and for large checkpoints.
    pub(super) extra_spares: usize,
    /// The number of spares that the next checkpoints need. It is included in `extra_spares`.
    pub(super) checkpoint_spares: usize,
    /// The bytes of kept entries that were copied out of old segments since the process started, in order to free those
    /// segments.
    pub(super) relocated_bytes: u64,
    /// Whether segments must be freed oldest first until the process exits. Set if recovery found a lost segment whose
    /// batches it could not identify.
    pub(super) frees_in_order: bool,
    /// Numbers of segments with damaged data.
    pub(super) damaged_segments: BTreeSet<u32>,
    /// The numbers of the segments that recovery found to be missing or unreadable, or to have lost all their batches.
    /// The manifest still lists them.
    pub(super) lost_segments: Vec<u32>,
    /// The combined size of all groups' newest checkpoints, plus the checkpoints that are still being written.
    pub(super) checkpoint_bytes: u64,
    /// The size of the largest *recollections* payload that any group has had since the process started. Recollections
    /// are what a replica remembers of the other members, and are repeated with its head record.
    pub(super) recollection_bytes_max: usize,
    /// The total number of items in the in-memory indexes of all groups. An item locates entries within one batch.
    pub(super) index_items: usize,
    pub(super) index_items_max: usize,
    /// Tracks the writes in flight, and which batches are durable and covered.
    pub(super) commit: GroupCommit,
    pub(super) batch_cache: BatchCache,
    /// The number of blocks of `pool` that are set aside for unannounced records. These are records, such as hard
    /// states, that are appended without a prior call to [`Log::make_space`].
    pub(super) reserved_blocks: usize,
    /// The number of bytes at the end of the last segment that are set aside for unannounced records (see
    /// `reserved_blocks`). It applies while no spare is ready, but another can still be made.
    pub(super) reserved_tail_bytes: u64,
    /// The batch to which records are being appended.
    pub(super) open: Option<PendingBatch>,
    /// Full batches that wait for a write slot, oldest first.
    pub(super) full: VecDeque<PendingBatch>,
    /// The unused part of the newest batch's block. The next batch may use it.
    pub(super) leftover_block: Option<Block>,
    pub(super) next_sequence: u64,
    /// The offset in the last segment at which the open batch begins. If no batch is open, the end of the newest batch.
    pub(super) tail_offset: u64,
    /// The total size of the batches submitted since the process started.
    pub(super) written_bytes: u64,
    /// The hash of the last submitted batch's header. The header of the next batch includes it.
    pub(super) last_hash: HeaderHash,
    /// The lowest group id that may still lack a head record in the last segment. `None` once the pass over all groups
    /// is complete.
    pub(super) next_head_group: Option<GroupId>,
    pub(super) failure: Option<StorageError>,
    read_cache: read_cache::ReadCache,
    /// The reusable buffer for the result of `on_written`.
    reported: Vec<(GroupId, WriteId)>,
}

impl<D: Disk> Log<D> {
    /// Returns the random id that the headers of this log's segments carry.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.log_id
    }

    /// Returns the disk that holds this log. The shard also uses it for background I/O outside the log.
    #[must_use]
    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// Returns the sizes and limits of this log.
    #[must_use]
    pub fn options(&self) -> &LogOptions {
        &self.options
    }

    /// Returns the maximum number of groups in this log. The head records of all groups must fit into a fixed share of
    /// a segment.
    #[must_use]
    pub fn groups_max(&self) -> usize {
        groups_max(self.segment_bytes)
    }

    /// Returns the size of each segment.
    #[must_use]
    pub fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Returns the number of groups in this log.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Returns the sequence of the last durable batch. All earlier batches are durable too.
    #[must_use]
    pub fn durable(&self) -> Sequence {
        Sequence(self.commit.durable())
    }

    /// Returns the sequence of the newest batch, which may still be open.
    #[must_use]
    pub fn newest(&self) -> Sequence {
        Sequence(self.next_sequence - 1)
    }

    /// Returns whether any write is in flight.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.commit.is_writing()
    }

    /// Returns the sequence of the last covered batch. That batch and all earlier batches are durable, and a later
    /// durable batch records this. If a covered batch is damaged, recovery recognises the damage, and does not mistake
    /// it for a torn write.
    #[must_use]
    pub fn covered(&self) -> Sequence {
        Sequence(self.commit.covered())
    }

    /// Returns the position of the group's last entry, which may not be durable yet.
    #[must_use]
    pub fn last(&self, group: GroupId) -> Position {
        self.groups.expect(group).last
    }

    /// Returns the term of the group's entry at `index`. Returns `None` unless the log holds that entry, or the newest
    /// checkpoint is at that index.
    #[must_use]
    pub fn term(&self, group: GroupId, index: Index) -> Option<Term> {
        let state = self.groups.expect(group);
        let at = state.position_at(index);
        (at.index == index).then_some(at.term)
    }

    /// Starts writing the waiting batches while write slots are free. Near the end of a segment, the open batch may be
    /// held back until a spare is ready. The shard normally calls this once per iteration of its event loop.
    ///
    /// # Errors
    /// Fails if the log has failed.
    pub fn submit(&mut self) -> Result<(), StorageError> {
        self.check_not_failed()?;
        while self.commit.has_free_slot() {
            let full = self.full.pop_front();
            let is_full = full.is_some();
            if !is_full {
                if self.must_wait_for_spare() {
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

    /// Describes the batches that wait to be written. Returns `None` if [`Self::submit`] would not start a write now.
    pub(crate) fn ready_batches(&self) -> Option<ReadyBatches> {
        let is_full = !self.full.is_empty();
        let is_ready = is_full || (self.open.is_some() && !self.must_wait_for_spare());
        (is_ready && self.commit.has_free_slot()).then(|| ReadyBatches {
            is_full,
            newest: self.newest(),
        })
    }

    /// Returns the size of the records that have been appended, and whose write has not begun.
    pub(crate) fn unwritten_bytes(&self) -> u64 {
        let batches = self.full.iter().chain(&self.open);
        batches.map(|it| it.batch.records_bytes() as u64).sum()
    }

    /// Returns the size of the records in the open batch, if its write is delayed. The write is delayed if no write
    /// slot is free, or if `is_too_soon` is set. The caller sets that flag while the minimum time between writes has
    /// not passed.
    ///
    /// Returns `None` if there is no open batch, if its write is not delayed, or if a full batch is waiting.
    #[must_use]
    pub fn delayed_bytes(&self, is_too_soon: bool) -> Option<usize> {
        let waits = (is_too_soon || !self.commit.has_free_slot()) && self.full.is_empty();
        Some(self.open.as_ref().filter(|_| waits)?.batch.records_bytes())
    }

    /// Returns the sequence of the newest batch whose write is in flight, if any.
    #[must_use]
    pub fn newest_submitted(&self) -> Option<Sequence> {
        self.commit.newest_in_flight().map(Sequence)
    }

    /// Handles the completion of a disk write. `result` is the number of bytes written, or the error. Returns each
    /// group whose appends have just become durable, with the `WriteId` of the latest such append.
    ///
    /// # Errors
    /// Fails if this disk write failed or was short, or if the log had already failed. After that, only the appends
    /// that earlier calls returned are known to be durable.
    ///
    /// # Panics
    /// Panics if no write with this token is in flight.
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
        let expected_bytes = prefix.bytes() + item.length as usize;
        let cause = match result {
            Ok(written) if written == expected_bytes => None,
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
            .extend(durable.into_iter().flat_map(|durable| durable.group_writes));
        if are_several {
            self.dedup_reported();
        }
        self.record_segment_ends();
        self.on_covered();
        self.evict_old_batches(self.options.cached_bytes_max);
        Ok(&self.reported)
    }

    /// Lets an idle log write the head records that its last segment lacks. If none are needed but a witness is due,
    /// writes a batch with only that witness.
    ///
    /// `elapsed` is the idle time that the caller reports. Does nothing if `elapsed` is less than
    /// `LogOptions::witness_idle`, if a batch is waiting or being written, or if there is no space for the batch.
    ///
    /// # Errors
    /// Fails if the log has failed, or if opening the batch fails.
    pub fn on_idle(&mut self, elapsed: Duration) -> Result<(), StorageError> {
        self.check_not_failed()?;
        let is_busy = self.commit.is_writing() || self.open.is_some() || !self.full.is_empty();
        let is_idle = !is_busy && elapsed >= self.options.witness_idle;
        if !is_idle || !self.make_space_for_heads() {
            return Ok(());
        }
        let needs_heads = self.next_head_group.is_some() && self.segments.len() > 1;
        if needs_heads {
            self.open_for(record::record_bytes(payload::HEAD_BYTES))?;
            return self.submit();
        }
        if self.commit.needs_witness() {
            self.open_for(0)?;
            if let Some(batch) = self.open.take() {
                self.write(batch, WriteKind::IdleWitness, false);
            }
        }
        Ok(())
    }

    /// Returns the reason why the log has failed, or `None` if it has not failed.
    #[must_use]
    pub fn failure(&self) -> Option<StorageError> {
        self.failure
            .clone()
            .or_else(|| self.spares.state().borrow().failure())
    }

    pub(super) fn check_not_failed(&self) -> Result<(), StorageError> {
        self.failure().map_or(Ok(()), Err)
    }

    /// Reduces `reported` to the latest write of each group. Needed when several batches become durable at once.
    fn dedup_reported(&mut self) {
        self.reported.sort_unstable();
        self.reported.reverse();
        self.reported.dedup_by_key(|(group, _)| *group);
        self.reported.reverse();
    }

    /// Returns the memory that is allocated for batches. Most of these batches have been written, and remain in memory
    /// as a cache.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.pool.bytes() as u64
    }

    /// Returns how much more memory the cache will take when the log is written to.
    pub(crate) fn unused_cache_bytes(&self) -> u64 {
        (self.options.cached_bytes_max as u64).saturating_sub(self.memory_bytes())
    }

    /// Evicts durable batches until the cache is within `1 / SHRUNK_CACHE_DIVISOR` of its usual limit, and returns the
    /// free memory to the allocator. The cache grows again with later writes.
    pub(crate) fn shrink_cache(&mut self) {
        self.evict_old_batches(self.options.cached_bytes_max / limits::SHRUNK_CACHE_DIVISOR);
        self.pool.trim();
    }

    /// Evicts the oldest durable batches from the cache until it holds at most `bytes_max` bytes, or no durable batch
    /// is left.
    fn evict_old_batches(&mut self, bytes_max: usize) {
        while self.batch_cache.cached_bytes() > bytes_max {
            if !self.batch_cache.evict_oldest(self.commit.durable()) {
                return;
            }
        }
    }
}

/// Returns the maximum number of groups in a log with this segment size. Their head records must fit into a fixed share
/// of a segment.
fn groups_max(segment_bytes: u64) -> usize {
    let head = record::record_bytes(payload::HEAD_BYTES) as u64;
    let fitting = segment_bytes / limits::HEAD_DIVISOR / head;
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
            heads_complete_at: None,
            is_end_recorded: false,
            written_bytes: 0,
        }
    }
}

#[cfg(test)]
#[path = "log_tests.rs"]
mod tests;
