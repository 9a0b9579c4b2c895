//! Keeps spare segments ready. It fills new ones and recycles freed ones. Only this module changes the manifest of a
//! running log.
//!
//! ```text
//!                 fill, sync, sync directory, list                 switch
//!   no file ───────────────────────────────────────> ready ───────────────────> in use
//!                                                     │ ^                         │ nothing in it is needed any more
//!                                                     │ │ list with the           │
//!                                                     │ │ next generation         v
//!      removed <── give back in small pieces ─ unlist ┘ └────────────────────── freed
//!                                         too many
//! ```
//!
//! A spare is listed in the manifest *before* it is used, so a switch of segments does not write the manifest. It is
//! also filled before it is used: in small pieces without sync, and then synced once. There are pauses between the
//! pieces as long as another spare is ready. Only the first segments of a log start unfilled. A log that writes to one
//! soon switches to a filled segment, and the unfilled ones are filled when there are enough others. The
//! exception is a log that outruns the filling: see [`super::filling`].
//!
//! The number of segments in use rises and falls with every checkpoint. So a spare is surplus only if it was not needed
//! during many switches. If spares were removed as soon as there are more than wanted, they would soon have to be
//! filled again, and every byte of the log would be written twice.
//!
//! The log and a background task share [`SpareState`]. The task runs only while there is work.

use crate::limits;
use crate::storage::contents::SpareSegment;
use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::{FullSegment, LogManifest, SegmentEntry};
use crate::storage::format::names::SegmentName;
use crate::storage::format::segment::segment_path;
use crate::storage::manifest::ManifestFiles;
use crate::storage::segments::filling::{Pace, fill, write_zeros};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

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
    entries: BTreeMap<u32, SegmentEntry>,
    ready: VecDeque<SpareSegment<F>>,
    freed: VecDeque<FreedSegment<F>>,
    wanted: usize,
    segments_max: usize,
    /// Number of segments taken since the last review of the spares, and the smallest number of spares since then.
    taken: usize,
    fewest_ready: usize,
    /// Number of spares that were not needed for a long time.
    too_many: usize,
    /// For this many more switches, new segments are not filled.
    outrun_switches: usize,
    is_running: bool,
    /// The last attempt to create a segment found no room on the disk.
    is_disk_full: bool,
    /// One more attempt is allowed.
    may_try_again: bool,
    failure: Option<StorageError>,
    /// The manifest lists files that are not needed any more.
    pub(crate) is_stale: bool,
}

/// The next piece of work for the task.
#[derive(Debug)]
enum Step<F> {
    List,
    Recycle(FreedSegment<F>),
    Remove(SpareSegment<F>),
    Fill(u32),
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
            too_many: 0,
            outrun_switches: 0,
            ready: ready.into(),
            freed: VecDeque::new(),
            wanted,
            segments_max,
            is_running: false,
            is_disk_full: false,
            may_try_again: false,
            failure: None,
            is_stale: false,
        }
    }

    /// Takes a segment to write to, a filled one if possible.
    pub(crate) fn take_ready(&mut self) -> Option<SpareSegment<F>> {
        let filled = self.ready.iter().position(is_filled);
        let taken = self.ready.remove(filled.unwrap_or(0));
        self.taken += usize::from(taken.is_some());
        self.fewest_ready = self.fewest_ready.min(self.ready.len());
        if self.taken >= limits::SPARES_REVIEW_SEGMENTS {
            self.too_many = self.fewest_ready.saturating_sub(self.wanted);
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

    /// Number of segments that can be taken now.
    pub(crate) fn ready_count(&self) -> usize {
        self.ready.len()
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
        self.entries.retain(|number, _| !numbers.contains(number));
        self.is_stale = true;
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

    fn has_work(&self) -> bool {
        self.is_stale
            || self.can_reuse()
            || self.has_too_many()
            || self.must_fill()
            || self.unfilled().is_some()
    }

    /// Position of an unfilled spare, if there are enough spares to fill it now.
    fn unfilled(&self) -> Option<usize> {
        let is_enough = self.ready.len() >= self.wanted;
        let unfilled = || self.ready.iter().position(|spare| !is_filled(spare));
        is_enough.then(unfilled).flatten()
    }

    fn has_too_many(&self) -> bool {
        self.too_many > 0 && self.ready.len() > self.wanted
    }

    /// Only the oldest freed segment may be reused. A later one may contain records that cancel records in an earlier
    /// one.
    fn can_reuse(&self) -> bool {
        self.freed.front().is_some_and(is_unpinned)
    }

    /// Must a new segment be created? Freed segments count as spares. But if no spare is ready and the oldest freed one
    /// is still being read, they do not count, so that the log does not wait for that read.
    fn must_fill(&self) -> bool {
        let is_stuck = self.ready.is_empty() && !self.can_reuse();
        let coming = if is_stuck { 0 } else { self.freed.len() };
        self.ready.len() + coming < self.wanted
            && self.entries.len() < self.segments_max
            && (!self.is_disk_full || self.may_try_again)
    }

    fn next_step(&mut self) -> Option<Step<F>> {
        if std::mem::take(&mut self.is_stale) {
            return Some(Step::List);
        }
        if let Some(freed) = self.freed.pop_front_if(|freed| is_unpinned(freed)) {
            return Some(Step::Recycle(freed));
        }
        if self.has_too_many() {
            self.too_many -= 1;
            return self.ready.pop_back().map(Step::Remove);
        }
        let must_fill = self.must_fill();
        self.may_try_again = false;
        if must_fill {
            return Some(Step::Fill(free_number(self.entries.keys().copied())));
        }
        let SpareSegment { name, file } = self.ready.remove(self.unfilled()?)?;
        let pin = Rc::new(());
        Some(Step::Recycle(FreedSegment { name, file, pin }))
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

/// Provides the segments of one log.
pub(crate) struct Spares<D: Disk> {
    disk: D,
    directory: PathBuf,
    log_id: u32,
    segment_bytes: u64,
    pause: Duration,
    state: Rc<RefCell<SpareState<D::File>>>,
    /// Taken by the task while it runs.
    manifest: Rc<RefCell<Option<ManifestFiles<D>>>>,
}

impl<D: Disk> Clone for Spares<D> {
    fn clone(&self) -> Self {
        Self {
            disk: self.disk.clone(),
            directory: self.directory.clone(),
            state: Rc::clone(&self.state),
            manifest: Rc::clone(&self.manifest),
            ..*self
        }
    }
}

impl<D: Disk> Spares<D> {
    pub(crate) fn new(
        disk: D,
        directory: PathBuf,
        manifest: ManifestFiles<D>,
        (log_id, segment_bytes, pause): (u32, u64, Duration),
        state: SpareState<D::File>,
    ) -> Self {
        let state = Rc::new(RefCell::new(state));
        let manifest = Rc::new(RefCell::new(Some(manifest)));
        Self {
            disk,
            directory,
            log_id,
            segment_bytes,
            pause,
            state,
            manifest,
        }
    }

    /// Directory of the segments.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// The state shared with the task. Never keep it borrowed across an `.await`.
    pub(crate) fn state(&self) -> &RefCell<SpareState<D::File>> {
        &self.state
    }

    /// Starts the task if there is work and it is not running.
    pub(crate) fn wake(&self) {
        let mut state = self.state.borrow_mut();
        if state.is_running || state.failure.is_some() || !state.has_work() {
            return;
        }
        state.is_running = true;
        drop(state);
        let spares = self.clone();
        self.disk.spawn(Box::pin(async move { spares.run().await }));
    }

    async fn run(self) {
        let manifest = self.manifest.borrow_mut().take();
        let mut manifest = manifest.expect("one task at a time has the manifest");
        loop {
            let step = self.state.borrow_mut().next_step();
            let Some(step) = step else { break };
            if let Err(failure) = self.carry_out(step, &mut manifest).await {
                self.state.borrow_mut().failure = Some(failure);
                break;
            }
        }
        *self.manifest.borrow_mut() = Some(manifest);
        self.state.borrow_mut().is_running = false;
    }

    async fn carry_out(
        &self,
        step: Step<D::File>,
        manifest: &mut ManifestFiles<D>,
    ) -> Result<(), StorageError> {
        match step {
            Step::List => self.write_manifest(manifest).await,
            Step::Recycle(freed) => self.recycle(freed, manifest).await,
            Step::Remove(SpareSegment { name, file }) => {
                self.state.borrow_mut().entries.remove(&name.number);
                self.write_manifest(manifest).await?;
                self.give_back(file).await;
                let path = segment_path(&self.directory, name.number);
                let removed = self.disk.remove(&path).await;
                removed.map_err(|error| StorageError::io("remove", &path, error))
            }
            Step::Fill(number) => self.add(number, manifest).await,
        }
    }

    /// Lists a segment with its next generation, and fills it if that was never done.
    async fn recycle(
        &self,
        freed: FreedSegment<D::File>,
        manifest: &mut ManifestFiles<D>,
    ) -> Result<(), StorageError> {
        let FreedSegment { name, file, .. } = freed;
        let (was_unfilled, name) = (name.is_unfilled(), name.used_anew());
        let entry = SegmentEntry { name, full: None };
        self.state.borrow_mut().entries.insert(name.number, entry);
        self.write_manifest(manifest).await?;
        if was_unfilled {
            let filled = write_zeros(&self.disk, &file, self.segment_bytes, || self.pace()).await;
            match filled {
                // The room is reserved, and slower writes are better than none.
                Err(error) if error.kind() != io::ErrorKind::StorageFull => {
                    let path = segment_path(&self.directory, name.number);
                    return Err(StorageError::io("fill", &path, error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        let spare = SpareSegment { name, file };
        self.state.borrow_mut().ready.push_back(spare);
        Ok(())
    }

    /// Gives back the room of a file in small pieces, and closes the file before it is removed. Freeing a large file at
    /// once takes the file system a long time, and that would happen in the foreground if the foreground closed the
    /// file last.
    async fn give_back(&self, file: D::File) {
        let mut left = self.segment_bytes;
        while left > 0 {
            let piece = left.min(limits::REMOVE_BYTES);
            left -= piece;
            if self.disk.punch(&file, left, piece).await.is_err() {
                // If the file system fails, the removal of the file reports that. If it only lacks this operation,
                // nothing is lost.
                return;
            }
            if self.disk.pause(self.pause).await.is_err() {
                return;
            }
        }
    }

    /// Creates a segment. A full disk is not an error: it is only noted.
    async fn add(&self, number: u32, manifest: &mut ManifestFiles<D>) -> Result<(), StorageError> {
        let path = segment_path(&self.directory, number);
        let filled = fill(&self.disk, &path, self.segment_bytes, || self.pace()).await;
        let file = match filled {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                self.state.borrow_mut().is_disk_full = true;
                let _ = self.disk.remove(&path).await;
                return Ok(());
            }
            Err(error) => return Err(StorageError::io("fill", &path, error)),
        };
        let synced = self.disk.sync_directory(&self.directory).await;
        synced.map_err(|error| StorageError::io("sync", &self.directory, error))?;
        let name = SegmentName {
            number,
            generation: 1,
        };
        self.state
            .borrow_mut()
            .entries
            .insert(number, SegmentEntry { name, full: None });
        self.write_manifest(manifest).await?;
        let mut state = self.state.borrow_mut();
        state.ready.push_back(SpareSegment { name, file });
        state.is_disk_full = false;
        Ok(())
    }

    /// The pause between two pieces, as long as there is a spare besides the reserve. Without one, the log may soon
    /// have to stop, which is worse than slow writes.
    fn pace(&self) -> Pace {
        let state = self.state.borrow();
        if state.outrun_switches > 0 {
            Pace::Stop
        } else if state.ready_count() > limits::RESERVE_SEGMENTS {
            Pace::After(self.pause)
        } else {
            Pace::AtOnce
        }
    }

    async fn write_manifest(&self, manifest: &mut ManifestFiles<D>) -> Result<(), StorageError> {
        let body = {
            let state = self.state.borrow();
            let segments = state.entries.values().copied().collect();
            let (log_id, segment_bytes) = (self.log_id, self.segment_bytes);
            LogManifest {
                log_id,
                segment_bytes,
                segments,
            }
            .encode()
        };
        manifest.replace(body).await
    }
}

#[cfg(test)]
#[path = "spares_tests.rs"]
mod tests;
