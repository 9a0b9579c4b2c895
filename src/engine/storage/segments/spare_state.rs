//! What a log and the task of [`super::spares`] know of its spare segments, and which work comes next.

use crate::limits;
use crate::storage::contents::SpareSegment;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::{FullSegment, SegmentEntry};
use crate::storage::format::names::SegmentName;
use crate::storage::segments::spare_trimmer::SpareTrimmer;
use crate::storage::segments::surplus::SurplusSegment;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// A segment that is no longer needed.
#[derive(Debug)]
pub(crate) struct FreedSegment<F> {
    /// Number of the file, and the generation that has ended.
    pub(crate) name: SegmentName,
    /// The open file.
    pub(crate) file: F,
    /// Shared with the reads in progress.
    pub(crate) pin: Rc<()>,
}

/// The state that the log and the background task share.
#[derive(Debug)]
pub(crate) struct SpareState<F> {
    /// The segments that the next manifest must list, by number.
    pub(super) entries: BTreeMap<u32, SegmentEntry>,
    pub(super) ready: VecDeque<SpareSegment<F>>,
    freed: VecDeque<FreedSegment<F>>,
    /// Segments in use whose files were deleted. They are not used again.
    deleted: BTreeSet<u32>,
    /// Damaged or deleted segments that are given up, but that the manifest on disk may still list.
    pub(crate) unlisting: Vec<SegmentName>,
    /// Somebody has deleted files, perhaps also one that is being made ready.
    pub(super) has_lost_files: bool,
    wanted: usize,
    segments_max: usize,
    /// How many segments the disk had room for when it was last asked, with those that were listed then.
    segments_possible: usize,
    /// Number of segments taken since the last review of the spares, and the smallest number of spares since then.
    taken: usize,
    fewest_ready: usize,
    /// Number of spares that were not needed for a long time.
    pub(super) excess_count: usize,
    pub(crate) trimmer: SpareTrimmer,
    /// The spare that is being removed, between two pieces.
    pub(super) surplus: Option<SurplusSegment<F>>,
    /// The disk has so little room that the removal hurries.
    pub(super) is_space_needed: bool,
    /// For this many more switches, new segments are not filled.
    pub(super) outrun_switches: usize,
    /// An earlier process life may have left a file behind that it was filling or removing.
    pub(super) may_have_orphans: bool,
    pub(super) is_running: bool,
    /// The last attempt to create a segment found no room on the disk.
    pub(super) is_disk_full: bool,
    /// One more attempt is allowed.
    may_try_again: bool,
    pub(super) failure: Option<StorageError>,
    /// The manifest lists files that are not needed any more.
    pub(crate) is_manifest_stale: bool,
}

/// The next piece of work for the task.
#[derive(Debug)]
pub(super) enum SpareStep<F> {
    List,
    Recycle(FreedSegment<F>),
    Unlist(SurplusSegment<F>),
    Shrink(SurplusSegment<F>),
    Fill(u32),
    Sweep,
}

impl<F: Clone> SpareState<F> {
    pub(crate) fn new(
        entries: Vec<SegmentEntry>,
        ready: Vec<SpareSegment<F>>,
        wanted: usize,
        segments_max: usize,
    ) -> Self {
        Self {
            entries: entries
                .into_iter()
                .map(|entry| (entry.name.number, entry))
                .collect(),
            taken: 0,
            fewest_ready: ready.len(),
            excess_count: 0,
            trimmer: SpareTrimmer::default(),
            surplus: None,
            is_space_needed: false,
            outrun_switches: 0,
            ready: ready.into(),
            freed: VecDeque::new(),
            deleted: BTreeSet::new(),
            unlisting: Vec::new(),
            has_lost_files: false,
            wanted,
            segments_max,
            segments_possible: usize::MAX,
            may_have_orphans: true,
            is_running: false,
            is_disk_full: false,
            may_try_again: false,
            failure: None,
            is_manifest_stale: false,
        }
    }

    /// Takes a segment to write to, a filled one if possible.
    pub(crate) fn take_ready(&mut self) -> Option<SpareSegment<F>> {
        let filled = self.ready.iter().position(is_filled);
        let taken = self.ready.remove(filled.unwrap_or(0));
        self.taken += usize::from(taken.is_some());
        self.fewest_ready = self.fewest_ready.min(self.ready.len());
        self.excess_count = (self.excess_count).min(self.ready.len().saturating_sub(self.wanted));
        if self.taken >= limits::SPARES_REVIEW_SEGMENTS {
            self.excess_count = self.fewest_ready.saturating_sub(self.wanted);
            (self.taken, self.fewest_ready) = (0, self.ready.len());
        }
        taken
    }

    /// The log has used a segment up, and has taken the next one. If that was the last spare, it outruns the filling.
    pub(crate) fn on_used_up(&mut self) {
        self.outrun_switches = match self.ready.len() > limits::RESERVE_SEGMENTS {
            true => self.outrun_switches.saturating_sub(1),
            false => limits::OUTRUN_SEGMENTS,
        };
    }

    /// From now on `now` spares are wanted beyond the usual ones, instead of `before`.
    pub(crate) fn set_extra_wanted(&mut self, before: usize, now: usize) {
        self.wanted = self.wanted - before + now;
    }

    /// Number of segments that can be taken now.
    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// The disk has room for so many segments more.
    pub(crate) fn on_space_for(&mut self, segments: usize) {
        self.segments_possible = self.entries.len().saturating_add(segments);
    }

    /// Number of segments that are ready, or that can probably be made ready.
    pub(crate) fn obtainable_count(&self) -> usize {
        (self.ready.len() + self.freed.len())
            .saturating_add(self.segments_possible.saturating_sub(self.entries.len()))
    }

    /// Is there a filled spare in addition to the reserve?
    pub(crate) fn has_filled(&self) -> bool {
        self.ready.len() > limits::RESERVE_SEGMENTS && self.ready.iter().any(is_filled)
    }

    /// Number of segments in the manifest.
    pub(crate) fn listed_count(&self) -> usize {
        self.entries.len()
    }

    /// Can another segment probably be provided?
    pub(crate) fn can_make(&self) -> bool {
        let may_fill = self.entries.len() < self.segments_max && !self.is_disk_full;
        may_fill || !self.freed.is_empty()
    }

    /// Notes that a segment is full, so that the next manifest says what it holds.
    pub(crate) fn on_full(&mut self, name: SegmentName, full: FullSegment) {
        let entry = self.entries.get_mut(&name.number);
        let entry = entry.unwrap_or_else(|| panic!("segment {} is not listed", name.number));
        assert!(
            entry.name == name,
            "segment {name:?} is listed as {:?}",
            entry.name
        );
        entry.full = Some(full);
    }

    /// These files are lost, and so is nothing that is needed.
    pub(crate) fn forget(&mut self, numbers: &[u32]) {
        let lost = numbers.iter().filter_map(|it| self.entries.remove(it));
        self.unlisting.extend(lost.map(|it| it.name));
        self.deleted.retain(|number| !numbers.contains(number));
        self.is_manifest_stale = true;
    }

    pub(crate) fn ready_names(&self) -> impl Iterator<Item = SegmentName> {
        self.ready.iter().map(|it| it.name)
    }

    /// The file of a segment was deleted. A spare is given up at once, and another segment when it is freed.
    pub(crate) fn on_file_deleted(&mut self, name: SegmentName) {
        self.has_lost_files = true;
        if let Some(at) = self
            .ready
            .iter()
            .position(|it| it.name.number == name.number)
        {
            self.ready.remove(at);
            self.forget(&[name.number]);
        } else if self.entries.contains_key(&name.number) {
            self.deleted.insert(name.number);
        }
    }

    /// Takes back a segment that is no longer needed.
    pub(crate) fn free(&mut self, segment: FreedSegment<F>) {
        self.freed.push_back(segment);
    }

    /// Allows another attempt to create a segment, because the disk may have room again.
    pub(crate) fn try_again(&mut self) {
        self.may_try_again = true;
    }

    /// The error that ended the task, if there was one.
    pub(crate) fn failure(&self) -> Option<StorageError> {
        self.failure.clone()
    }

    /// Is there work that must not wait for a removal?
    pub(super) fn has_urgent_work(&self) -> bool {
        self.is_manifest_stale || self.can_reuse() || self.must_fill()
    }

    pub(super) fn has_work(&self) -> bool {
        self.has_urgent_work()
            || self.surplus_count() > 0
            || self.unfilled().is_some()
            || self.may_have_orphans
    }

    /// Position of an unfilled spare, if there are enough spares to fill it now.
    fn unfilled(&self) -> Option<usize> {
        let is_enough = self.ready.len() >= self.wanted;
        let unfilled = || self.ready.iter().position(|spare| !is_filled(spare));
        is_enough.then(unfilled).flatten()
    }

    /// Number of spares that are to be removed.
    pub(super) fn surplus_count(&self) -> usize {
        let by_time = self.trimmer.surplus_count(self.entries.len(), self.wanted);
        let unwanted = self.ready.len().saturating_sub(self.wanted);
        self.excess_count.max(by_time).min(unwanted)
    }

    /// Only the oldest freed segment may be reused. A later one may contain records that cancel records in an earlier
    /// one.
    fn can_reuse(&self) -> bool {
        self.freed.front().is_some_and(is_unpinned)
    }

    /// Must a new segment be created? Freed segments count as spares. But if no spare is ready and the oldest freed one
    /// is still being read, they do not count, so that the log does not wait for that read.
    pub(super) fn must_fill(&self) -> bool {
        let is_stuck = self.ready.is_empty() && !self.can_reuse();
        let coming = if is_stuck { 0 } else { self.freed.len() };
        self.ready.len() + coming < self.wanted
            && self.entries.len() < self.segments_max
            && (!self.is_disk_full || self.may_try_again)
    }

    pub(super) fn next_step(&mut self) -> Option<SpareStep<F>> {
        if std::mem::take(&mut self.is_manifest_stale) {
            return Some(SpareStep::List);
        }
        if let Some(freed) = self.freed.pop_front_if(|freed| is_unpinned(freed)) {
            if self.deleted.remove(&freed.name.number) {
                self.entries.remove(&freed.name.number);
                return Some(SpareStep::List);
            }
            return Some(SpareStep::Recycle(freed));
        }
        // A new segment comes first, unless it may need the room of this one.
        let must_fill = self.must_fill();
        if let Some(surplus) = self.surplus.take_if(|_| self.is_space_needed || !must_fill) {
            return Some(SpareStep::Shrink(surplus));
        }
        if self.surplus_count() > 0 {
            self.excess_count = self.excess_count.saturating_sub(1);
            self.trimmer.on_removed();
            self.fewest_ready = self.fewest_ready.saturating_sub(1);
            let SpareSegment { name, file } = self.ready.pop_back()?;
            return Some(SpareStep::Unlist(SurplusSegment::new(name.number, file)));
        }
        self.may_try_again = false;
        if must_fill {
            let mut taken: BTreeSet<u32> = self.entries.keys().copied().collect();
            taken.extend(self.surplus.as_ref().map(SurplusSegment::number));
            return Some(SpareStep::Fill(free_number(taken.into_iter())));
        }
        let Some(unfilled) = self.unfilled() else {
            return std::mem::take(&mut self.may_have_orphans).then_some(SpareStep::Sweep);
        };
        let SpareSegment { name, file } = self.ready.remove(unfilled)?;
        let pin = Rc::new(());
        Some(SpareStep::Recycle(FreedSegment { name, file, pin }))
    }
}

/// The smallest number that no segment has. `listed` must be in ascending order.
pub(crate) fn free_number(listed: impl Iterator<Item = u32>) -> u32 {
    let taken = (1..)
        .zip(listed)
        .take_while(|(number, listed)| number == listed);
    taken.last().map_or(1, |(number, _)| number + 1)
}

/// Was the whole file written once?
fn is_filled<F>(spare: &SpareSegment<F>) -> bool {
    !spare.name.is_unfilled()
}

/// Has every read of the segment ended?
fn is_unpinned<F>(freed: &FreedSegment<F>) -> bool {
    Rc::strong_count(&freed.pin) == 1
}
