//! How much room the log has, and which records may use it.
//!
//! The log has three marks. They count ready spare segments, including the reserve, once no more can be made:
//!
//! ```text
//!   3 or more   free      everything is accepted
//!   2           soft      leaders refuse ordinary commands
//!   1           hard      followers refuse appends, because only the reserve is left
//!   0           reserve   the reserve is in use for hard states, heads, checkpoints and restarts
//! ```
//!
//! With kept entries the soft mark comes earlier, so that there is room to release them, and to copy the rest. So it
//! does in a log that reserves room for its next checkpoints.
//!
//! The index of entries has its own limit. While a member is away, the index grows with every batch, and it must fit
//! into memory again at the next start. Near its limit, the log also reports the soft mark, and then the hard one.

use crate::limits;
use crate::storage::batches::open_batch::OpenBatch;
use crate::storage::device::disk::Disk;
use crate::storage::format::directory::directory_bytes;
use crate::storage::format::payload;
use crate::storage::format::record;
use crate::storage::log::Log;

/// At least this many batches of small records share one block. A new batch uses the rest of a block as long as that is
/// a quarter of the block.
const BATCHES_PER_BLOCK: usize = 3;

/// With fewer ready spares than this, a log that cannot grow is at its soft mark.
const FREE_SPARES_MIN: usize = 3;

/// How much room the log has; see the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SpaceLevel {
    /// Everything is accepted.
    Free,
    /// Leaders refuse ordinary commands.
    Soft,
    /// Followers refuse appends.
    Hard,
    /// Even the reserve is in use.
    Reserve,
}

/// What room is requested for. While another segment can be made, nothing may use the reserve except heads: a segment
/// that is still being filled is not room yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SpacePurpose {
    /// Records that can wait. They may not use the reserve.
    Ordinary,
    /// Records that free space, such as checkpoints. On a full disk they may use the whole reserve, except for the end
    /// of the last segment, which is kept for hard states. A checkpoint may be larger than the reserve, and must not
    /// stop the node.
    Reclamation,
    /// Head records. They are small, and no segment can be freed without them.
    Heads,
}

impl<D: Disk> Log<D> {
    /// The mark that the log has reached.
    #[must_use]
    pub fn space_level(&self) -> SpaceLevel {
        self.disk_space_level().max(self.index_space_level())
    }

    fn index_space_level(&self) -> SpaceLevel {
        let most = self.index_items_max;
        match self.index_items {
            few if few < most - most / limits::INDEX_SOFT_SHARE => SpaceLevel::Free,
            many if many < most => SpaceLevel::Soft,
            _ => SpaceLevel::Hard,
        }
    }

    fn disk_space_level(&self) -> SpaceLevel {
        let spares = self.spares.state().borrow();
        if spares.can_make() {
            // A log that outruns the filling would find the disk full only when it has used all of it.
            let is_short = spares.obtainable_count() < FREE_SPARES_MIN + self.added_reserve;
            return if is_short {
                SpaceLevel::Soft
            } else {
                SpaceLevel::Free
            };
        }
        match spares.ready_count() {
            0 => SpaceLevel::Reserve,
            1 => SpaceLevel::Hard,
            ready if ready < FREE_SPARES_MIN + self.added_reserve => SpaceLevel::Soft,
            _ => SpaceLevel::Free,
        }
    }

    /// Is there room, in memory and on disk, for records of `bytes` bytes? Drops old batches from memory to make it.
    /// Leaves enough memory and the reserve for hard states. Called before appending anything that can wait: a
    /// proposal, a received append, a checkpoint.
    #[must_use]
    pub fn make_space(&mut self, bytes: usize) -> bool {
        self.index_items < self.index_items_max
            && self.has_segment_space(bytes, SpacePurpose::Ordinary)
            && self.make_memory_space(bytes)
    }

    /// The same as [`Self::make_space`], but may use the reserve. Called before writing a checkpoint or marks, which
    /// will free segments.
    #[must_use]
    pub fn make_space_using_reserve(&mut self, bytes: usize) -> bool {
        self.has_segment_space(bytes, SpacePurpose::Reclamation) && self.make_memory_space(bytes)
    }

    /// The same for entries that mend a replica. A damaged replica keeps segments from being freed, so they may use
    /// half of the reserve. If that is not enough, its replacement needs the rest.
    #[must_use]
    pub fn make_space_for_repair(&mut self, bytes: usize) -> bool {
        let leaves_half = self.bytes_left_with_reserve() >= bytes as u64 + self.segment_bytes / 2;
        self.make_space(bytes) || (leaves_half && self.make_space_using_reserve(bytes))
    }

    /// How many bytes of checkpoints still fit, including the reserve, if nothing else is written.
    #[must_use]
    pub fn bytes_left_with_reserve(&self) -> u64 {
        let spares = self.spares.state().borrow();
        if spares.can_make() {
            return u64::MAX;
        }
        let kept = self.segment_bytes / limits::LAST_SEGMENT_RESERVE_SHARE;
        let tail = self.segment_bytes.saturating_sub(self.tail_offset + kept);
        tail + spares.ready_count() as u64 * self.segment_bytes
    }

    /// The next checkpoints need this many bytes. If the options say so, the log keeps spares for them.
    pub fn reserve_for_checkpoints(&mut self, bytes: u64) {
        let is_wanted = self.options.reserves_checkpoints && bytes > self.segment_bytes / 2;
        // The end of a segment stays empty if the next record does not fit.
        let usable_bytes = self.segment_bytes - self.options.record_bytes_max as u64;
        let segments = usize::try_from(bytes.div_ceil(usable_bytes)).unwrap_or(usize::MAX);
        // Sessions and deletions fill some segments past the soft mark before a checkpoint is worth it.
        let segments =
            segments.min(self.options.segments_max) + limits::SEGMENTS_BEFORE_CHECKPOINT_WHEN_SHORT;
        self.checkpoint_reserve = if is_wanted { segments } else { 0 };
        self.adjust_reserve();
    }

    /// The log can grow by this many bytes, as [`Self::free_bytes`] has just found. `u64::MAX` if nobody asks any more.
    pub fn on_free_bytes(&mut self, bytes: u64) {
        let segments = usize::try_from(bytes / self.segment_bytes).unwrap_or(usize::MAX);
        self.spares.state().borrow_mut().on_space_for(segments);
    }

    /// The size of those spares.
    #[must_use]
    pub fn checkpoint_reserve_bytes(&self) -> u64 {
        self.checkpoint_reserve as u64 * self.segment_bytes
    }

    /// The size of all spares that are ready.
    #[must_use]
    pub fn spare_bytes(&self) -> u64 {
        self.spares.state().borrow().ready_count() as u64 * self.segment_bytes
    }

    /// How many bytes fit before the soft mark: into the segments that the log has, and into those that it can make.
    pub fn bytes_before_soft_mark(&self) -> impl Future<Output = (u64, u64)> + use<D> {
        let (free, segment_bytes) = (self.free_bytes(), self.segment_bytes);
        let is_free = self.space_level() == SpaceLevel::Free;
        let ready = self.spares.state().borrow().ready_count();
        let needed = FREE_SPARES_MIN + self.added_reserve;
        let tail = segment_bytes.saturating_sub(self.tail_offset);
        let own = tail + ready.saturating_sub(needed) as u64 * segment_bytes;
        let missing = needed.saturating_sub(ready) as u64;
        async move {
            let segments = free.await.unwrap_or(0) / segment_bytes;
            match is_free {
                true => (own, segments.saturating_sub(missing) * segment_bytes),
                false => (0, 0),
            }
        }
    }

    /// Makes room for head records or a witness. They may be all that is still missing before the oldest segment can be
    /// freed.
    pub(super) fn make_space_for_heads(&mut self) -> bool {
        let bytes = record::record_bytes(payload::HEAD_BYTES);
        self.has_segment_space(bytes, SpacePurpose::Heads) && self.make_memory_space(bytes)
    }

    /// Do records of `bytes` bytes fit into the part of this segment and of the spares that `purpose` may use?
    #[inline(always)]
    fn has_segment_space(&self, bytes: usize, purpose: SpacePurpose) -> bool {
        let fits =
            |kept| self.tail_offset + self.most_bytes_with(bytes) + kept <= self.segment_bytes;
        let spares = self.spares.state().borrow();
        let ready = spares.ready_count();
        let has_beyond_reserve = match ready {
            ..limits::RESERVE_SEGMENTS => false,
            limits::RESERVE_SEGMENTS => fits(0),
            _ => true,
        };
        let has_space = match (purpose, spares.can_make()) {
            (SpacePurpose::Ordinary, _) | (SpacePurpose::Reclamation, true) => has_beyond_reserve,
            (SpacePurpose::Reclamation, false) => {
                ready > 0 || fits(self.segment_bytes / limits::LAST_SEGMENT_RESERVE_SHARE)
            }
            (SpacePurpose::Heads, true) => ready > 0 || fits(self.reserved_tail_bytes),
            (SpacePurpose::Heads, false) => ready > 0 || fits(0),
        };
        has_space && self.failure().is_none()
    }

    /// Must the open batch wait for the spare that is being made? After the batch, the segment must keep room for all
    /// records that may be written without asking until the spare is ready. Hard states that wait together take a
    /// fraction of the room that they would take in separate batches.
    pub(super) fn waits_for_spare(&self) -> bool {
        let Some(open) = &self.open else { return false };
        let end = self.tail_offset + open.batch.closed_bytes() as u64;
        let is_near_end = end + self.reserved_tail_bytes > self.segment_bytes;
        let spares = self.spares.state().borrow();
        is_near_end && spares.ready_count() == 0 && spares.can_make()
    }

    /// The most bytes of the segment that are used when records of `bytes` bytes join the open batch.
    fn most_bytes_with(&self, bytes: usize) -> u64 {
        let batches = bytes / self.options.batch_bytes_max + 1;
        let directory = directory_bytes(self.options.runs_max());
        let frame = OpenBatch::bytes_min(directory, self.options.witness_bytes_max());
        let open = self
            .open
            .as_ref()
            .map_or(0, |open| open.batch.closed_bytes());
        (open + bytes + batches * (frame + self.heads_bytes_max())) as u64
    }

    /// Drops old batches until there is memory for records of `bytes` bytes. Returns whether there is.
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
            if !self.memory.evict_oldest(self.commit.durable()) {
                return false;
            }
        }
        true
    }

    /// Called when the number of groups changes. Reserves memory, and the end of the last segment, for records that are
    /// written without asking. When a node fails, every group may write a few small records at once, and full
    /// directories close their batches early. The reservation is at most a quarter of the pool and half of a segment.
    pub(super) fn update_reservations(&mut self) {
        let records = self.groups.len() * limits::RESERVED_RECORDS_PER_GROUP;
        let runs = self.options.runs_max();
        let blocks = records / (runs * BATCHES_PER_BLOCK);
        let most = self.options.pool_bytes / self.options.block_bytes() / 4;
        self.reserved_blocks = 1 + blocks.min(most);
        let small = records.min(runs) * record::record_bytes(payload::HEAD_BYTES);
        let batch = OpenBatch::bytes_min(
            small + directory_bytes(runs),
            self.options.witness_bytes_max(),
        );
        let reserved = (1 + records / runs) * batch.min(self.options.batch_bytes_max);
        self.reserved_tail_bytes = (reserved as u64).min(self.segment_bytes / 2);
    }
}
