//! Reads the replicas of a stopped node for `backup create --data`, using the server's own recovery code.
//!
//! Each replica consists of:
//!
//! * its checkpoint;
//! * its *kept entries*, which are log entries that the state machine retains as part of its state;
//! * the log entries after the checkpoint.
//!
//! If damage has left a gap in a replica's log, a starting node omits the entries before the gap. This module can still
//! read them.

use super::data_directory::DataDirectory;
use super::read_only_disk::{ReadOnlyDisk, poll_once};
use super::refusal::{require_readable, storage_failure};
use crate::terminal::Console;
use margay_engine::codes::Failure;
use margay_engine::limits::WRITE_UNIT_BYTES;
use margay_engine::storage::record::{self, RecordView};
use margay_engine::storage::recovery::RecoveredGroup;
use margay_engine::storage::recovery::analysis::findings::analyze;
use margay_engine::storage::recovery::inspecting::streams;
use margay_engine::storage::recovery::reading::window::{Extent, ReadWindow};
use margay_engine::storage::{EntryId, SegmentName};
use margay_types::{ClusterId, Index};
use std::collections::VecDeque;
use std::path::PathBuf;

/// The data directory of a node that is not running.
pub(crate) struct StoppedNode(DataDirectory);

/// One replica in the data directory of a stopped node.
pub(crate) struct FoundReplica<'a, 'b> {
    /// The state of the replica, as log recovery reconstructs it from the records.
    pub(crate) group: &'a RecoveredGroup,
    /// The reader for the files of the log that stores the replica.
    window: &'a mut ReadWindow<'b, ReadOnlyDisk>,
}

impl StoppedNode {
    /// Opens the directory, with the same checks as `inspect`.
    pub(crate) fn open(path: PathBuf, console: &Console) -> Result<Self, Failure> {
        DataDirectory::open(path, console).map(Self)
    }

    /// Returns one line that names the directory, the node and its cluster.
    pub(crate) fn title(&self) -> String {
        self.0.title()
    }

    /// Returns the id of the node's cluster. Returns zero if the node belongs to no cluster, or if the node's manifest
    /// (metadata file) is damaged.
    pub(crate) fn cluster(&self) -> ClusterId {
        self.0
            .node
            .content
            .as_ref()
            .map_or(ClusterId::ZERO, |it| it.cluster)
    }

    /// Calls `visit` for each replica. Returns a message for each log that was skipped because its manifest is damaged.
    pub(crate) fn visit_replicas(
        &self,
        visit: &mut dyn FnMut(&mut FoundReplica<'_, '_>) -> Result<(), Failure>,
    ) -> Result<Vec<String>, Failure> {
        let (disk, mut skipped_logs) = (&self.0.disk, Vec::new());
        for log in &self.0.logs {
            let Ok(manifest) = &log.manifest.content else {
                skipped_logs.push(format!(
                    "all replicas in log {}: its manifest is damaged",
                    log.id
                ));
                continue;
            };
            let findings = poll_once(analyze(disk, &log.path, manifest));
            require_readable(disk)?;
            let findings = findings.map_err(|error| storage_failure(&log.path, &error))?;
            let window = &mut ReadWindow::new(disk, &log.path, manifest);
            for group in &findings.groups {
                visit(&mut FoundReplica { group, window })?;
            }
        }
        require_readable(disk)?;
        self.0.require_unused().map(|()| skipped_logs)
    }
}

impl FoundReplica<'_, '_> {
    /// Reads the chunks of the replica's checkpoint. Returns `None` if there is no checkpoint, or if it is damaged.
    pub(crate) fn read_checkpoint(&mut self) -> Option<VecDeque<Vec<u8>>> {
        poll_once(streams::read(self.group.checkpoint.as_ref()?, self.window))
    }

    /// Reads a kept entry. Returns `None` if the entry is missing or damaged.
    pub(crate) fn kept_entry(&mut self, id: EntryId) -> Option<RecordView<'_>> {
        let (location, group) = (self.group.kept.get(id)?, self.group.group);
        let record =
            RecordView::parse(self.bytes(location.segment(), location.offset(), location.length()))
                .ok()?;
        (record.group() == group && EntryId::of(&record) == id).then_some(record)
    }

    /// Calls `visit_entry` for the entries in the range `after + 1 ..= last`, in order. Stops early at the first
    /// missing or damaged entry, or when `visit_entry` returns `false`.
    pub(crate) fn visit_entries(
        &mut self,
        after: Index,
        last: Index,
        mut visit_entry: impl FnMut(&RecordView<'_>) -> bool,
    ) {
        let (group, mut next) = (self.group, after.next());
        for entry_run in group.readable_items_from(next) {
            let records =
                record::records(self.bytes(entry_run.segment, entry_run.offset, entry_run.length));
            for record in records
                .map_while(Result::ok)
                .filter(|it| it.entry().is_some())
            {
                if (record.group(), record.index(), record.term())
                    == (group.group, next, entry_run.term)
                    && next <= entry_run.last
                {
                    if next > last || !visit_entry(&record) {
                        return;
                    }
                    next = next.next();
                }
            }
            if next <= entry_run.last {
                return;
            }
        }
    }

    /// Reads `length` bytes at `offset` of the segment (log file) with the given `number`. Returns an empty slice if
    /// they cannot be read. The read itself is widened to multiples of `WRITE_UNIT_BYTES`.
    fn bytes(&mut self, number: u32, offset: u32, length: u32) -> &[u8] {
        let unit = u32::try_from(WRITE_UNIT_BYTES).expect("a few kibibytes");
        let lead_bytes = offset % unit;
        let extent = Extent {
            // The generation counts reuses of the file. It does not matter here, because the number alone selects the
            // file.
            segment: SegmentName {
                number,
                generation: 0,
            },
            offset: offset - lead_bytes,
            length: (lead_bytes + length).next_multiple_of(unit),
        };
        let bytes = poll_once(self.window.bytes(&extent));
        bytes
            .get(lead_bytes as usize..(lead_bytes + length) as usize)
            .unwrap_or_default()
    }
}
