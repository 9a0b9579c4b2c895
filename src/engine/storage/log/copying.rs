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
use crate::storage::log::append::OwnRecord;
use crate::storage::log::room::Room;
use crate::storage::memory::kept::{Copies, Load};
use crate::storage::memory::kept_places::{EntryId, KeptPlace};
use crate::storage::memory::ledger::Use;
use crate::storage::options::Waiter;
use margay_types::GroupId;
use margay_types::mutant::{self, Mutant};

/// About what a kept entry adds to a checkpoint.
const CHECKPOINT_BYTES_PER_ENTRY: u64 = 8;

/// While space is short, so many segments are copied to free one that waits for them. At the hard mark, any number.
const WAITING_COST_MAX: u64 = 4;

/// A segment whose kept entries should be copied out.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    /// The segment.
    pub name: SegmentName,
    /// Does garbage grow faster than it is cleaned, is space short, or is the segment damaged?
    pub is_urgent: bool,
    /// Where the search for its entries goes on. `None` at the end.
    next: Option<(GroupId, EntryId)>,
}

impl Source {
    /// Were all its entries found?
    #[must_use]
    pub fn is_searched(&self) -> bool {
        self.next.is_none()
    }
}

/// Why copies are written.
#[derive(Clone, Copy, Debug)]
pub enum Copied {
    /// To free this segment.
    From(SegmentName),
    /// They belong to a state that is coming in. They must leave the reserve alone.
    ForStream,
    /// They take the place of damaged ones, or of a state that is much larger. They may use half of the reserve.
    ForRepair,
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
    pub fn segment_to_clean(&self, is_ready: impl Fn(SegmentName) -> bool) -> Option<Source> {
        self.keeping_groups().next()?;
        let room = self.upkeep_bytes_left();
        let room = room.saturating_sub(self.largest_live_set_bytes());
        let is_ready = |name: SegmentName| {
            self.copying_bytes(self.kept.load(name.number).bytes) <= room && is_ready(name)
        };
        let (mut sources, mut damaged) = (Vec::new(), None);
        for (live, uses) in self.full_segments().filter(|(live, _)| !live.is_held) {
            let load = self.kept.load(live.name.number);
            if load.bytes > 0 && uses.entries == 0 && uses.checkpoints == 0 {
                sources.push((live, load));
            }
            if load.bytes > 0 && self.doubtful.contains(&live.name.number) && is_ready(live.name) {
                damaged = damaged.or(Some(live.name));
            }
        }
        let is_short = self.room() > Room::Free;
        let live_bytes: u64 = sources.iter().map(|(_, load)| load.bytes).sum();
        let waiting = self.waiting().0;
        let held = (sources.len() + waiting).saturating_sub(KEPT_ALLOWANCE_SEGMENTS);
        let excess = (held as u64 * self.segment_bytes).saturating_sub(2 * live_bytes);
        // To reach one waiting segment, all kept entries may have to be copied.
        let is_cheap = live_bytes <= (waiting as u64 + 1) * self.segment_bytes * WAITING_COST_MAX;
        let is_worth_all = excess > 0 || (is_short && is_cheap) || self.room() >= Room::Hard;
        let best =
            || (is_short || excess > 0).then(|| self.best_source(&sources, is_short, is_ready))?;
        let oldest = || {
            self.source_in_front(&sources, is_worth_all)
                .filter(|it| is_ready(*it))
        };
        Some(Source {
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
        sources: &[(&LiveSegment<D::File>, Load)],
        is_short: bool,
        is_ready: impl Fn(SegmentName) -> bool,
    ) -> Option<SegmentName> {
        let gaining = sources.iter().filter(|(live, load)| {
            let is_loss =
                is_short && self.waits_for_older(live) && load.bytes > self.segment_bytes / 8;
            self.is_gain(live.name, *load, is_short) && !is_loss
        });
        let scored = gaining.map(|(live, load)| {
            let garbage = u128::from(self.segment_bytes - load.bytes);
            let age = u128::from(self.next_sequence - live.last_sequence);
            (garbage * age / u128::from(load.bytes), live.name)
        });
        let mut scored: Vec<(u128, SegmentName)> = scored.collect();
        scored.sort_unstable();
        let mut names = scored.into_iter().rev().map(|(_, name)| name);
        names.find(|name| is_ready(*name))
    }

    /// Would the copies take less room than their source? Not if nearly all that was written to it are copies of which
    /// none has died: large entries may leave much of every segment unused.
    fn is_gain(&self, name: SegmentName, load: Load, is_short: bool) -> bool {
        let is_sparse = match is_short {
            true => self.copying_bytes(load.bytes) <= self.segment_bytes / 8 * 7,
            false => load.bytes <= self.segment_bytes / 2,
        };
        let written_bytes = || {
            let own = self.segments.iter().find(|it| it.live.name == name);
            own.map_or(0, |it| it.written_bytes)
        };
        is_sparse
            && (load.copied_bytes < self.segment_bytes / 3
                || self.copying_bytes(load.copied_bytes) < written_bytes() / 8 * 7)
    }

    fn waits_for_older(&self, segment: &LiveSegment<D::File>) -> bool {
        let is_oldest = |oldest: &super::Segment<D::File>| oldest.live.name == segment.name;
        (segment.keeps_dead || self.frees_in_order) && !self.segments.front().is_some_and(is_oldest)
    }

    /// The oldest segment, if it is a source and later ones wait for it. A damaged one must not wait, even with space.
    fn source_in_front(
        &self,
        sources: &[(&LiveSegment<D::File>, Load)],
        is_needed: bool,
    ) -> Option<SegmentName> {
        let oldest = self.segments.front()?.live.name;
        let is_blocked = self.full_segments().any(|(live, uses)| {
            let load = self.kept.load(live.name.number);
            let is_wanted = self.doubtful.contains(&live.name.number)
                || (is_needed && self.is_gain(live.name, load, true));
            is_wanted && uses.entries == 0 && uses.checkpoints == 0 && self.waits_for_older(live)
        });
        (is_blocked && sources.first()?.0.name == oldest).then_some(oldest)
    }

    /// The most room that copies of so many bytes take, with their batches and witnesses.
    fn copying_bytes(&self, bytes: u64) -> u64 {
        let batches = bytes / self.kept_piece_bytes().min(self.options.batch_bytes_max) as u64;
        bytes + (batches + 1) * 3 * WRITE_UNIT_BYTES as u64
    }

    /// About the size of the largest checkpoint of a group that keeps entries. Only a checkpoint can free them.
    fn largest_live_set_bytes(&self) -> u64 {
        let sizes = self.kept.groups().map(|(id, places)| {
            let listed = places.len() as u64 * CHECKPOINT_BYTES_PER_ENTRY;
            listed.max(self.groups.expect(id).checkpoint_bytes)
        });
        sizes.max().unwrap_or(0)
    }

    /// With kept entries the soft mark comes earlier: by one segment for copies, and by the largest checkpoint.
    pub(super) fn adjust_reserve(&mut self) {
        let for_checkpoint = self.largest_live_set_bytes() / self.segment_bytes;
        let for_copies = usize::from(self.keeping_groups().next().is_some());
        let reserve = for_copies
            + usize::try_from(for_checkpoint)
                .unwrap_or(0)
                .max(self.checkpoint_reserve);
        let before = std::mem::replace(&mut self.added_reserve, reserve);
        self.spares.state().borrow_mut().want_more(before, reserve);
    }

    /// The groups with kept entries in a segment, and the bytes of these.
    pub fn keepers_of(&self, segment: SegmentName) -> impl Iterator<Item = (GroupId, u64)> {
        let shares = self.kept.shares_in(segment.number, GroupId::SYSTEM);
        shares.map(|(id, share)| (id, share.bytes))
    }

    /// The groups with kept entries in the oldest segment.
    pub fn oldest_keepers(&self) -> impl Iterator<Item = GroupId> {
        self.segments
            .front()
            .into_iter()
            .flat_map(|it| self.keepers_of(it.live.name))
            .map(|(id, _)| id)
    }

    /// Looks at up to `looks` places for entries of the source. `take` gets each with its size, and says whether it
    /// wants more.
    pub fn search_source(
        &self,
        source: &mut Source,
        looks: usize,
        mut take: impl FnMut(GroupId, EntryId, usize) -> bool,
    ) {
        let Some((first_group, first)) = source.next.take() else {
            return;
        };
        let (segment, mut left) = (source.name.number, looks);
        for (group, share) in self.kept.shares_in(segment, first_group) {
            let (index, checksum) = (share.lowest, 0);
            let lowest = EntryId { index, checksum };
            let from = if group == first_group {
                first.max(lowest)
            } else {
                lowest
            };
            let places = self.kept.places(group).into_iter();
            let places = places.flat_map(|places| places.from(from));
            for place in places.take_while(|it| it.id().index <= share.highest) {
                if left == 0 {
                    source.next = Some((group, place.id()));
                    return;
                }
                left -= 1;
                if place.segment() == segment && !take(group, place.id(), place.length() as usize) {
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
    pub fn write_copies(
        &mut self,
        group: GroupId,
        entries: &[RecordView<'_>],
        why: Copied,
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
            let has_room = match why {
                Copied::From(_) => self.make_room_for_upkeep(needed),
                Copied::ForStream => self.room() < Room::Hard && self.make_room(needed),
                Copied::ForRepair => self.make_room_for_mending(needed),
            };
            if !has_room {
                break;
            }
            self.append_copies(group, together, why)?;
            left = rest;
        }
        Ok(entries.len() - left.len())
    }

    fn append_copies(
        &mut self,
        group: GroupId,
        entries: &[RecordView<'_>],
        why: Copied,
    ) -> Result<(), StorageError> {
        let pieces: Vec<&[u8]> = entries.iter().map(RecordView::bytes).collect();
        let own = OwnRecord::new(RecordKind::Copy, group);
        let at = self.append_own(own, &pieces, Waiter::Nobody)?;
        let narrow = |bytes: usize| u32::try_from(bytes).expect("a record is small");
        let mut offset = at.offset + narrow(RECORD_HEADER_BYTES);
        let places = entries.iter().map(|entry| {
            let length = narrow(entry.bytes().len());
            offset += length;
            KeptPlace::new(EntryId::of(entry), at.segment, offset - length, length)
        });
        let source = match why {
            Copied::From(source) => Some(source.number),
            Copied::ForStream | Copied::ForRepair => None,
        };
        self.copied_bytes += source.map_or(0, |_| u64::from(at.length));
        self.ledger.hold(at.sequence, Use::Kept, at.segment);
        self.kept.expect_copies(Copies {
            sequence: at.sequence,
            group,
            places: places.collect(),
            source,
        });
        if mutant::is(Mutant::SourceReusedEarly) {
            self.kept.on_covered(u64::MAX, &mut self.ledger);
            self.tend();
        }
        Ok(())
    }

    /// Are there copies that do not count yet?
    #[must_use]
    pub fn has_uncovered_copies(&self) -> bool {
        self.kept.has_uncovered_copies()
    }

    /// Bytes that were copied to free segments since the start of the process.
    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }
}
