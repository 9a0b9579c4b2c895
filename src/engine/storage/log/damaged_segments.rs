//! Segments whose data is damaged although the replicas are whole. They are emptied like any others: new checkpoints
//! take the place of what is there, and members that need old entries get the state. Kept entries are copied out, and
//! damaged ones come from other members. Then the file is written anew.

use crate::storage::device::disk::Disk;
use crate::storage::error::StorageError;
use crate::storage::format::names::SegmentName;
use crate::storage::format::segment::segment_number;
use crate::storage::log::Log;
use crate::storage::memory::group_log::GroupLog;
use margay_types::GroupId;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;

/// A segment, for a check. Its file is not reused meanwhile.
#[derive(Clone, Debug)]
pub struct ScrubTarget {
    pub(in crate::storage) directory: PathBuf,
    pub(in crate::storage) log_id: u32,
    pub(in crate::storage) segment_bytes: u64,
    /// The segment.
    pub name: SegmentName,
    /// Sequence of its first batch.
    pub first_sequence: u64,
    pub(in crate::storage) last_sequence: u64,
    _pin: Rc<()>,
}

impl<D: Disk> Log<D> {
    /// The first segment that begins behind this batch, or else the oldest one. `None` if there is none.
    #[must_use]
    pub fn next_to_scrub(&self, after_sequence: u64) -> Option<ScrubTarget> {
        let covered = self.commit.covered();
        let is_full = |segment: &&super::Segment<D::File>| {
            !segment.live.is_held && segment.live.first_sequence <= covered
        };
        let full = || self.segments.iter().filter(is_full);
        let mut behind = full().filter(|segment| segment.live.first_sequence > after_sequence);
        let segment = behind.next().or_else(|| full().next())?;
        Some(ScrubTarget {
            directory: self.spares.directory().to_owned(),
            log_id: self.log_id,
            segment_bytes: self.segment_bytes,
            name: segment.live.name,
            first_sequence: segment.live.first_sequence,
            last_sequence: segment.live.last_sequence.min(covered),
            _pin: Rc::clone(&segment.pin),
        })
    }

    /// Finds the segments and spares that have no file. An open file outlives its name, so nothing else fails before
    /// the next start. One that is removed meanwhile may be among them.
    pub fn find_missing(&self) -> impl Future<Output = Vec<SegmentName>> + use<D> {
        let used = self.segments.iter().filter(|it| !it.live.is_held);
        let mut names: Vec<SegmentName> = used.map(|it| it.live.name).collect();
        names.extend(self.spares.state().borrow().ready_names());
        let (disk, directory) = (self.disk.clone(), self.spares.directory().to_owned());
        async move {
            let Ok(files) = disk.list(&directory).await else {
                return Vec::new();
            };
            let there: BTreeSet<u32> = files.iter().filter_map(|it| segment_number(it)).collect();
            names.retain(|it| !there.contains(&it.number));
            names
        }
    }

    /// The file of a segment was deleted. Returns whether that is news about data.
    pub fn on_missing(&mut self, name: SegmentName) -> bool {
        let was_damaged = self.is_segment_damaged(name);
        self.spares.state().borrow_mut().on_file_deleted(name);
        self.spares.wake();
        self.mark_damaged(name);
        !was_damaged && self.is_segment_damaged(name)
    }

    /// Data in this segment is damaged. It must not be needed any more.
    pub fn mark_damaged(&mut self, name: SegmentName) {
        let mut segments = self.segments.iter();
        if segments.any(|segment| segment.live.name == name) {
            self.damaged_segments.insert(name.number);
        }
    }

    /// Is a damaged segment still needed, or would a start still look for one?
    #[must_use]
    pub fn has_damaged_segments(&self) -> bool {
        !self.damaged_segments.is_empty() || !self.spares.state().borrow().unlisting.is_empty()
    }

    /// Is this segment known to be damaged?
    #[must_use]
    pub fn is_segment_damaged(&self, name: SegmentName) -> bool {
        self.damaged_segments.contains(&name.number)
    }

    /// The damaged segment that made a read fail, unless it is known already.
    #[must_use]
    pub fn newly_damaged(&self, error: &StorageError) -> Option<SegmentName> {
        let number = error.damaged_segment()?;
        let mut names = self.segments.iter().map(|segment| segment.live.name);
        names.find(|name| name.number == number && !self.damaged_segments.contains(&number))
    }

    /// Does the group need anything in a damaged segment?
    #[must_use]
    pub fn uses_damaged_segment(&self, group: GroupId) -> bool {
        let state = self.groups.expect(group);
        let mut segments = state.entry_segments().chain(state.checkpoint_segments());
        !self.damaged_segments.is_empty()
            && segments.any(|number| self.damaged_segments.contains(&number))
    }

    /// Groups that should take a checkpoint because of damaged segments.
    pub(super) fn damaged_segment_holders(&self) -> Vec<GroupId> {
        if self.damaged_segments.is_empty() {
            return Vec::new();
        }
        let groups = self.groups.from(GroupId::SYSTEM);
        let helps = |group: &GroupLog| {
            let is_damaged = |number: u32| self.damaged_segments.contains(&number);
            let checkpoint = group.checkpoint_index();
            group.checkpoint_segments().any(is_damaged)
                || group
                    .tail
                    .stretches()
                    .any(|it| it.last > checkpoint && is_damaged(it.segment))
        };
        let holders = groups.filter(|(_, group)| helps(group));
        holders.map(|(id, _)| id).collect()
    }
}
