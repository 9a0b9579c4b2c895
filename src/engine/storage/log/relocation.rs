//! Copies kept entries out of a segment (log file) that is mostly garbage, so that the segment can be freed. This is
//! called *relocation*.
//!
//! A *kept entry* is a log entry that a state machine retains as part of its state. It may be needed for a long time,
//! and a single kept entry would keep its whole segment in use. So such entries are appended again. The segment that
//! they are copied from is the *source*.
//!
//! The copies replace the originals only when their batch (disk write) is *covered*: a later durable batch records that
//! it is durable.
//!
//! The copies are wrapped in a `Relocated` record, which contains complete entries of one group, byte for byte. That
//! record does not change the group's Raft log. Kept entries that are received from other members are stored in the
//! same way.
//!
//! Some segments can be freed only after all older segments, for example because they contain a truncation. Such a
//! segment is *blocked*. To unblock it, the kept entries of the oldest segment are copied out.
//!
//! The log looks for a source in any of these cases:
//! * There is too much garbage. The log counts the unused blocked segments, and the segments that only kept entries
//!   keep in use, and subtracts `KEPT_ALLOWANCE_SEGMENTS`. The garbage is too much if the rest takes more than twice
//!   the size of those entries.
//! * Space is short.
//! * A damaged segment has kept entries, or is blocked.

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

/// Limits the cost of unblocking while space is short: about this many segments' worth of kept entries may be copied
/// for each blocked segment. The limit does not apply at `SpaceLevel::Hard` and above, or if there is too much garbage
/// anyway.
const UNBLOCKING_COST_MAX: u64 = 4;

/// A segment whose kept entries should be copied out.
#[derive(Clone, Copy, Debug)]
pub struct RelocationSource {
    /// The segment's file number, and its generation, which distinguishes reuses of the file.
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

/// The reason for writing copies of kept entries. It determines whether the copies may use the *reserve*. The reserve
/// is the log's last *spare* (an empty, preallocated segment).
#[derive(Clone, Copy, Debug)]
pub enum RelocationReason {
    /// The entries are copied out of this segment in order to free it. They may use the reserve if no further segment
    /// can be created.
    Freeing(SegmentName),
    /// The entries belong to a checkpoint that this replica is receiving or restoring. They must not use the reserve.
    Stream,
    /// The entries replace damaged entries. Also used for an incoming checkpoint that a full log needs in order to free
    /// space. The entries may use part of the reserve; see `Log::make_space_for_repair`.
    Repair,
}

impl<D: Disk> Log<D> {
    /// Returns the maximum number of bytes of kept entries that should be read, sent or written at a time.
    #[must_use]
    pub fn kept_piece_bytes(&self) -> usize {
        let share = usize::try_from(self.segment_bytes / 2);
        KEPT_PIECE_BYTES.min(share.unwrap_or(usize::MAX))
    }

    /// Selects the next source among the segments that `is_ready` accepts. Returns `None` if no copying is needed. Also
    /// returns `None` if each accepted segment is either not worth copying, or has more kept entries than the log has
    /// space for.
    ///
    /// A damaged segment comes first, then the result of `best_source`, then the result of `blocking_source`. The
    /// copying is urgent, among other cases, if the garbage exceeds its limit by one segment plus 1/16 of the kept
    /// bytes.
    #[must_use]
    pub fn segment_to_relocate(
        &self,
        is_ready: impl Fn(SegmentName) -> bool,
    ) -> Option<RelocationSource> {
        self.groups_with_kept().next()?;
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
        let kept_bytes: u64 = sources.iter().map(|(_, usage)| usage.bytes).sum();
        let blocked = self.blocked_segments().0;
        let occupied = (sources.len() + blocked).saturating_sub(KEPT_ALLOWANCE_SEGMENTS);
        let excess = (occupied as u64 * self.segment_bytes).saturating_sub(2 * kept_bytes);
        // The cost of unblocking is estimated as the kept entries of all sources, because in the worst case they are
        // all older than the blocked segment.
        let is_cheap =
            kept_bytes <= (blocked as u64 + 1) * self.segment_bytes * UNBLOCKING_COST_MAX;
        let is_worth_unblocking =
            excess > 0 || (is_short && is_cheap) || self.space_level() >= SpaceLevel::Hard;
        let best =
            || (is_short || excess > 0).then(|| self.best_source(&sources, is_short, is_ready))?;
        let oldest = || {
            self.blocking_source(&sources, is_worth_unblocking)
                .filter(|it| is_ready(*it))
        };
        Some(RelocationSource {
            name: damaged.or_else(best).or_else(oldest)?,
            is_urgent: is_short
                || damaged.is_some()
                || excess > self.segment_bytes + kept_bytes / 16,
            next: Some((GroupId::SYSTEM, EntryId::default())),
        })
    }

    /// Returns the source with the highest score, `garbage * age / bytes to copy`, among those that are ready and would
    /// free space.
    ///
    /// While space is short, a blocked source qualifies only if kept entries fill at most an eighth of it.
    fn best_source(
        &self,
        sources: &[(&LiveSegment<D::File>, SegmentUsage)],
        is_short: bool,
        is_ready: impl Fn(SegmentName) -> bool,
    ) -> Option<SegmentName> {
        let gaining = sources.iter().filter(|(live, usage)| {
            let is_wasteful =
                is_short && self.waits_for_older(live) && usage.bytes > self.segment_bytes / 8;
            self.would_free_space(live.name, *usage, is_short) && !is_wasteful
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

    /// Returns whether copying the kept entries out of a segment would gain enough space. Two conditions must hold:
    ///
    /// * The segment is sparse. Its kept entries fill at most half of it, or 7/8 while space is short.
    /// * The segment is not just a set of earlier copies that are all still needed. Such a segment can look sparse,
    ///   because large entries leave its end unused, but new copies would take as much space. It is recognised by
    ///   `usage.relocated_bytes`, the bytes copied into it since it last lost an entry. They amount to at least a third
    ///   of the segment, and to 7/8 of the bytes written to it.
    fn would_free_space(&self, name: SegmentName, usage: SegmentUsage, is_short: bool) -> bool {
        let is_sparse = match is_short {
            true => self.relocation_bytes_max(usage.bytes) <= self.segment_bytes / 8 * 7,
            false => usage.bytes <= self.segment_bytes / 2,
        };
        let written_bytes = || {
            let found = self.segments.iter().find(|it| it.live.name == name);
            found.map_or(0, |it| it.written_bytes)
        };
        is_sparse
            && (usage.relocated_bytes < self.segment_bytes / 3
                || self.relocation_bytes_max(usage.relocated_bytes) < written_bytes() / 8 * 7)
    }

    /// Returns whether `segment` is blocked, which means that older segments must be freed first.
    fn waits_for_older(&self, segment: &LiveSegment<D::File>) -> bool {
        let is_oldest = |oldest: &super::Segment<D::File>| oldest.live.name == segment.name;
        (segment.has_cancellations || self.frees_in_order)
            && !self.segments.front().is_some_and(is_oldest)
    }

    /// Returns the oldest segment, if it is in `sources` and should be freed to unblock a later segment.
    ///
    /// That later segment must hold no needed records other than kept entries. It must also meet one of these
    /// conditions:
    /// * It is damaged.
    /// * `should_unblock` is set, and copying its kept entries out would gain space.
    fn blocking_source(
        &self,
        sources: &[(&LiveSegment<D::File>, SegmentUsage)],
        should_unblock: bool,
    ) -> Option<SegmentName> {
        let oldest = self.segments.front()?.live.name;
        let is_blocked = self.full_segments().any(|(live, uses)| {
            let usage = self.kept.usage(live.name.number);
            let is_wanted = self.damaged_segments.contains(&live.name.number)
                || (should_unblock && self.would_free_space(live.name, usage, true));
            is_wanted && uses.entries == 0 && uses.checkpoints == 0 && self.waits_for_older(live)
        });
        (is_blocked && sources.first()?.0.name == oldest).then_some(oldest)
    }

    /// Estimates the space that copies of `bytes` bytes take, assuming that they are written in pieces of the maximum
    /// size. Three write units are allowed for the overhead of each batch.
    fn relocation_bytes_max(&self, bytes: u64) -> u64 {
        let batches = bytes / self.kept_piece_bytes().min(self.options.batch_bytes_max) as u64;
        bytes + (batches + 1) * 3 * WRITE_UNIT_BYTES as u64
    }

    /// Estimates the size of the largest checkpoint among the groups with kept entries. Copying must leave this much
    /// space free, because the log learns only from a checkpoint which kept entries are garbage.
    fn kept_checkpoint_bytes_max(&self) -> u64 {
        let sizes = self.kept.groups().map(|(id, addresses)| {
            let listed = addresses.len() as u64 * CHECKPOINT_BYTES_PER_ENTRY;
            listed.max(self.groups.expect(id).checkpoint_bytes)
        });
        sizes.max().unwrap_or(0)
    }

    /// Recomputes `extra_spares`, the number of spares that the log wants in addition to its usual ones. A log that
    /// lacks these extra spares and cannot grow refuses ordinary commands.
    ///
    /// There is one extra spare for copies, if any of the log's groups has kept entries, or had some since the process
    /// started. The others are for checkpoints. Their number is the greater of:
    /// * the number of whole segments that the largest checkpoint of a group with kept entries fills;
    /// * `checkpoint_spares`, the number that the next checkpoints of all groups need.
    pub(super) fn update_extra_spares(&mut self) {
        let for_checkpoint = self.kept_checkpoint_bytes_max() / self.segment_bytes;
        let for_relocation = usize::from(self.groups_with_kept().next().is_some());
        let reserve = for_relocation
            + usize::try_from(for_checkpoint)
                .unwrap_or(0)
                .max(self.checkpoint_spares);
        let before = std::mem::replace(&mut self.extra_spares, reserve);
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
        let shares = self.kept.group_usages_in(segment.number, GroupId::SYSTEM);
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

    /// Continues the search for the kept entries in `source`. The search scans the addresses of kept entries, including
    /// some in other segments, and pauses after `scanned_max` addresses.
    ///
    /// Calls `on_found` with the group, the id and the size of each entry that it finds in `source`. The search also
    /// pauses when `on_found` returns `false`.
    pub fn search_source(
        &self,
        source: &mut RelocationSource,
        scanned_max: usize,
        mut on_found: impl FnMut(GroupId, EntryId, usize) -> bool,
    ) {
        let Some((first_group, first)) = source.next.take() else {
            return;
        };
        let (segment, mut left) = (source.name.number, scanned_max);
        for (group, share) in self.kept.group_usages_in(segment, first_group) {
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
                    && !on_found(group, address.id(), address.length() as usize)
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
    /// Fails if a record cannot be appended even though there was space for it.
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
                RelocationReason::Freeing(_) => self.make_space_using_reserve(needed),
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
        let to_u32 = |bytes: usize| u32::try_from(bytes).expect("a record is small");
        let mut offset = at.offset + to_u32(RECORD_HEADER_BYTES);
        let addresses = entries.iter().map(|entry| {
            let length = to_u32(entry.bytes().len());
            offset += length;
            KeptAddress::new(EntryId::of(entry), at.segment, offset - length, length)
        });
        let source = match reason {
            RelocationReason::Freeing(source) => Some(source.number),
            RelocationReason::Stream | RelocationReason::Repair => None,
        };
        self.relocated_bytes += source.map_or(0, |_| u64::from(at.length));
        self.ledger
            .hold_until_covered(at.sequence, UseKind::Kept, at.segment);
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
