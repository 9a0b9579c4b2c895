//! Creates a running `Log` from the segments (log files) and replicas that recovery found on disk.

use crate::limits;
use crate::storage::batches::group_commit::GroupCommit;
use crate::storage::contents::{GroupContents, LogContents};
use crate::storage::device::block::Pool;
use crate::storage::device::disk::Disk;
use crate::storage::format::log_manifest::{FullSegment, SegmentEntry};
use crate::storage::log::{Log, Segment, groups_max};
use crate::storage::memory::batch_cache::BatchCache;
use crate::storage::memory::group_log::{GroupLog, GroupLogs};
use crate::storage::memory::kept::KeptEntries;
use crate::storage::memory::ledger::{SegmentLedger, UseKind};
use crate::storage::options::LogOptions;
use crate::storage::segments::spare_state::SpareState;
use crate::storage::segments::spares::Spares;
use margay_types::GroupId;
use std::collections::{BTreeSet, VecDeque};

impl<D: Disk> Log<D> {
    /// Creates a log that continues from `contents`, the result of recovery.
    ///
    /// # Panics
    /// Panics if `contents` is inconsistent, or has more groups than a log with this segment size can hold.
    #[must_use]
    pub fn with_contents(disk: D, options: LogOptions, contents: LogContents<D>) -> Self {
        let options = options.fitted_to(contents.segment_bytes);
        options.assert_valid();
        assert!(
            contents
                .segments
                .last()
                .is_some_and(|last| last.name == contents.restart_batch.segment),
            "the restart batch stands in the last segment"
        );
        assert!(
            contents.groups.len() <= groups_max(contents.segment_bytes),
            "the heads of {} groups take too much of a segment",
            contents.groups.len()
        );
        let spares = Self::build_spares(&disk, &options, &contents);
        let restart = contents.restart_batch;
        let segments = contents.segments.into_iter();
        let mut log = Self {
            pool: Pool::new(options.block_bytes(), options.pool_bytes),
            log_id: contents.log_id,
            recovery_epoch: contents.recovery_epoch,
            segment_bytes: contents.segment_bytes,
            groups: GroupLogs::default(),
            segments: segments.map(Segment::new).collect(),
            spares,
            ledger: SegmentLedger::default(),
            kept: KeptEntries::default(),
            extra_spares: 0,
            checkpoint_spares: 0,
            relocated_bytes: 0,
            frees_in_order: contents.has_unidentified_loss,
            damaged_segments: BTreeSet::new(),
            lost_segments: contents
                .lost_segments
                .iter()
                .map(|it| it.name.number)
                .collect(),
            checkpoint_bytes: 0,
            recollection_bytes_max: 0,
            index_items: 0,
            index_items_max: limits::INDEX_ITEMS_MAX,
            next_sequence: restart.sequence + 1,
            tail_offset: u64::from(restart.offset) + u64::from(restart.length),
            written_bytes: 0,
            last_hash: restart.hash,
            commit: GroupCommit::new(options.writes_in_flight, restart, contents.covered_sequence),
            batch_cache: BatchCache::default(),
            reserved_blocks: 0,
            reserved_tail_bytes: 0,
            open: None,
            full: VecDeque::new(),
            leftover_block: None,
            next_head_group: Some(GroupId::SYSTEM),
            failure: None,
            read_cache: super::read_cache::ReadCache::default(),
            reported: Vec::new(),
            options,
            disk,
        };
        contents.groups.into_iter().for_each(|it| log.add_group(it));
        log.update_extra_spares();
        log.update_reservations();
        log.record_segment_ends();
        log.spares.wake();
        log.note_if_heads_complete();
        log
    }

    /// Creates the manager of the spares (empty segments that are ready for use). It also maintains the manifest, the
    /// on-disk list of all segments. So it is given every segment, and the range of batches of each full one.
    fn build_spares(disk: &D, options: &LogOptions, contents: &LogContents<D>) -> Spares<D> {
        let full_segments = contents
            .segments
            .split_last()
            .map_or(&[][..], |(_, full)| full);
        let mut entries: Vec<_> = full_segments
            .iter()
            .map(|live| SegmentEntry {
                name: live.name,
                full: Some(FullSegment::new(
                    live.first_sequence,
                    live.last_sequence,
                    live.last_hash,
                )),
            })
            .collect();
        let without_range = |name| SegmentEntry { name, full: None };
        entries.extend(
            contents
                .segments
                .last()
                .map(|live| without_range(live.name)),
        );
        entries.extend(contents.lost_segments.iter().copied());
        entries.extend(
            contents
                .spares
                .iter()
                .map(|spare| without_range(spare.name)),
        );
        let wanted = options.spares + limits::RESERVE_SEGMENTS;
        let ready = contents.spares.clone();
        let state = SpareState::new(entries, ready, wanted, options.segments_max);
        let settings = (
            contents.log_id,
            contents.segment_bytes,
            options.removal_pause,
        );
        let directory = contents.directory.clone();
        Spares::new(
            disk.clone(),
            directory,
            contents.manifest.clone(),
            settings,
            state,
        )
    }

    /// Adds a group's replica to the log's in-memory state. Marks the segments that contain its entries or its
    /// checkpoint as in use.
    pub(super) fn add_group(&mut self, mut contents: GroupContents) {
        let id = contents.group;
        let recollections = contents.recollections.len();
        self.recollection_bytes_max = self.recollection_bytes_max.max(recollections);
        let kept = std::mem::take(&mut contents.kept);
        self.kept.add_recovered_group(id, kept, &mut self.ledger);
        let group = GroupLog::new(contents);
        self.ledger
            .add_uses(UseKind::Entries, group.entry_segments());
        self.ledger
            .add_uses(UseKind::Checkpoint, group.checkpoint_segments());
        self.index_items += group.tail.len();
        self.checkpoint_bytes += group.bytes_of_checkpoints();
        self.groups.insert(id, group);
    }
}
