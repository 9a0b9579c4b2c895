//! Copies kept entries out of a segment that is mostly garbage, so that it can be freed.
//!
//! ```text
//!   source   │ ··· 17 ······· 42 ···· │        tail   │ ... copies(17, 42) │  covered: the source is free
//! ```
//!
//! A record of copies has whole entries of one group, byte for byte. It is no part of the group's tail, and cancels
//! nothing. Entries that come from other members are stored in the same way.
//!
//! Copying begins when the segments that are held for kept entries are less than half alive, beyond an allowance, or
//! when space is short. Segments that wait for all older ones count, too: for them the oldest one is copied out.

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

/// About what a kept entry adds to a checkpoint.
const CHECKPOINT_BYTES_PER_ENTRY: u64 = 8;

/// While space is short, so many segments are copied to free one that waits for them. At the hard mark, any number.
const WAITING_COST_MAX: u64 = 4;

/// A segment whose kept entries should be copied out.
#[derive(Clone, Copy, Debug)]
pub struct RelocationSource {
    /// The segment.
    pub name: SegmentName,
    /// Does garbage grow faster than it is cleaned, is space short, or is the segment damaged?
    pub is_urgent: bool,
    /// Where the search for its entries goes on. `None` at the end.
    next: Option<(GroupId, EntryId)>,
}

impl RelocationSource {
    /// Were all its entries found?
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.next.is_none()
    }
}

/// Why copies are written.
#[derive(Clone, Copy, Debug)]
pub enum RelocationReason {
    /// To free this segment.
    Cleaning(SegmentName),
    /// They belong to a state that is coming in. They must leave the reserve alone.
    Stream,
    /// They take the place of damaged ones, or of a state that is much larger. They may use half of the reserve.
    Repair,
}

impl<D: Disk> Log<D> {
    /// The most bytes of kept entries that should be read, sent or written at a time.
    #[must_use]
    pub fn kept_piece_bytes(&self) -> usize {
        let share = usize::try_from(self.segment_bytes / 2);
        KEPT_PIECE_BYTES.min(share.unwrap_or(usize::MAX))
    }

    /// The next segment to copy out, among those that `is_ready`. `None` if there is no need, or no room.
    #[must_use]
    pub fn segment_to_clean(
        &self,
        is_ready: impl Fn(SegmentName) -> bool,
    ) -> Option<RelocationSource> {
        self.keeping_groups().next()?;
        let space = self.bytes_left_with_reserve();
        let space = space.saturating_sub(self.largest_live_set_bytes());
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
        // To reach one waiting segment, all kept entries may have to be copied.
        let is_cheap = live_bytes <= (waiting as u64 + 1) * self.segment_bytes * WAITING_COST_MAX;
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

    /// The source with the most garbage times age for what it costs. Without space, one that is not free at once
    /// must be nearly empty.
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

    /// Would the copies take less room than their source? Not if nearly all that was written to it are copies of which
    /// none has died: large entries may leave much of every segment unused.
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

    /// The oldest segment, if it is a source and later ones wait for it. A damaged one must not wait, even with space.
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

    /// The most room that copies of so many bytes take, with their batches and witnesses.
    fn relocation_bytes_max(&self, bytes: u64) -> u64 {
        let batches = bytes / self.kept_piece_bytes().min(self.options.batch_bytes_max) as u64;
        bytes + (batches + 1) * 3 * WRITE_UNIT_BYTES as u64
    }

    /// About the size of the largest checkpoint of a group that keeps entries. Only a checkpoint can free them.
    fn largest_live_set_bytes(&self) -> u64 {
        let sizes = self.kept.groups().map(|(id, addresses)| {
            let listed = addresses.len() as u64 * CHECKPOINT_BYTES_PER_ENTRY;
            listed.max(self.groups.expect(id).checkpoint_bytes)
        });
        sizes.max().unwrap_or(0)
    }

    /// With kept entries the soft mark comes earlier: by one segment for copies, and by the largest checkpoint.
    pub(super) fn adjust_reserve(&mut self) {
        let for_checkpoint = self.largest_live_set_bytes() / self.segment_bytes;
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

    /// The groups with kept entries in a segment, and the bytes of these.
    pub fn kept_bytes_by_group(
        &self,
        segment: SegmentName,
    ) -> impl Iterator<Item = (GroupId, u64)> {
        let shares = self.kept.shares_in(segment.number, GroupId::SYSTEM);
        shares.map(|(id, share)| (id, share.bytes))
    }

    /// The groups with kept entries in the oldest segment.
    pub fn groups_keeping_oldest(&self) -> impl Iterator<Item = GroupId> {
        self.segments
            .front()
            .into_iter()
            .flat_map(|it| self.kept_bytes_by_group(it.live.name))
            .map(|(id, _)| id)
    }

    /// Looks at up to `scanned_max` places for entries of the source. `take` gets each with its size, and says whether
    /// it wants more.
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

    /// Writes copies of checked entries of one group. They count once they are covered. Returns for how many there was
    /// room.
    ///
    /// # Errors
    /// If the log has failed.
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
        self.kept.expect_relocation(PendingRelocation {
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

    /// Are there copies that do not count yet?
    #[must_use]
    pub fn has_uncovered_relocations(&self) -> bool {
        self.kept.has_uncovered_relocations()
    }

    /// Bytes that were copied to free segments since the start of the process.
    #[must_use]
    pub fn relocated_bytes(&self) -> u64 {
        self.relocated_bytes
    }
}
