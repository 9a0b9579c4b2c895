//! Holds the state that a log shares with the background task of [`super::spares`], and chooses the task's next step.
//!
//! The log's files are called *segments*, and a *spare* is an empty segment that is ready for use. When its current
//! segment is full, the log switches to a spare. The log *frees* a segment when it no longer needs any record in it.
//! The task *recycles* freed segments into spares, creates new spares, and removes surplus spares.
//!
//! * A segment's *generation* increases each time its file is reused.
//! * To *fill* a segment is to write zeros to it once, which makes later durable writes faster. A spare counts as
//!   filled from generation 1 on.
//! * One spare is the *reserve*. The log does not use it for ordinary entries.
//! * A segment is *listed* if it is in the *manifest*, the file that names all segments of the log.
//! * A *review* happens each time the log has taken `SPARES_REVIEW_SEGMENTS` spares. It takes the lowest number of
//!   ready spares since the previous review. If that exceeds the wanted number, the difference is surplus.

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
    /// The number of the file, and the generation in which it was last used.
    pub(crate) name: SegmentName,
    /// The open file.
    pub(crate) file: F,
    /// Each read in progress holds a clone of this `Rc`. The file is reused only after all clones have been dropped.
    pub(crate) pin: Rc<()>,
}

/// The state that the log and the background task share.
#[derive(Debug)]
pub(crate) struct SpareState<F> {
    /// The segments that the next manifest must list, by number.
    pub(super) entries: BTreeMap<u32, SegmentEntry>,
    /// The spares that the log can take.
    pub(super) ready: VecDeque<SpareSegment<F>>,
    /// The segments that wait to be recycled, in the order in which they were freed.
    freed: VecDeque<FreedSegment<F>>,
    /// The numbers of the segments whose files were deleted from outside while they were in use or waiting to be
    /// recycled. These segments are not recycled.
    deleted: BTreeSet<u32>,
    /// The damaged or deleted segments that the log has stopped using. A name stays here until a manifest without that
    /// name has been written. Recycling a damaged segment is enough for that, because it changes the generation, which
    /// is part of the name.
    pub(crate) pending_unlist: Vec<SegmentName>,
    /// Whether any segment file was ever found to be deleted. If so, the task checks that a file still exists before
    /// making it a spare.
    pub(super) has_deleted_files: bool,
    /// The number of spares that the task tries to keep ready, including the reserve.
    wanted: usize,
    /// No segment is created while this many are listed.
    segments_max: usize,
    /// The number of segments that the disk can hold in total, listed ones included. Updated when the free space is
    /// measured.
    segments_possible: usize,
    /// The number of spares taken since the last review.
    taken: usize,
    /// The lowest number of ready spares since the last review.
    fewest_ready: usize,
    /// The number of spares that the last review found to be surplus, and that are still to be removed.
    pub(super) review_surplus: usize,
    pub(crate) trimmer: SpareTrimmer,
    /// The surplus segment that is being removed. Its space is returned to the file system piece by piece, and it is
    /// stored here between two pieces.
    pub(super) shrinking: Option<SurplusSegment<F>>,
    /// Whether the disk was short of space when the task last shrank a surplus file. If so, the removal is sped up.
    pub(super) is_space_needed: bool,
    /// Nonzero if the log has recently used segments faster than they could be filled. Filling then stops early. Counts
    /// down as the log uses up segments.
    pub(super) short_fills_left: usize,
    /// Whether the directory may contain an unlisted file that an earlier run of the process was filling or removing.
    pub(super) may_have_orphans: bool,
    /// Whether the background task is running.
    pub(super) is_running: bool,
    /// Whether the last attempt to create a segment failed because the disk was full.
    pub(super) is_disk_full: bool,
    /// Whether one more attempt to create a segment is allowed despite `is_disk_full`.
    may_retry: bool,
    /// The error that ended the background task.
    pub(super) failure: Option<StorageError>,
    /// Whether the manifest must be rewritten, because it lists segments that have been given up.
    pub(crate) is_manifest_stale: bool,
}

/// The next piece of work for the background task.
#[derive(Debug)]
pub(super) enum SpareStep<F> {
    /// Write the manifest.
    WriteManifest,
    /// Turn a freed segment, or a spare that was never filled, into a ready spare.
    Recycle(FreedSegment<F>),
    /// Remove a surplus spare from the manifest, and begin to shrink its file.
    Unlist(SurplusSegment<F>),
    /// Return the next piece of a surplus spare's file to the file system.
    Shrink(SurplusSegment<F>),
    /// Create and fill a new segment with this number.
    Create(u32),
    /// Look for an unlisted file that an earlier run of the process left behind, and begin to remove it.
    RemoveOrphan,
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
            review_surplus: 0,
            trimmer: SpareTrimmer::default(),
            shrinking: None,
            is_space_needed: false,
            short_fills_left: 0,
            ready: ready.into(),
            freed: VecDeque::new(),
            deleted: BTreeSet::new(),
            pending_unlist: Vec::new(),
            has_deleted_files: false,
            wanted,
            segments_max,
            segments_possible: usize::MAX,
            may_have_orphans: true,
            is_running: false,
            is_disk_full: false,
            may_retry: false,
            failure: None,
            is_manifest_stale: false,
        }
    }

    /// Takes a spare for the log to write to, a filled one if possible. Also performs the review if one is due.
    pub(crate) fn take_ready(&mut self) -> Option<SpareSegment<F>> {
        let filled = self.ready.iter().position(is_filled);
        let taken = self.ready.remove(filled.unwrap_or(0));
        self.taken += usize::from(taken.is_some());
        self.fewest_ready = self.fewest_ready.min(self.ready.len());
        self.review_surplus =
            (self.review_surplus).min(self.ready.len().saturating_sub(self.wanted));
        if self.taken >= limits::SPARES_REVIEW_SEGMENTS {
            self.review_surplus = self.fewest_ready.saturating_sub(self.wanted);
            (self.taken, self.fewest_ready) = (0, self.ready.len());
        }
        taken
    }

    /// Called when the log has used up a segment and has taken the next spare. If no spare besides the reserve is left,
    /// filling is not keeping up with the log. Filling then stops early for the next `FILL_SUSPEND_SEGMENTS` segments.
    pub(crate) fn on_segment_used_up(&mut self) {
        self.short_fills_left = match self.ready.len() > limits::RESERVE_SEGMENTS {
            true => self.short_fills_left.saturating_sub(1),
            false => limits::FILL_SUSPEND_SEGMENTS,
        };
    }

    /// Called when the log has refused a record for lack of segment space. If the log is waiting for the next spare,
    /// filling stops early, as in `on_segment_used_up`. On a slow disk the rest of the zeros would take seconds, in
    /// which not even a keep-alive could be written.
    #[cold]
    pub(crate) fn on_record_refused(&mut self) {
        if self.can_make_spare() {
            self.short_fills_left = limits::FILL_SUSPEND_SEGMENTS;
        }
    }

    /// Changes the number of extra spares from `old_extra` to `new_extra`. The log wants these on top of the configured
    /// number.
    pub(crate) fn set_extra_wanted(&mut self, old_extra: usize, new_extra: usize) {
        self.wanted = self.wanted - old_extra + new_extra;
    }

    /// Returns the number of spares that can be taken now.
    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Records that the disk has free space for `segments` more segments.
    pub(crate) fn on_free_space(&mut self, segments: usize) {
        self.segments_possible = self.entries.len().saturating_add(segments);
    }

    /// Returns the number of spares that are ready, or that can probably be obtained by recycling or creating segments.
    pub(crate) fn obtainable_count(&self) -> usize {
        (self.ready.len() + self.freed.len())
            .saturating_add(self.segments_possible.saturating_sub(self.entries.len()))
    }

    /// Returns whether there are more spares than the reserve, and at least one spare is filled.
    pub(crate) fn has_filled_spare(&self) -> bool {
        self.ready.len() > limits::RESERVE_SEGMENTS && self.ready.iter().any(is_filled)
    }

    /// Returns the number of segments that the next manifest will list.
    pub(crate) fn listed_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether another spare can probably be created or recycled.
    pub(crate) fn can_make_spare(&self) -> bool {
        let may_create = self.entries.len() < self.segments_max && !self.is_disk_full;
        may_create || !self.freed.is_empty()
    }

    /// Records the range of batches (writes) that a full segment contains. The next write of the manifest stores that
    /// range.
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

    /// Removes damaged or deleted segments from `entries`, and schedules a write of the manifest. The log must not need
    /// any data in these segments.
    pub(crate) fn forget(&mut self, numbers: &[u32]) {
        let removed = numbers.iter().filter_map(|it| self.entries.remove(it));
        self.pending_unlist.extend(removed.map(|it| it.name));
        self.deleted.retain(|number| !numbers.contains(number));
        self.is_manifest_stale = true;
    }

    pub(crate) fn ready_names(&self) -> impl Iterator<Item = SegmentName> {
        self.ready.iter().map(|it| it.name)
    }

    /// Records that the file of a segment was deleted from outside. A ready spare is removed from `entries` at once.
    /// Any other segment is removed after the log has freed it.
    pub(crate) fn on_file_deleted(&mut self, name: SegmentName) {
        self.has_deleted_files = true;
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

    /// Queues a segment that the log no longer needs, for recycling.
    pub(crate) fn free(&mut self, segment: FreedSegment<F>) {
        self.freed.push_back(segment);
    }

    /// Allows another attempt to create a segment, because the disk may have free space again.
    pub(crate) fn allow_retry(&mut self) {
        self.may_retry = true;
    }

    /// Returns the error that ended the background task, if there was one.
    pub(crate) fn failure(&self) -> Option<StorageError> {
        self.failure.clone()
    }

    /// Returns whether there is work that must not wait for the slow removal of a surplus spare.
    pub(super) fn has_urgent_work(&self) -> bool {
        self.is_manifest_stale || self.can_recycle() || self.must_create()
    }

    /// Returns whether the manifest or a segment waits for the spares' task, apart from the creation of spares.
    pub(super) fn has_work_besides_filling(&self) -> bool {
        self.is_manifest_stale || self.can_recycle() || self.is_space_needed
    }

    pub(super) fn has_work(&self) -> bool {
        self.has_urgent_work()
            || self.surplus_count() > 0
            || self.unfilled().is_some()
            || self.may_have_orphans
    }

    /// Returns the position in `ready` of an unfilled spare that should be filled now. A spare is unavailable while it
    /// is being filled, so this returns `None` while there are fewer spares than wanted.
    fn unfilled(&self) -> Option<usize> {
        let is_enough = self.ready.len() >= self.wanted;
        let unfilled = || self.ready.iter().position(|spare| !is_filled(spare));
        is_enough.then(unfilled).flatten()
    }

    /// Returns the number of spares that should be removed.
    pub(super) fn surplus_count(&self) -> usize {
        let trimmer_surplus = self.trimmer.surplus_count(self.entries.len(), self.wanted);
        let unwanted = self.ready.len().saturating_sub(self.wanted);
        self.review_surplus.max(trimmer_surplus).min(unwanted)
    }

    /// Returns whether the next freed segment can be recycled, because no read of it is in progress.
    ///
    /// Segments must be recycled in the order in which they were freed. A later segment may contain records, such as
    /// truncations, that cancel records in an earlier segment.
    fn can_recycle(&self) -> bool {
        self.freed.front().is_some_and(has_no_readers)
    }

    /// Returns whether to create a new segment: there are too few spares, and neither `segments_max` nor a full disk
    /// prevents it.
    ///
    /// Freed segments normally count as spares, because they will be recycled. The exception is when no spare is ready
    /// and a read still blocks the recycling. A new segment then saves the log from waiting for that read.
    pub(super) fn must_create(&self) -> bool {
        let is_stuck = self.ready.is_empty() && !self.can_recycle();
        let recyclable = if is_stuck { 0 } else { self.freed.len() };
        self.ready.len() + recyclable < self.wanted
            && self.entries.len() < self.segments_max
            && (!self.is_disk_full || self.may_retry)
    }

    /// Chooses the task's next step, and updates the state as if that step had begun. Returns `None` if there is no
    /// work.
    pub(super) fn next_step(&mut self) -> Option<SpareStep<F>> {
        if std::mem::take(&mut self.is_manifest_stale) {
            return Some(SpareStep::WriteManifest);
        }
        if let Some(freed) = self.freed.pop_front_if(|freed| has_no_readers(freed)) {
            if self.deleted.remove(&freed.name.number) {
                self.entries.remove(&freed.name.number);
                return Some(SpareStep::WriteManifest);
            }
            return Some(SpareStep::Recycle(freed));
        }
        // Creating a segment goes before shrinking a surplus file, unless the disk is short of space.
        let needs_segment = self.must_create();
        if let Some(shrinking) = self
            .shrinking
            .take_if(|_| self.is_space_needed || !needs_segment)
        {
            return Some(SpareStep::Shrink(shrinking));
        }
        if self.surplus_count() > 0 {
            self.review_surplus = self.review_surplus.saturating_sub(1);
            self.trimmer.on_spare_removed();
            self.fewest_ready = self.fewest_ready.saturating_sub(1);
            let SpareSegment { name, file } = self.ready.pop_back()?;
            return Some(SpareStep::Unlist(SurplusSegment::new(name.number, file)));
        }
        self.may_retry = false;
        if needs_segment {
            let mut taken: BTreeSet<u32> = self.entries.keys().copied().collect();
            taken.extend(self.shrinking.as_ref().map(SurplusSegment::number));
            return Some(SpareStep::Create(first_unused_number(taken.into_iter())));
        }
        let Some(unfilled) = self.unfilled() else {
            return std::mem::take(&mut self.may_have_orphans).then_some(SpareStep::RemoveOrphan);
        };
        let SpareSegment { name, file } = self.ready.remove(unfilled)?;
        let pin = Rc::new(());
        Some(SpareStep::Recycle(FreedSegment { name, file, pin }))
    }
}

/// Returns the smallest positive number that is not in `listed`. `listed` must be in ascending order.
pub(crate) fn first_unused_number(listed: impl Iterator<Item = u32>) -> u32 {
    let taken = (1..)
        .zip(listed)
        .take_while(|(number, listed)| number == listed);
    taken.last().map_or(1, |(number, _)| number + 1)
}

/// Returns whether the spare counts as filled, which it does from generation 1 on.
fn is_filled<F>(spare: &SpareSegment<F>) -> bool {
    !spare.name.is_unfilled()
}

/// Returns whether all reads of the segment have ended.
fn has_no_readers<F>(freed: &FreedSegment<F>) -> bool {
    Rc::strong_count(&freed.pin) == 1
}
