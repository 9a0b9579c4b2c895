//! Runs the background task that keeps *spares* ready. A spare is an empty *segment* (a file of the log) to which the
//! log can switch without waiting. The task creates new segments, recycles freed segments, and removes surplus spares.
//!
//! * To *list* a segment is to add it to the *manifest*, the log's list of segments. Only this module writes the
//!   manifest of a running log.
//! * To *fill* a segment is to write zeros to it, which makes later durable writes faster.
//! * A segment is *freed* when the log no longer needs any record in it. It keeps its disk space, and is reused.
//! * A segment's *generation* increases each time its file is reused. Generation 0 marks a segment as unfilled.
//!
//! A segment goes through these states:
//!
//! ```text
//!   no file  -> ready      the task fills it, syncs it and its directory, and lists it
//!   ready    -> in use     the log switches to it
//!   in use   -> freed      the log no longer needs its records
//!   freed    -> ready      the task lists it with the next generation
//!   ready    -> unlisted   it is surplus, so the task drops it from the manifest
//!   unlisted -> no file    the task shrinks the file in small pieces, and removes it
//! ```
//!
//! A spare is listed *before* it is used, so a switch of segments does not write the manifest.
//!
//! A spare is normally also filled before it is used. The zeros are written in small pieces, and synced once at the
//! end. The task pauses between the pieces as long as the log has enough other spares. A segment may be used without
//! being completely filled in these cases:
//!
//! * The first segments of a new log start unfilled. The log soon switches to a filled segment. The remaining unfilled
//!   spares are filled once there are enough spares.
//! * Filling stops early if the log uses segments faster than they can be filled. See [`super::filling`].
//! * The disk becomes full, or the process ends, while an existing, unfilled segment is being filled.
//!
//! The number of segments in use grows between checkpoints (snapshots), and falls after each. If the extra spares were
//! removed at once, they would soon have to be created and filled again, which would double the amount written. So a
//! spare normally becomes surplus only if it was not needed during several switches. A quiet log rarely switches, so
//! [`super::spare_trimmer`] finds its surplus by time instead. That module also finds the surplus after Raft groups are
//! deleted.
//!
//! Removing a file can take seconds, so the task does other work between the pieces: see [`super::surplus`].
//!
//! The log and the task share [`SpareState`]. The task runs only while there is work.

use crate::limits;
use crate::storage::contents::SpareSegment;
use crate::storage::device::disk::{Disk, OpenMode};
use crate::storage::error::StorageError;
use crate::storage::format::log_manifest::{LogManifest, SegmentEntry};
use crate::storage::format::names::SegmentName;
use crate::storage::format::segment::segment_path;
use crate::storage::manifest::ManifestFiles;
use crate::storage::segments::filling::{FillPace, fill, write_zeros};
use crate::storage::segments::spare_state::{FreedSegment, SpareState, SpareStep};
use crate::storage::segments::surplus::{self, SurplusSegment};
use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// The handle through which a log gets its spare segments. Clones share the same state.
pub(crate) struct Spares<D: Disk> {
    disk: D,
    directory: PathBuf,
    log_id: u32,
    segment_bytes: u64,
    /// The usual pause between two pieces of a file's removal.
    removal_pause: Duration,
    state: Rc<RefCell<SpareState<D::File>>>,
    /// The log's manifest. `None` while the task runs, because the task takes it.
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
        (log_id, segment_bytes, removal_pause): (u32, u64, Duration),
        state: SpareState<D::File>,
    ) -> Self {
        let state = Rc::new(RefCell::new(state));
        let manifest = Rc::new(RefCell::new(Some(manifest)));
        Self {
            disk,
            directory,
            log_id,
            segment_bytes,
            removal_pause,
            state,
            manifest,
        }
    }

    /// Returns the directory that contains the segment files.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the state that is shared with the task. Never keep it borrowed across an `.await`.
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

    /// Runs the task: performs steps until there is no more work, or until a step fails.
    async fn run(self) {
        let manifest = self.manifest.borrow_mut().take();
        let mut manifest = manifest.expect("one task at a time has the manifest");
        loop {
            let step = self.state.borrow_mut().next_step();
            let Some(step) = step else { break };
            if let Err(failure) = self.run_step(step, &mut manifest).await {
                if failure.is_cancelled() {
                    // Leave `is_running` set, so that `wake` does not start the cancelled task again.
                    return;
                }
                self.state.borrow_mut().failure = Some(failure);
                break;
            }
        }
        *self.manifest.borrow_mut() = Some(manifest);
        self.state.borrow_mut().is_running = false;
    }

    async fn run_step(
        &self,
        step: SpareStep<D::File>,
        manifest: &mut ManifestFiles<D>,
    ) -> Result<(), StorageError> {
        match step {
            SpareStep::WriteManifest => self.write_manifest(manifest).await,
            SpareStep::Recycle(freed) => self.recycle(freed, manifest).await,
            SpareStep::Unlist(surplus) => self.unlist(surplus, manifest).await,
            SpareStep::RemoveOrphan => self.remove_orphan(manifest).await,
            SpareStep::Shrink(surplus) => {
                self.shrink(surplus).await;
                Ok(())
            }
            SpareStep::Create(number) => self.create_spare(number, manifest).await,
        }
    }

    /// Turns a freed segment or an unfilled spare into a ready spare. Lists the segment with its next generation, and
    /// then fills it if it was unfilled.
    async fn recycle(
        &self,
        freed: FreedSegment<D::File>,
        manifest: &mut ManifestFiles<D>,
    ) -> Result<(), StorageError> {
        let FreedSegment { name, file, .. } = freed;
        let (was_unfilled, name) = (name.is_unfilled(), name.next_generation());
        let entry = SegmentEntry { name, full: None };
        self.state.borrow_mut().entries.insert(name.number, entry);
        self.write_manifest(manifest).await?;
        if was_unfilled {
            let filled = write_zeros(
                &self.disk,
                &file,
                self.segment_bytes,
                self.fill_pace_from_now(),
            )
            .await;
            match filled {
                // A full disk is not an error here. The segment's space is already allocated, so it can be used
                // unfilled, although writes to it are slower.
                Err(error) if error.kind() != io::ErrorKind::StorageFull => {
                    let path = segment_path(&self.directory, name.number);
                    return Err(StorageError::io("fill", &path, error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        if self.is_file_deleted(name.number).await {
            self.state.borrow_mut().forget(&[name.number]);
            return Ok(());
        }
        let spare = SpareSegment { name, file };
        self.state.borrow_mut().ready.push_back(spare);
        Ok(())
    }

    /// Returns whether the segment's file was deleted from outside while the task was preparing it. The file is checked
    /// only if some other deletion has been noticed before. Otherwise this returns `false`.
    async fn is_file_deleted(&self, number: u32) -> bool {
        if !self.state.borrow().has_deleted_files {
            return false;
        }
        let opened = self
            .disk
            .open(&segment_path(&self.directory, number), OpenMode::Existing)
            .await;
        opened.is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
    }

    /// Removes a segment from the manifest, and then starts to shrink its file.
    async fn unlist(
        &self,
        surplus: SurplusSegment<D::File>,
        manifest: &mut ManifestFiles<D>,
    ) -> Result<(), StorageError> {
        self.state.borrow_mut().entries.remove(&surplus.number());
        self.write_manifest(manifest).await?;
        self.shrink(surplus).await;
        Ok(())
    }

    /// Starts to remove one *orphan*, if there is any. An orphan is an unlisted segment file that starts with zeros. An
    /// interrupted creation or removal leaves such a file behind.
    async fn remove_orphan(&self, manifest: &mut ManifestFiles<D>) -> Result<(), StorageError> {
        let is_listed = |number| self.state.borrow().entries.contains_key(&number);
        let Some(orphan) =
            SurplusSegment::find_orphan(&self.disk, &self.directory, is_listed).await
        else {
            return Ok(());
        };
        self.state.borrow_mut().may_have_orphans = true;
        self.unlist(orphan, manifest).await
    }

    /// Returns the next piece of a surplus segment's disk space to the file system, and removes the file after the last
    /// piece.
    async fn shrink(&self, mut surplus: SurplusSegment<D::File>) {
        let free_bytes = self.disk.free_bytes(&self.directory).await.unwrap_or(0);
        let is_expedited = {
            let mut state = self.state.borrow_mut();
            let surplus_bytes = (state.surplus_count() as u64 + 1) * self.segment_bytes;
            state.is_space_needed =
                state.is_disk_full || surplus::is_space_needed(surplus_bytes, free_bytes);
            state.is_space_needed || state.trimmer.is_quiet_after_deletions()
        };
        let pause = match is_expedited {
            true => self.removal_pause / limits::REMOVE_HURRY_FACTOR,
            false => self.removal_pause,
        };
        let is_urgent = || is_expedited || self.state.borrow().has_urgent_work();
        surplus::wait_for_turn(&self.disk, pause, is_urgent).await;
        if surplus.shrink(&self.disk, self.segment_bytes, pause).await {
            self.state.borrow_mut().shrinking = Some(surplus);
        } else if surplus.remove(&self.disk, &self.directory).await.is_err() {
            // The log does not need the file, so ignore the error. But stop looking for orphans, or each search would
            // find this file again.
            self.state.borrow_mut().may_have_orphans = false;
        }
    }

    /// Creates, fills and lists a new spare. If the disk has no space for the file, this sets `is_disk_full` and
    /// returns `Ok`.
    async fn create_spare(
        &self,
        number: u32,
        manifest: &mut ManifestFiles<D>,
    ) -> Result<(), StorageError> {
        let path = segment_path(&self.directory, number);
        let filled = fill(
            &self.disk,
            &path,
            self.segment_bytes,
            self.fill_pace_from_now(),
        )
        .await;
        let file = match filled {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                self.state.borrow_mut().is_disk_full = true;
                let _ = self.disk.remove(&path).await;
                return Ok(());
            }
            Err(error) => return Err(StorageError::io("fill", &path, error)),
        };
        if self.is_file_deleted(number).await {
            return Ok(());
        }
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

    /// Returns the `fill_pace` for a filling that begins now. One task does all work on spares, so a filling that waits
    /// for the allowance holds up the recycling of segments. It may do so only for `FILL_DELAY_NS_MAX`.
    fn fill_pace_from_now(&self) -> impl Fn() -> FillPace {
        let due_ns = self.disk.background().now_ns() + limits::FILL_DELAY_NS_MAX;
        move || {
            let is_overdue = self.disk.background().now_ns() > due_ns
                && self.state.borrow().has_work_besides_filling();
            match self.fill_pace() {
                FillPace::Paced if is_overdue => FillPace::AtOnce,
                pace @ (FillPace::Paced | FillPace::AtOnce | FillPace::Stop) => pace,
            }
        }
    }

    /// Decides how filling continues after a piece:
    ///
    /// * Filling stops if the log has recently used segments faster than they were filled (`short_fills_left` is
    ///   nonzero).
    /// * Otherwise it waits for the allowance if the log has a spare besides the one that is reserved for emergencies.
    /// * Otherwise it continues at once. That slows the log's writes down, but running out of spares would stop them.
    fn fill_pace(&self) -> FillPace {
        let state = self.state.borrow();
        if state.short_fills_left > 0 {
            FillPace::Stop
        } else if state.ready_count() > limits::RESERVE_SEGMENTS {
            FillPace::Paced
        } else {
            FillPace::AtOnce
        }
    }

    /// Writes the current list of segments to the manifest. Then drops from `pending_unlist` the segments that the
    /// manifest no longer names.
    async fn write_manifest(&self, manifest: &mut ManifestFiles<D>) -> Result<(), StorageError> {
        let listed = LogManifest {
            log_id: self.log_id,
            segment_bytes: self.segment_bytes,
            segments: self.state.borrow().entries.values().copied().collect(),
        };
        manifest.replace(listed.encode()).await?;
        let is_listed = |name: &SegmentName| listed.segments.iter().any(|it| it.name == *name);
        self.state.borrow_mut().pending_unlist.retain(is_listed);
        Ok(())
    }
}

#[cfg(test)]
#[path = "spares_tests.rs"]
mod tests;
