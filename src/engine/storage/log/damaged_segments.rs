//! Tracks segments (log files) that turn out to be damaged or deleted while the server runs. Also selects segments for
//! the *scrub*, which rereads the log to find damage early. A segment holds *batches* (disk writes), which have rising
//! sequence numbers.
//!
//! The log stops depending on a damaged segment in the same way as on any old segment:
//!
//! * New checkpoints replace the segment's records. Members that need its entries receive a checkpoint instead.
//! * Entries that a state machine retains as part of its state are copied to a new segment. If they are damaged, they
//!   are fetched from other members.
//!
//! The segment is then freed, and its file can be overwritten.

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

/// A segment for the scrub to read and verify. The segment's file is not reused while this value exists.
#[derive(Clone, Debug)]
pub struct ScrubTarget {
    pub(in crate::storage) directory: PathBuf,
    pub(in crate::storage) log_id: u32,
    pub(in crate::storage) segment_bytes: u64,
    /// The segment's file number, and its generation, which distinguishes reuses of the file.
    pub name: SegmentName,
    /// The sequence of the first batch in the segment.
    pub first_sequence: u64,
    /// The sequence of the last batch to verify.
    pub(in crate::storage) last_sequence: u64,
    _pin: Rc<()>,
}

impl<D: Disk> Log<D> {
    /// Returns the next segment to scrub: the first segment that begins after batch `after_sequence`. If there is none,
    /// starts again at the oldest segment. Returns `None` if all segments are skipped.
    ///
    /// Two kinds of segments are skipped:
    /// * those that are held (not freed) for the repair of a damaged group;
    /// * those whose first batch no later batch has confirmed as durable yet.
    #[must_use]
    pub fn next_to_scrub(&self, after_sequence: u64) -> Option<ScrubTarget> {
        let covered = self.commit.covered();
        let is_scrubbable = |segment: &&super::Segment<D::File>| {
            !segment.live.is_held && segment.live.first_sequence <= covered
        };
        let scrubbable = || self.segments.iter().filter(is_scrubbable);
        let mut later = scrubbable().filter(|segment| segment.live.first_sequence > after_sequence);
        let segment = later.next().or_else(|| scrubbable().next())?;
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

    /// Returns the segments whose files are missing from the log's directory. Empty segments that are ready for use are
    /// checked too. Segments that are held for a repair are not.
    ///
    /// A deleted file stays usable while it is open, so reads and writes do not reveal the deletion. The result may
    /// include a segment that the log itself removes while the directory is being listed. It is empty if the directory
    /// cannot be listed.
    pub fn find_missing(&self) -> impl Future<Output = Vec<SegmentName>> + use<D> {
        let used = self.segments.iter().filter(|it| !it.live.is_held);
        let mut names: Vec<SegmentName> = used.map(|it| it.live.name).collect();
        names.extend(self.spares.state().borrow().ready_names());
        let (disk, directory) = (self.disk.clone(), self.spares.directory().to_owned());
        async move {
            let Ok(files) = disk.list(&directory).await else {
                return Vec::new();
            };
            let present: BTreeSet<u32> = files.iter().filter_map(|it| segment_number(it)).collect();
            names.retain(|it| !present.contains(&it.number));
            names
        }
    }

    /// Records that the file of a segment was deleted. Returns `true` if the segment holds batches and was not already
    /// known to be damaged.
    pub fn on_file_missing(&mut self, name: SegmentName) -> bool {
        let was_damaged = self.is_segment_damaged(name);
        self.spares.state().borrow_mut().on_file_deleted(name);
        self.spares.wake();
        self.mark_damaged(name);
        !was_damaged && self.is_segment_damaged(name)
    }

    /// Marks a segment as damaged, so that the log stops depending on it. Does nothing if the segment is not in use.
    pub fn mark_damaged(&mut self, name: SegmentName) {
        let mut segments = self.segments.iter();
        if segments.any(|segment| segment.live.name == name) {
            self.damaged_segments.insert(name.number);
        }
    }

    /// Returns whether the log still depends on a damaged or deleted segment, in one of two ways:
    ///
    /// * A segment that is marked as damaged is still in use.
    /// * The log has stopped using the segment, but the manifest may still list it. The manifest is the on-disk list of
    ///   the segments that the next start expects to find.
    #[must_use]
    pub fn has_damaged_segments(&self) -> bool {
        !self.damaged_segments.is_empty() || !self.spares.state().borrow().pending_unlist.is_empty()
    }

    /// Returns whether the segment is known to be damaged.
    #[must_use]
    pub fn is_segment_damaged(&self, name: SegmentName) -> bool {
        self.damaged_segments.contains(&name.number)
    }

    /// Returns the segment in which `error` reveals new damage. Returns `None` if the error does not indicate damage.
    /// Also returns `None` if the segment is already marked as damaged, or is no longer in use.
    #[must_use]
    pub fn newly_damaged(&self, error: &StorageError) -> Option<SegmentName> {
        let number = error.damaged_segment()?;
        let mut names = self.segments.iter().map(|segment| segment.live.name);
        names.find(|name| name.number == number && !self.damaged_segments.contains(&number))
    }

    /// Returns whether a damaged segment contains part of the group's log or checkpoints.
    #[must_use]
    pub fn uses_damaged_segment(&self, group: GroupId) -> bool {
        let state = self.groups.expect(group);
        let mut segments = state.entry_segments().chain(state.checkpoint_segments());
        !self.damaged_segments.is_empty()
            && segments.any(|number| self.damaged_segments.contains(&number))
    }

    /// Returns the groups that should take a checkpoint to stop depending on a damaged segment. A group qualifies if a
    /// damaged segment contains part of its checkpoint, or entries after that checkpoint.
    pub(super) fn damaged_segment_holders(&self) -> Vec<GroupId> {
        if self.damaged_segments.is_empty() {
            return Vec::new();
        }
        let groups = self.groups.from(GroupId::SYSTEM);
        let needs_checkpoint = |group: &GroupLog| {
            let is_damaged = |number: u32| self.damaged_segments.contains(&number);
            let checkpoint = group.checkpoint_index();
            group.checkpoint_segments().any(is_damaged)
                || group
                    .tail
                    .stretches()
                    .any(|it| it.last > checkpoint && is_damaged(it.segment))
        };
        let holders = groups.filter(|(_, group)| needs_checkpoint(group));
        holders.map(|(id, _)| id).collect()
    }
}
