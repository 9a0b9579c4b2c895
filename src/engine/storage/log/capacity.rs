//! Tracks how much space the log has left, and decides which records may use it.
//!
//! The log consists of fixed-size files called *segments*. A *spare* is an empty, preallocated segment. Records are
//! written in *batches*, which are assembled in memory *blocks* from a pool.
//!
//! A log on a full disk must still be able to store votes, and to write the checkpoints that free space. So it refuses
//! less important records first. It also holds back its last spare, which is called *the reserve*.
//!
//! The log reports how full it is as a `SpaceLevel`. Once no more segments can be created or recycled, the level
//! follows from the number of ready spares, including the reserve:
//!
//! ```text
//!   spares      level     effect
//!   3 or more   Free      everything is accepted
//!   2           Soft      leaders refuse new commands, with exceptions such as deletions
//!   1           Hard      followers refuse appends, except in the group with the cluster's metadata
//!   0           Reserve   the reserve is in use, for example for votes and checkpoints
//! ```
//!
//! The level `Soft` begins earlier if the log wants extra spares. `extra_spares` counts these; they are separate from
//! the reserve. They have two uses:
//!
//! * State machines may retain entries as part of their state. The log needs space to delete such entries, and to copy
//!   them out of old segments.
//! * The log may be configured to set space aside for its next checkpoints.
//!
//! The in-memory index of entries has its own limit, because it must fit into memory at the next start. While a member
//! is down, the log retains the entries that the member lacks, so the index keeps growing. Near the limit the log
//! reports `Soft`, and at the limit `Hard`.

use crate::limits;
use crate::storage::batches::open_batch::OpenBatch;
use crate::storage::device::disk::Disk;
use crate::storage::format::directory::directory_bytes;
use crate::storage::format::payload;
use crate::storage::format::record;
use crate::storage::log::Log;

/// The number of batches of small records that are assumed to fit into one memory block. Such a batch fills only a
/// small part of a block, and the next batch starts in the same block while at least a quarter of the block is left.
const BATCHES_PER_BLOCK: usize = 3;

/// The number of spares that the level `SpaceLevel::Free` requires, not counting `extra_spares`.
const FREE_SPARES_MIN: usize = 3;

/// How full a log is. The levels are ordered from the least to the most full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    /// Everything is accepted.
    Free,
    /// Leaders refuse new commands, with exceptions such as deletions.
    Soft,
    /// Followers refuse appends. Group 0, which holds the cluster's metadata, is exempt: its entries can free space by
    /// deleting keyspaces.
    Hard,
    /// Even the reserve, the last spare segment, is in use.
    Reserve,
}

/// The kind of record for which space is requested. It decides whether the record may use the reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SpacePurpose {
    /// Records that can wait. They never use the reserve.
    Ordinary,
    /// Records that free space, such as checkpoints, and other records that must not wait for free space.
    ///
    /// They may use the reserve only if no further segment can be created. Even then they leave the end of the last
    /// segment free for votes and terms. Otherwise a checkpoint that is larger than the reserve would stop the node.
    Reclamation,
    /// Head records and witnesses, two kinds of small records without which no segment can be freed. Unlike
    /// `Reclamation`, they may use the reserve even while further segments can be created.
    ///
    /// * A *head* repeats a group's term, vote and log position in each new segment.
    /// * A *witness* confirms that earlier batches are durable.
    Heads,
}

impl<D: Disk> Log<D> {
    /// Returns how full the log is. The result is the higher of the levels of the disk and of the in-memory index.
    #[must_use]
    pub fn space_level(&self) -> SpaceLevel {
        self.disk_space_level().max(self.index_space_level())
    }

    fn index_space_level(&self) -> SpaceLevel {
        let limit = self.index_items_max;
        match self.index_items {
            few if few < limit - limit / limits::INDEX_SOFT_DIVISOR => SpaceLevel::Free,
            many if many < limit => SpaceLevel::Soft,
            _ => SpaceLevel::Hard,
        }
    }

    fn disk_space_level(&self) -> SpaceLevel {
        let spares = self.spares.state().borrow();
        if spares.can_make_spare() {
            // Count not only the ready spares, but also those that could still be created. Otherwise a log that uses
            // segments as fast as it creates them would notice a full disk only when no space is left.
            let lacks_spares = spares.obtainable_count() < FREE_SPARES_MIN + self.extra_spares;
            return if lacks_spares {
                SpaceLevel::Soft
            } else {
                SpaceLevel::Free
            };
        }
        match spares.ready_count() {
            0 => SpaceLevel::Reserve,
            1 => SpaceLevel::Hard,
            ready if ready < FREE_SPARES_MIN + self.extra_spares => SpaceLevel::Soft,
            _ => SpaceLevel::Free,
        }
    }

    /// Returns whether records with a total size of `bytes` fit in memory and on disk. Evicts old batches from the
    /// cache if that is necessary to make them fit. The records may use neither the reserve nor the memory that is set
    /// aside for votes and terms. Returns `false` if the index is at its limit, or if the log has failed.
    ///
    /// Call this before appending a record that can be postponed or refused, such as a proposal or a received entry.
    #[must_use]
    pub fn make_space(&mut self, bytes: usize) -> bool {
        if !self.has_segment_space(bytes, SpacePurpose::Ordinary) {
            self.spares.state().borrow_mut().on_record_refused();
            return false;
        }
        self.index_items < self.index_items_max && self.make_memory_space(bytes)
    }

    /// Returns whether records with a total size of `bytes` fit. Unlike [`Self::make_space`], this may use the reserve
    /// on a full disk, and ignores the limit of the index.
    ///
    /// Call this for records that help to free space, such as a checkpoint. Also call it for records that must not wait
    /// for free space, such as a membership change.
    #[must_use]
    pub fn make_space_using_reserve(&mut self, bytes: usize) -> bool {
        self.has_segment_space(bytes, SpacePurpose::Reclamation) && self.make_memory_space(bytes)
    }

    /// Returns whether `bytes` bytes of repair data for a damaged replica fit.
    ///
    /// A damaged replica prevents segments from being freed, so its repair may use part of the reserve. The repair must
    /// then leave half a segment free, as counted by `bytes_left_with_reserve`. That space is for replacing the
    /// replica, in case the repair runs out of space.
    #[must_use]
    pub fn make_space_for_repair(&mut self, bytes: usize) -> bool {
        let leaves_half = self.bytes_left_with_reserve() >= bytes as u64 + self.segment_bytes / 2;
        self.make_space(bytes) || (leaves_half && self.make_space_using_reserve(bytes))
    }

    /// Returns how many bytes of checkpoints still fit, including the reserve, if nothing else is written. The end of
    /// the last segment is not counted, because it stays free for votes and terms. Returns `u64::MAX` while another
    /// segment can be created or recycled.
    #[must_use]
    pub fn bytes_left_with_reserve(&self) -> u64 {
        let spares = self.spares.state().borrow();
        if spares.can_make_spare() {
            return u64::MAX;
        }
        let keep_free = self.segment_bytes / limits::LAST_SEGMENT_RESERVE_DIVISOR;
        let tail_bytes = self
            .segment_bytes
            .saturating_sub(self.tail_offset + keep_free);
        tail_bytes + spares.ready_count() as u64 * self.segment_bytes
    }

    /// Informs the log that the next checkpoints need `bytes` bytes. The log keeps extra spares for them if
    /// `LogOptions::reserves_checkpoints` is set and they need more than half a segment. Despite this function's name,
    /// these spares are separate from the reserve.
    pub fn reserve_for_checkpoints(&mut self, bytes: u64) {
        let wants_spares = self.options.reserves_checkpoints && bytes > self.segment_bytes / 2;
        // A record is not split across segments, so up to one record's size may stay empty at the end of each segment.
        let usable_bytes = self.segment_bytes - self.options.record_bytes_max as u64;
        let segments = usize::try_from(bytes.div_ceil(usable_bytes)).unwrap_or(usize::MAX);
        // Add a margin for the entries (sessions, deletions) that are still written at the level `Soft` until the next
        // checkpoint starts.
        let segments =
            segments.min(self.options.segments_max) + limits::SEGMENTS_BEFORE_CHECKPOINT_WHEN_SHORT;
        self.checkpoint_spares = if wants_spares { segments } else { 0 };
        self.update_extra_spares();
    }

    /// Informs the log that the disk has `bytes` bytes free for it, as measured by [`Self::free_bytes`]. Pass
    /// `u64::MAX` to discard the last measurement.
    pub fn on_free_bytes(&mut self, bytes: u64) {
        let segments = usize::try_from(bytes / self.segment_bytes).unwrap_or(usize::MAX);
        self.spares.state().borrow_mut().on_free_space(segments);
    }

    /// Returns the total size of the extra spares that the log wants for the next checkpoints. The reserve (the last
    /// spare) is not among them.
    #[must_use]
    pub fn checkpoint_reserve_bytes(&self) -> u64 {
        self.checkpoint_spares as u64 * self.segment_bytes
    }

    /// Returns the total size of the spares that are ready for use.
    #[must_use]
    pub fn spare_bytes(&self) -> u64 {
        self.spares.state().borrow().ready_count() as u64 * self.segment_bytes
    }

    /// Returns how many bytes can be written before the log reaches `SpaceLevel::Soft` (the *soft mark*). The first
    /// number is the space in existing segments. The second is the space in segments that can still be created. Both
    /// are 0 unless the level is `SpaceLevel::Free`.
    pub fn bytes_before_soft_mark(&self) -> impl Future<Output = (u64, u64)> + use<D> {
        let (disk_free, segment_bytes) = (self.free_bytes(), self.segment_bytes);
        let is_free = self.space_level() == SpaceLevel::Free;
        let ready = self.spares.state().borrow().ready_count();
        let needed = FREE_SPARES_MIN + self.extra_spares;
        let tail_bytes = segment_bytes.saturating_sub(self.tail_offset);
        let existing_bytes = tail_bytes + ready.saturating_sub(needed) as u64 * segment_bytes;
        let missing_spares = needed.saturating_sub(ready) as u64;
        async move {
            let segments = disk_free.await.unwrap_or(0) / segment_bytes;
            match is_free {
                true => (
                    existing_bytes,
                    segments.saturating_sub(missing_spares) * segment_bytes,
                ),
                false => (0, 0),
            }
        }
    }

    /// Returns whether a head or a witness fits; see `SpacePurpose::Heads`. Both may use the reserve, because the
    /// oldest segment may be waiting for just such a record before it can be freed.
    pub(super) fn make_space_for_heads(&mut self) -> bool {
        let bytes = record::record_bytes(payload::HEAD_BYTES);
        self.has_segment_space(bytes, SpacePurpose::Heads) && self.make_memory_space(bytes)
    }

    /// Returns whether records of `bytes` bytes fit into the space that `purpose` may use, in the current segment or in
    /// a spare.
    #[inline(always)]
    fn has_segment_space(&self, bytes: usize, purpose: SpacePurpose) -> bool {
        let fits = |keep_free| {
            self.tail_offset + self.bytes_needed_max(bytes) + keep_free <= self.segment_bytes
        };
        let spares = self.spares.state().borrow();
        let ready = spares.ready_count();
        let fits_without_reserve = match ready {
            ..limits::RESERVE_SEGMENTS => false,
            limits::RESERVE_SEGMENTS => fits(0),
            _ => true,
        };
        let has_space = match (purpose, spares.can_make_spare()) {
            (SpacePurpose::Ordinary, _) | (SpacePurpose::Reclamation, true) => fits_without_reserve,
            (SpacePurpose::Reclamation, false) => {
                ready > 0 || fits(self.segment_bytes / limits::LAST_SEGMENT_RESERVE_DIVISOR)
            }
            (SpacePurpose::Heads, true) => ready > 0 || fits(self.reserved_tail_bytes),
            (SpacePurpose::Heads, false) => ready > 0 || fits(0),
        };
        has_space && self.failure().is_none()
    }

    /// Returns whether the write of the open batch must wait until a new spare is ready.
    ///
    /// Some records, such as votes, are appended without a prior call to `make_space`. The end of the segment is set
    /// aside for them until a spare is ready. Each batch has an overhead, so they take far less of that space if the
    /// write waits and they share one batch.
    pub(super) fn must_wait_for_spare(&self) -> bool {
        let Some(open) = &self.open else { return false };
        let end = self.tail_offset + open.batch.sealed_bytes_max() as u64;
        let is_near_end = end + self.reserved_tail_bytes > self.segment_bytes;
        let spares = self.spares.state().borrow();
        is_near_end && spares.ready_count() == 0 && spares.can_make_spare()
    }

    /// Returns an upper bound on the segment space for the open batch plus `bytes` bytes of further records. It
    /// includes the overhead of each batch that these records may start.
    fn bytes_needed_max(&self, bytes: usize) -> u64 {
        let batches = bytes / self.options.batch_bytes_max + 1;
        let directory = directory_bytes(self.options.runs_max());
        let batch_overhead =
            OpenBatch::bytes_for_one_record(directory, self.options.witness_bytes_max());
        let open = self
            .open
            .as_ref()
            .map_or(0, |open| open.batch.sealed_bytes_max());
        (open + bytes + batches * (batch_overhead + self.heads_bytes_max())) as u64
    }

    /// Evicts old batches from the cache until there is memory for records of `bytes` bytes. Returns whether it
    /// succeeded.
    fn make_memory_space(&mut self, bytes: usize) -> bool {
        let fits = self
            .open
            .as_ref()
            .is_some_and(|open| open.batch.has_space(bytes));
        let needed = self.reserved_blocks
            + if fits {
                0
            } else {
                1 + bytes / self.options.batch_bytes_max
            };
        while self.pool.available() < needed {
            if !self.batch_cache.evict_oldest(self.commit.durable()) {
                return false;
            }
        }
        true
    }

    /// Recomputes how much space is set aside for records that are appended without a prior call to `make_space`.
    /// Called when the number of groups changes.
    ///
    /// When a node fails, every group may write a few small records at once, such as votes. These may need many
    /// batches, because a batch holds at most `runs_max` such records. Two things are set aside for them:
    ///
    /// * Memory blocks, up to about a quarter of the pool.
    /// * The end of the last segment, up to half of a segment.
    pub(super) fn update_reservations(&mut self) {
        let records = self.groups.len() * limits::RESERVED_RECORDS_PER_GROUP;
        let runs = self.options.runs_max();
        let blocks = records / (runs * BATCHES_PER_BLOCK);
        let limit = self.options.pool_bytes / self.options.block_bytes() / 4;
        self.reserved_blocks = 1 + blocks.min(limit);
        let records_bytes = records.min(runs) * record::record_bytes(payload::HEAD_BYTES);
        let batch = OpenBatch::bytes_for_one_record(
            records_bytes + directory_bytes(runs),
            self.options.witness_bytes_max(),
        );
        let reserved = (1 + records / runs) * batch.min(self.options.batch_bytes_max);
        self.reserved_tail_bytes = (reserved as u64).min(self.segment_bytes / 2);
    }
}
