//! Copies kept entries out of a segment (log file) that is mostly garbage, so that the segment can be freed.
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state. It may be needed for a long time,
//! and a single kept entry would keep its whole segment in use. So such entries are appended again. The segment that
//! they are copied from is the *source*.
//!
//! A batch of writes is *covered* once a later batch on disk records that it is durable. The copies replace the
//! originals only when their batch is covered.
//!
//! ```text
//!   source   │ ··· 17 ······· 42 ···· │     current   │ ... copies(17, 42) │   once covered, the source can be freed
//! ```
//!
//! A record of copies contains complete entries of one group, byte for byte. It does not change the group's Raft log.
//! Kept entries that are received from other members are stored in the same way.
//!
//! Copying begins in any of these cases:
//! * Segments that hold nothing needed but kept entries take more than twice the size of those entries. A few segments
//!   (`KEPT_ALLOWANCE_SEGMENTS`) are not counted.
//! * Space is short.
//! * A segment with kept entries is damaged.
//!
//! Some segments can be freed only after all older segments, for example because they contain a truncation. Unused
//! segments that are *blocked* in this way count as garbage too. To unblock them, the oldest segment is copied out.

use crate::limits::{KEPT_ALLOWANCE_SEGMENTS, KEPT_PIECE_BYTES, WRITE_UNIT_BYTES};
use crate::storage::contents::LiveSegment;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::names::SegmentName;
use crate::storage::format::record::{self, RECORD_HEADER_BYTES, RecordKind, RecordView};
use crate::storage::log::Log;
use crate::storage::log::append::MetaRecord;
use crate::storage::log::capacity::SpaceLevel;
use crate::storage::memory::kept::{PendingRelocation, SegmentUsage};
use crate::storage::memory::kept_addresses::{EntryId, KeptAddress};
use crate::storage::memory::ledger::UseKind;
use crate::storage::options::Waiter;
use margay_types::GroupId;
use margay_types::mutant::{self, Mutant};

/// The approximate number of bytes that each kept entry adds to a checkpoint, which lists the kept entries.
const CHECKPOINT_BYTES_PER_ENTRY: u64 = 8;

/// Limits the copying that is done to unblock segments while space is short. The kept entries of all possible sources
/// must fit into `UNBLOCKING_COST_MAX * (blocked segments + 1)` segments. The limit does not apply at
/// `SpaceLevel::Hard` and above, or if there is enough garbage to start copying anyway.
const UNBLOCKING_COST_MAX: u64 = 4;

/// A segment whose kept entries should be copied out.
#[derive(Clone, Copy, Debug)]
pub struct RelocationSource {
    /// The number and generation of the segment.
    pub name: SegmentName,
    /// Whether the copying is urgent: much garbage has accumulated, space is short, or the segment is damaged.
    pub is_urgent: bool,
    /// The group and the entry at which the search for the segment's entries continues. `None` once the search is
    /// complete.
    next: Option<(GroupId, EntryId)>,
}

impl RelocationSource {
    /// Returns whether `Log::search_source` has found all kept entries of the segment.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.next.is_none()
    }
}

/// The reason for writing copies of kept entries. It determines whether they may use the *reserve*, the log's last
/// spare segment.
#[derive(Clone, Copy, Debug)]
pub enum RelocationReason {
    /// The entries are copied out of this segment in order to free it. They may use the reserve.
    Cleaning(SegmentName),
    /// The entries belong to a checkpoint that this replica is receiving. They must not use the reserve.
    Stream,
    /// The entries replace damaged entries, or belong to an incoming checkpoint that lets a full log free space. They
    /// may use half of the reserve.
    Repair,
}

impl<D: Disk> Log<D> {
    /// Returns the maximum number of bytes of kept entries that should be read, sent or written at a time.
    #[must_use]
    pub fn kept_piece_bytes(&self) -> usize {
        let share = usize::try_from(self.segment_bytes / 2);
        KEPT_PIECE_BYTES.min(share.unwrap_or(usize::MAX))
    }

    /// Selects the next segment whose kept entries should be copied out, among the segments that `is_ready` accepts.
    /// Returns `None` if no copying is needed, or if there is no space for the copies.
    #[must_use]
    pub fn segment_to_clean(
        &self,
        is_ready: impl Fn(SegmentName) -> bool,
    ) -> Option<RelocationSource> {
        self.keeping_groups().next()?;
        let space = self.bytes_left_with_reserve();
        let space = space.saturating_sub(self.kept_checkpoint_bytes_max());
        let is_ready = |name: SegmentName| {
            self.relocation_bytes_max(self.kept.usage(name.number).bytes) <= space && is_ready(name)
        };
        let (mut sources, mut damaged) = (Vec::new(), None);
        for (live, uses) in self.full_segments().filter(|(live, _)| !live.is_held) {
            let usage = self.kept.usage(live.name.number);
            if usage.bytes > 0 && uses.entries == 0 && uses.checkpoints == 0 {
                sources.push((live, usage));
            }
            if usage.bytes > 0
                && self.damaged_segments.contains(&live.name.number)
                && is_ready(live.name)
            {
                damaged = damaged.or(Some(live.name));
            }
        }
        let is_short = self.space_level() > SpaceLevel::Free;
        let live_bytes: u64 = sources.iter().map(|(_, usage)| usage.bytes).sum();
        let waiting = self.blocked_segments().0;
        let held = (sources.len() + waiting).saturating_sub(KEPT_ALLOWANCE_SEGMENTS);
        let excess = (held as u64 * self.segment_bytes).saturating_sub(2 * live_bytes);
        // Unblocking a single segment may require copying all kept entries, because all older segments must be freed
        // first.
        let is_cheap =
            live_bytes <= (waiting as u64 + 1) * self.segment_bytes * UNBLOCKING_COST_MAX;
        let is_worth_all =
            excess > 0 || (is_short && is_cheap) || self.space_level() >= SpaceLevel::Hard;
        let best =
            || (is_short || excess > 0).then(|| self.best_source(&sources, is_short, is_ready))?;
        let oldest = || {
            self.blocking_source(&sources, is_worth_all)
                .filter(|it| is_ready(*it))
        };
        Some(RelocationSource {
            name: damaged.or_else(best).or_else(oldest)?,
            is_urgent: is_short
                || damaged.is_some()
                || excess > self.segment_bytes + live_bytes / 16,
            next: Some((GroupId::SYSTEM, EntryId::default())),
        })
    }

    /// Returns the source with the highest score, which is its garbage multiplied by its age, divided by the bytes to
    /// copy.
    ///
    /// While space is short, a source that cannot be freed before older segments qualifies only if it is nearly empty.
    fn best_source(
        &self,
        sources: &[(&LiveSegment<D::File>, SegmentUsage)],
        is_short: bool,
        is_ready: impl Fn(SegmentName) -> bool,
    ) -> Option<SegmentName> {
        let gaining = sources.iter().filter(|(live, usage)| {
            let is_loss =
                is_short && self.waits_for_older(live) && usage.bytes > self.segment_bytes / 8;
            self.would_free_space(live.name, *usage, is_short) && !is_loss
        });
        let scored = gaining.map(|(live, usage)| {
            let garbage = u128::from(self.segment_bytes - usage.bytes);
            let age = u128::from(self.next_sequence - live.last_sequence);
            (garbage * age / u128::from(usage.bytes), live.name)
        });
        let mut scored: Vec<(u128, SegmentName)> = scored.collect();
        scored.sort_unstable();
        let mut names = scored.into_iter().rev().map(|(_, name)| name);
        names.find(|name| is_ready(*name))
    }

    /// Returns whether copying the kept entries out of a segment would gain enough space.
    ///
    /// The segment must be sparse enough. It must also not be filled almost entirely with earlier copies that are all
    /// still needed. Such a segment can look sparse, because large entries leave its end unused, but copying them again
    /// would gain nothing. `relocated_bytes` detects this case: it is reset when an entry is removed from the segment,
    /// so it counts only copies that are still needed.
    fn would_free_space(&self, name: SegmentName, usage: SegmentUsage, is_short: bool) -> bool {
        let is_sparse = match is_short {
            true => self.relocation_bytes_max(usage.bytes) <= self.segment_bytes / 8 * 7,
            false => usage.bytes <= self.segment_bytes / 2,
        };
        let written_bytes = || {
            let own = self.segments.iter().find(|it| it.live.name == name);
            own.map_or(0, |it| it.written_bytes)
        };
        is_sparse
            && (usage.relocated_bytes < self.segment_bytes / 3
                || self.relocation_bytes_max(usage.relocated_bytes) < written_bytes() / 8 * 7)
    }

    fn waits_for_older(&self, segment: &LiveSegment<D::File>) -> bool {
        let is_oldest = |oldest: &super::Segment<D::File>| oldest.live.name == segment.name;
        (segment.has_cancellations || self.frees_in_order)
            && !self.segments.front().is_some_and(is_oldest)
    }

    /// Returns the oldest segment if it is in `sources` and it blocks a later segment that should be freed.
    ///
    /// A blocked segment should be freed in two cases:
    /// * It is damaged.
    /// * `is_needed` is set, and copying its entries out would gain space.
    fn blocking_source(
        &self,
        sources: &[(&LiveSegment<D::File>, SegmentUsage)],
        is_needed: bool,
    ) -> Option<SegmentName> {
        let oldest = self.segments.front()?.live.name;
        let is_blocked = self.full_segments().any(|(live, uses)| {
            let usage = self.kept.usage(live.name.number);
            let is_wanted = self.damaged_segments.contains(&live.name.number)
                || (is_needed && self.would_free_space(live.name, usage, true));
            is_wanted && uses.entries == 0 && uses.checkpoints == 0 && self.waits_for_older(live)
        });
        (is_blocked && sources.first()?.0.name == oldest).then_some(oldest)
    }

    /// Returns an upper bound on the space that copies of `bytes` bytes take, including the overhead of their batches.
    fn relocation_bytes_max(&self, bytes: u64) -> u64 {
        let batches = bytes / self.kept_piece_bytes().min(self.options.batch_bytes_max) as u64;
        bytes + (batches + 1) * 3 * WRITE_UNIT_BYTES as u64
    }

    /// Estimates the size of the largest checkpoint among the groups with kept entries. Space for it must remain,
    /// because only a checkpoint can free kept entries.
    fn kept_checkpoint_bytes_max(&self) -> u64 {
        let sizes = self.kept.groups().map(|(id, addresses)| {
            let listed = addresses.len() as u64 * CHECKPOINT_BYTES_PER_ENTRY;
            listed.max(self.groups.expect(id).checkpoint_bytes)
        });
        sizes.max().unwrap_or(0)
    }

    /// Recomputes `added_reserve`, the number of extra spares (empty, preallocated segments). They are in addition to
    /// the base spares, which include the reserve. A log that lacks the extra spares and cannot grow refuses ordinary
    /// commands.
    ///
    /// The number is the sum of:
    /// * one spare for copies, if the log has kept entries;
    /// * the spares for checkpoints. Their number is the size of the largest checkpoint of a group with kept entries,
    ///   in segments and rounded down. If the next checkpoints of all groups need more (`checkpoint_reserve`), that
    ///   number is used instead.
    pub(super) fn adjust_reserve(&mut self) {
        let for_checkpoint = self.kept_checkpoint_bytes_max() / self.segment_bytes;
        let for_relocation = usize::from(self.keeping_groups().next().is_some());
        let reserve = for_relocation
            + usize::try_from(for_checkpoint)
                .unwrap_or(0)
                .max(self.checkpoint_reserve);
        let before = std::mem::replace(&mut self.added_reserve, reserve);
        self.spares
            .state()
            .borrow_mut()
            .set_extra_wanted(before, reserve);
    }

    /// Returns each group that has kept entries in `segment`, with the total size of these entries.
    pub fn kept_bytes_by_group(
        &self,
        segment: SegmentName,
    ) -> impl Iterator<Item = (GroupId, u64)> {
        let shares = self.kept.shares_in(segment.number, GroupId::SYSTEM);
        shares.map(|(id, share)| (id, share.bytes))
    }

    /// Returns the groups that have kept entries in the oldest segment.
    pub fn groups_keeping_oldest(&self) -> impl Iterator<Item = GroupId> {
        self.segments
            .front()
            .into_iter()
            .flat_map(|it| self.kept_bytes_by_group(it.live.name))
            .map(|(id, _)| id)
    }

    /// Continues the search for the kept entries in `source`, and examines at most `scanned_max` addresses.
    ///
    /// Calls `take` with the group, the id and the size of each entry that it finds. The search pauses when `take`
    /// returns `false`.
    pub fn search_source(
        &self,
        source: &mut RelocationSource,
        scanned_max: usize,
        mut take: impl FnMut(GroupId, EntryId, usize) -> bool,
    ) {
        let Some((first_group, first)) = source.next.take() else {
            return;
        };
        let (segment, mut left) = (source.name.number, scanned_max);
        for (group, share) in self.kept.shares_in(segment, first_group) {
            let (index, checksum) = (share.lowest, 0);
            let lowest = EntryId { index, checksum };
            let from = if group == first_group {
                first.max(lowest)
            } else {
                lowest
            };
            let addresses = self.kept.addresses(group).into_iter();
            let addresses = addresses.flat_map(|addresses| addresses.from(from));
            for address in addresses.take_while(|it| it.id().index <= share.highest) {
                if left == 0 {
                    source.next = Some((group, address.id()));
                    return;
                }
                left -= 1;
                if address.segment() == segment
                    && !take(group, address.id(), address.length() as usize)
                {
                    left = 0;
                }
            }
        }
    }

    /// Appends copies of kept entries of one group. The caller must have verified the entries. The log starts to use a
    /// copy once its batch is covered.
    ///
    /// Returns the number of entries that were written. It is less than `entries.len()` if space ran out, or if the log
    /// had already failed.
    ///
    /// # Errors
    /// Fails if appending a record fails although the check for space has passed.
    pub fn write_relocated(
        &mut self,
        group: GroupId,
        entries: &[RecordView<'_>],
        reason: RelocationReason,
    ) -> Result<usize, StorageError> {
        let bytes_max = KEPT_PIECE_BYTES.min(self.options.record_bytes_max);
        let mut left = entries;
        while let Some((first, others)) = left.split_first() {
            let mut bytes = first.bytes().len();
            let fitting = others.iter().take_while(|entry| {
                let fits = bytes + entry.bytes().len() <= bytes_max;
                bytes += if fits { entry.bytes().len() } else { 0 };
                fits
            });
            let (together, rest) = left.split_at(1 + fitting.count());
            let needed = record::record_bytes(bytes);
            let has_space = match reason {
                RelocationReason::Cleaning(_) => self.make_space_using_reserve(needed),
                RelocationReason::Stream => {
                    self.space_level() < SpaceLevel::Hard && self.make_space(needed)
                }
                RelocationReason::Repair => self.make_space_for_repair(needed),
            };
            if !has_space {
                break;
            }
            self.append_relocated(group, together, reason)?;
            left = rest;
        }
        Ok(entries.len() - left.len())
    }

    fn append_relocated(
        &mut self,
        group: GroupId,
        entries: &[RecordView<'_>],
        reason: RelocationReason,
    ) -> Result<(), StorageError> {
        let pieces: Vec<&[u8]> = entries.iter().map(RecordView::bytes).collect();
        let meta = MetaRecord::new(RecordKind::Relocated, group);
        let at = self.append_meta(meta, &pieces, Waiter::Nobody)?;
        let narrow = |bytes: usize| u32::try_from(bytes).expect("a record is small");
        let mut offset = at.offset + narrow(RECORD_HEADER_BYTES);
        let addresses = entries.iter().map(|entry| {
            let length = narrow(entry.bytes().len());
            offset += length;
            KeptAddress::new(EntryId::of(entry), at.segment, offset - length, length)
        });
        let source = match reason {
            RelocationReason::Cleaning(source) => Some(source.number),
            RelocationReason::Stream | RelocationReason::Repair => None,
        };
        self.relocated_bytes += source.map_or(0, |_| u64::from(at.length));
        self.ledger.hold(at.sequence, UseKind::Kept, at.segment);
        self.kept.queue_relocation(PendingRelocation {
            sequence: at.sequence,
            group,
            addresses: addresses.collect(),
            source,
        });
        if mutant::is(Mutant::SourceReusedEarly) {
            self.kept.on_covered(u64::MAX, &mut self.ledger);
            self.reclaim_segments();
        }
        Ok(())
    }

    /// Returns whether there are copies that the log does not use yet, because their batch is not covered.
    #[must_use]
    pub fn has_uncovered_relocations(&self) -> bool {
        self.kept.has_uncovered_relocations()
    }

    /// Returns how many bytes were copied out of old segments since the process started, in order to free those
    /// segments.
    #[must_use]
    pub fn relocated_bytes(&self) -> u64 {
        self.relocated_bytes
    }
}
