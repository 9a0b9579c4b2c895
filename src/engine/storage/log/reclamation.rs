//! Frees the segments (log files) that are no longer needed, and finds the groups that should take a checkpoint to free
//! more.
//!
//! All groups of a shard share the segments, and their records become obsolete at different times. Segments are freed
//! as a whole and in any order, so a long-lived record normally keeps only its own segment in use.
//!
//! A record is *covered* once a later durable batch (disk write) confirms that the record's batch is durable. A segment
//! can be freed only when all of these conditions hold:
//!
//! * No group needs a record in the segment. An entry is needed until a covered checkpoint replaces it and the shard
//!   *releases* it ([`Log::release`]). A checkpoint, or the record of a replica's creation, is needed at least until a
//!   newer checkpoint is covered. Once the removal of a replica is covered, the replica needs none of its records.
//! * A later segment has covered *head records* of all groups. Head records repeat the groups' terms and votes.
//! * If the segment contains a record that cancels older records, all older segments have been freed. Until then the
//!   segment is *blocked*. For example, if the segment with a truncation were freed first, recovery would bring the
//!   truncated entries back.
//! * The segment is not *held* for the repair of a damaged group.
//!
//! These records cancel older records:
//!
//! * truncations, removals of replicas, configuration entries, and `RecordKind::Marks` records;
//! * checkpoints that were received from another member or from a backup;
//! * records of a forced recovery, or of an operator's acceptance of lost data;
//! * the first batch after a restart, which invalidates the previous run's torn writes.
//!
//! Recovery may have found that a segment is lost, without learning which batches it held. Freeing a segment out of
//! order would then leave a gap that the next recovery could confuse with that loss. In this case segments are freed
//! oldest first until the process exits, and a held segment blocks all later segments.
//!
//! `Log::groups_to_checkpoint` asks for extra checkpoints, for example in these situations:
//!
//! * A group that writes little rarely takes a checkpoint, so its entries can keep a segment in use for a long time.
//!   [`Log::entry_holders`] finds such groups.
//! * Many small checkpoints can each keep an otherwise unused segment. [`Log::scattered_checkpoints`] finds the groups
//!   whose checkpoints should be written again, close together.
//!
//! *Kept entries* are entries that a state machine retains as part of its state. They keep their segments in use until
//! they are garbage-collected or copied. See the modules `kept` and `relocation`.

use crate::limits;
use crate::storage::contents::LiveSegment;
use crate::storage::device::disk::Disk;
use crate::storage::log::Log;
use crate::storage::log::capacity::SpaceLevel;
use crate::storage::memory::index::RemovedItems;
use crate::storage::memory::ledger::{UseCounts, UseKind};
use crate::storage::segments::spare_state::FreedSegment;
use margay_raft::Position;
use margay_types::mutant::{self, Mutant};
use margay_types::{GroupId, Index};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

impl<D: Disk> Log<D> {
    /// Releases the group's entries up to index `to`, so that their segments can be freed. `to` is first capped at the
    /// index of the newest covered checkpoint. Returns the capped value.
    ///
    /// The caller must ensure that it no longer needs these entries for a lagging member, or for a transfer in
    /// progress.
    pub fn release(&mut self, group: GroupId, to: Index) -> Index {
        let state = self.groups.expect_mut(group);
        let to = to.min(state.checkpoint_covered);
        let removed = state.release(to);
        let first = state.tail.first();
        assert!(
            first.is_none_or(|first| first <= state.floor.index.next()),
            "group {group} holds entries from {first:?} on, behind the floor {:?}",
            state.floor
        );
        self.index_items -= removed.items;
        self.ledger.remove_uses(UseKind::Entries, removed.segments);
        to
    }

    /// Accounts for entries that were removed from the in-memory index, for example by a truncation. `sequence` is the
    /// batch that records the removal. The entries' segments stay in use until that batch is covered.
    pub(super) fn retire_entries(&mut self, sequence: u64, removed: RemovedItems) {
        self.index_items -= removed.items;
        self.ledger
            .retire(sequence, UseKind::Entries, removed.segments);
    }

    /// Returns the index of the group's newest covered checkpoint.
    #[must_use]
    pub fn checkpoint_covered(&self, group: GroupId) -> Index {
        self.groups.expect(group).checkpoint_covered
    }

    /// Returns the group's *floor*: the position up to which its entries have been released. The group's next
    /// checkpoint must record this position.
    #[must_use]
    pub fn floor(&self, group: GroupId) -> Position {
        self.groups.expect(group).floor
    }

    /// Returns the index of the group's first entry that the log still holds, if any.
    #[must_use]
    pub fn first(&self, group: GroupId) -> Option<Index> {
        self.groups.expect(group).tail.first()
    }

    /// Returns the groups that have entries or checkpoint records in the oldest segment, sorted by id.
    #[must_use]
    pub fn oldest_segment_holders(&self) -> Vec<GroupId> {
        let oldest = self.segments.front().map(|it| it.live.name.number);
        let groups = self.groups.from(GroupId::SYSTEM);
        let holders = groups.filter(|(_, group)| {
            let mut segments = group.entry_segments().chain(group.checkpoint_segments());
            segments.any(|segment| Some(segment) == oldest)
        });
        holders.map(|(id, _)| id).collect()
    }

    /// Finds the oldest full segment that new checkpoints would help to free. Returns the groups that should take these
    /// checkpoints, sorted by id. `applied` returns the index at which a group would take its checkpoint.
    ///
    /// Only the oldest segment with entries of a group is considered for that group. The group is skipped if a
    /// checkpoint would use up space without freeing its entries there:
    ///
    /// * Its newest checkpoint already replaces them, and they just have not been released.
    /// * Some of them have not been applied, so a checkpoint cannot replace them yet.
    #[must_use]
    pub fn entry_holders(&self, applied: impl Fn(GroupId) -> Index) -> Vec<GroupId> {
        self.oldest_reclaimable(applied)
            .map(|(_, holders)| holders)
            .unwrap_or_default()
    }

    /// Returns the number of the segment that `entry_holders` selects, and the groups that it returns.
    fn oldest_reclaimable(
        &self,
        applied: impl Fn(GroupId) -> Index,
    ) -> Option<(u32, Vec<GroupId>)> {
        let last = self.segments.back()?.live.name.number;
        let groups = self.groups.from(GroupId::SYSTEM);
        let holders =
            groups.filter_map(|(id, group)| Some((group.freeable_segment(|| applied(id))?, id)));
        let holders: Vec<((u64, u32), GroupId)> = holders
            .filter(|((_, segment), _)| *segment != last)
            .collect();
        let (_, oldest) = holders.iter().map(|(address, _)| *address).min()?;
        let in_segment = holders
            .iter()
            .filter(|((_, segment), _)| *segment == oldest);
        Some((oldest, in_segment.map(|(_, id)| *id).collect()))
    }

    /// Returns the *full* segments, which are all but the current one, oldest first. Each comes with the counts of the
    /// references that keep it in use.
    pub(super) fn full_segments(&self) -> impl Iterator<Item = (&LiveSegment<D::File>, UseCounts)> {
        let full = self.segments.len().saturating_sub(1);
        let full = self.segments.iter().take(full);
        full.map(|stored| (&stored.live, self.ledger.uses(stored.live.name.number)))
    }

    /// Returns the number of full segments that contain needed checkpoint records, but no unreleased entries.
    #[must_use]
    pub fn checkpoint_only_segment_count(&self) -> usize {
        self.checkpoint_only_segments().count()
    }

    fn checkpoint_only_segments(&self) -> impl Iterator<Item = u32> {
        let full = self.full_segments();
        let matching = full.filter(|(_, uses)| uses.entries == 0 && uses.checkpoints > 0);
        matching.map(|(live, _)| live.name.number)
    }

    /// Returns groups that should rewrite their small checkpoints, in order to free segments that hold checkpoints but
    /// no unreleased entries. The result is empty unless rewriting would leave at least `segments_min` of these
    /// segments without a needed checkpoint record.
    ///
    /// The selected checkpoints total at most half a segment. This limit prevents an idle log from rewriting them over
    /// and over.
    #[must_use]
    pub fn scattered_checkpoints(&self, segments_min: usize) -> Vec<GroupId> {
        let segments_min = segments_min.max(1);
        if self.checkpoint_only_segments().count() < segments_min {
            return Vec::new();
        }
        let bytes_max = self.segment_bytes / 2;
        let mut small: BTreeMap<u32, Vec<(GroupId, u64)>> = BTreeMap::new();
        for (id, group) in self.groups.from(GroupId::SYSTEM) {
            if group.checkpoint_bytes <= bytes_max {
                for segment in group.checkpoint_segments() {
                    let bytes = group.checkpoint_bytes;
                    small.entry(segment).or_default().push((id, bytes));
                }
            }
        }
        let (mut gathered, mut bytes, mut freed) = (BTreeSet::new(), 0, 0);
        for segment in self.checkpoint_only_segments() {
            let Some(holders) = small.get(&segment) else {
                continue;
            };
            let others = self.ledger.uses(segment).checkpoints - holders.len() as u64;
            let new = holders.iter().filter(|(id, _)| !gathered.contains(id));
            let new: BTreeMap<GroupId, u64> = new.copied().collect();
            let sum = bytes + new.values().sum::<u64>();
            if others == 0 && sum <= bytes_max {
                (bytes, freed) = (sum, freed + 1);
                gathered.extend(new.into_keys());
            }
        }
        match freed >= segments_min {
            true => gathered.into_iter().collect(),
            false => Vec::new(),
        }
    }

    /// Returns the number of blocked segments, and their *blockers*: the older segments in use that must be freed
    /// first. The map gives the use counts of each blocker by its segment number. Only unused segments are counted as
    /// blocked.
    pub(super) fn blocked_segments(&self) -> (usize, BTreeMap<u32, UseCounts>) {
        let (mut waiting, mut blockers, mut older) = (0, 0, Vec::new());
        for (live, uses) in self.full_segments() {
            let waits = live.has_cancellations || self.frees_in_order;
            if uses != UseCounts::default() {
                older.push((live.name.number, uses));
            } else if waits && !older.is_empty() {
                waiting += 1;
                blockers = older.len();
            }
        }
        older.truncate(blockers);
        (waiting, older.into_iter().collect())
    }

    /// Returns the number of all blocked segments if one of `segments` is a blocker, and 0 otherwise.
    pub(super) fn segments_blocked_by(&self, mut segments: impl Iterator<Item = u32>) -> usize {
        let (waiting, blockers) = self.blocked_segments();
        match segments.any(|segment| blockers.contains_key(&segment)) {
            true => waiting,
            false => 0,
        }
    }

    /// Returns the groups that have checkpoint records in `blockers`. `waiting` is the number of segments that
    /// `blockers` block.
    ///
    /// The result is empty if rewriting these checkpoints is not worthwhile. That is the case if a blocker contains
    /// unreleased entries, or if the checkpoints total at least the size of the blocked segments.
    fn blocking_checkpoints(
        &self,
        waiting: usize,
        blockers: &BTreeMap<u32, UseCounts>,
    ) -> Vec<GroupId> {
        if blockers.values().any(|uses| uses.entries > 0) {
            return Vec::new();
        }
        let groups = self.groups.from(GroupId::SYSTEM);
        let holders = groups.filter(|(_, group)| {
            let mut segments = group.checkpoint_segments();
            segments.any(|segment| blockers.contains_key(&segment))
        });
        let holders: Vec<(GroupId, u64)> = holders
            .map(|(id, group)| (id, group.checkpoint_bytes))
            .collect();
        let bytes: u64 = holders.iter().map(|(_, bytes)| *bytes).sum();
        match bytes < waiting as u64 * self.segment_bytes {
            true => holders.into_iter().map(|(id, _)| id).collect(),
            false => Vec::new(),
        }
    }

    /// Returns the groups that should take a checkpoint to free space or to vacate a damaged segment, sorted by id.
    /// `applied` returns the index at which a group can take a checkpoint, or zero if it cannot.
    ///
    /// While space is plentiful, entries normally trigger a checkpoint only when they take several times the space of
    /// the existing checkpoints. Otherwise large checkpoints would be rewritten again and again to free little space.
    #[must_use]
    pub fn groups_to_checkpoint(&self, applied: impl Fn(GroupId) -> Index) -> Vec<GroupId> {
        debug_assert_eq!(self.checkpoint_bytes, self.count_checkpoint_bytes());
        let is_idle_after_deletions = self
            .spares
            .state()
            .borrow()
            .trimmer
            .is_quiet_after_deletions();
        let (segments_min, bytes_min) = match self.space_level() {
            // Groups were deleted. Lower the thresholds, so that a few entries of other groups do not keep the deleted
            // groups' segments in use.
            SpaceLevel::Free if is_idle_after_deletions => (1, self.checkpoint_bytes),
            // The `+ 1` allows for obsolete checkpoints, which `entry_bytes` counts as if they were entries.
            SpaceLevel::Free => (
                limits::SEGMENTS_BEFORE_CHECKPOINT,
                self.checkpoint_bytes * (limits::CHECKPOINT_TRIGGER_FACTOR + 1),
            ),
            SpaceLevel::Soft | SpaceLevel::Hard | SpaceLevel::Reserve => {
                (limits::SEGMENTS_BEFORE_CHECKPOINT_WHEN_SHORT, 0)
            }
        };
        let (waiting, blockers) = self.blocked_segments();
        let is_blocked = waiting >= segments_min;
        let has_entries = |uses: UseCounts| uses.entries > 0;
        let with_entries = self.full_segments().filter(|(_, uses)| has_entries(*uses));
        let with_entries = with_entries.count();
        // Returns whether entries take enough space to justify checkpoints, not counting `stuck` segments. A segment is
        // stuck if no checkpoint can free its entries, for example because a stopped state machine has not applied
        // them.
        let is_worthwhile = |stuck: usize| {
            let stuck_bytes = stuck as u64 * self.segment_bytes;
            with_entries - stuck >= segments_min
                && self.entry_bytes().saturating_sub(stuck_bytes) >= bytes_min
        };
        let mut holders = Vec::new();
        if (is_worthwhile(0) || is_blocked)
            && let Some((segment, in_segment)) = self.oldest_reclaimable(&applied)
        {
            let older = self.full_segments();
            let older = older.take_while(|(live, _)| live.name.number != segment);
            let stuck = older.filter(|(_, uses)| has_entries(*uses)).count();
            if is_worthwhile(stuck) || blockers.contains_key(&segment) {
                holders = in_segment;
            }
        }
        let mut to_rewrite = self.scattered_checkpoints(segments_min);
        if is_blocked {
            to_rewrite.extend(self.blocking_checkpoints(waiting, &blockers));
        }
        to_rewrite.extend(self.damaged_segment_holders());
        holders.extend(
            to_rewrite
                .into_iter()
                .filter(|id| applied(*id) > Index::ZERO),
        );
        holders.sort_unstable();
        holders.dedup();
        holders
    }

    /// Sums the checkpoint sizes of all groups. A debug assertion compares the sum with `self.checkpoint_bytes`.
    fn count_checkpoint_bytes(&self) -> u64 {
        let groups = self.groups.from(GroupId::SYSTEM);
        groups.map(|(_, group)| group.bytes_of_checkpoints()).sum()
    }

    /// Estimates the space that ordinary entries take. It is the size of the segments in use, minus two amounts:
    ///
    /// * the size of the checkpoints;
    /// * the size of the full segments that contain kept entries but no unreleased entries.
    #[must_use]
    pub fn entry_bytes(&self) -> u64 {
        let is_kept = |uses: &UseCounts| uses.kept > 0 && uses.entries == 0;
        let kept = self.full_segments().filter(|(_, uses)| is_kept(uses));
        let others = self.checkpoint_bytes + kept.count() as u64 * self.segment_bytes;
        self.used_bytes().saturating_sub(others)
    }

    /// Returns the number of segments that hold batches.
    #[must_use]
    pub fn used_segments(&self) -> usize {
        self.segments.len()
    }

    /// Returns the number of segments that the manifest (the log's on-disk list of segments) will have at its next
    /// write. This includes the *spares*, which are empty segments that are ready for use.
    #[must_use]
    pub fn listed_segments(&self) -> usize {
        self.spares.state().borrow().listed_count()
    }

    /// Returns how many more segments the options allow the log to create, regardless of the free disk space.
    #[must_use]
    pub fn segments_left(&self) -> usize {
        let listed = self.listed_segments();
        self.options.segments_max.saturating_sub(listed)
    }

    /// Returns the total size of the segments that hold batches.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.segments.len() as u64 * self.segment_bytes
    }

    /// Returns the total size of the batches submitted since the process started.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Returns by how many bytes the log can still grow. This is the free space of the disk, limited by the maximum
    /// number of segments.
    pub fn free_bytes(&self) -> impl Future<Output = io::Result<u64>> + use<D> {
        let (disk, spares) = (self.disk.clone(), self.spares.clone());
        let listed = spares.state().borrow().listed_count();
        let allowed_bytes =
            self.options.segments_max.saturating_sub(listed) as u64 * self.segment_bytes;
        async move {
            Ok(disk
                .free_bytes(spares.directory())
                .await?
                .min(allowed_bytes))
        }
    }

    /// Allows the segments that were held for damaged groups to be freed, and forgets the lost segments. Call this once
    /// no damaged group needs its records any more.
    pub fn release_held_segments(&mut self) {
        for segment in &mut self.segments {
            segment.live.is_held = false;
        }
        if !self.lost_segments.is_empty() {
            let lost = std::mem::take(&mut self.lost_segments);
            self.spares.state().borrow_mut().forget(&lost);
            self.spares.wake();
        }
    }

    /// Informs the log that the time `elapsed` has passed. A log that has written little for a while keeps fewer spare
    /// segments, and one that has not read for a while frees its cached reads.
    pub fn on_time(&mut self, elapsed: Duration) {
        self.read_cache.on_time(elapsed);
        let trimmer = &mut self.spares.state().borrow_mut().trimmer;
        trimmer.advance_time(elapsed, self.written_bytes);
    }

    /// Informs the log that a group of about `bytes` bytes was deleted. The log can then remove the segments that the
    /// group filled, instead of keeping them as spares.
    pub fn on_group_deleted(&mut self, bytes: u64) {
        let trimmer = &mut self.spares.state().borrow_mut().trimmer;
        trimmer.on_group_deleted(bytes, self.segment_bytes);
    }

    /// Frees the segments that are no longer needed, and wakes the background task that prepares spare segments. Called
    /// periodically, and after a relocation of kept entries if space is short.
    pub fn reclaim_segments(&mut self) {
        let mut at = 0;
        while at < self.segments_with_heads_repeated() {
            if !self.can_free(at) {
                if self.frees_in_order {
                    break;
                }
                at += 1;
                continue;
            }
            let Some(freed) = self.segments.remove(at) else {
                break;
            };
            let mut spares = self.spares.state().borrow_mut();
            if self.damaged_segments.remove(&freed.live.name.number) {
                spares.pending_unlist.push(freed.live.name);
            }
            spares.free(FreedSegment {
                name: freed.live.name,
                file: freed.live.file,
                pin: freed.pin,
            });
        }
        self.update_extra_spares();
        self.spares.state().borrow_mut().allow_retry();
        self.spares.wake();
    }

    /// Returns the number of segments that precede the newest segment with covered head records of all groups. Only
    /// these segments may be freed.
    fn segments_with_heads_repeated(&self) -> usize {
        let covered = self.commit.covered();
        let is_complete = |sequence: u64| sequence <= covered;
        let mut newest_first = self.segments.iter().rev();
        let newer_count =
            newest_first.position(|stored| stored.heads_complete_at.is_some_and(is_complete));
        newer_count.map_or(0, |newer_count| self.segments.len() - 1 - newer_count)
    }

    /// Returns whether the segment at position `at` of `segments` may be freed. The caller checks the head records.
    ///
    /// Freeing a segment other than the oldest leaves a gap. Recovery must be able to tell that gap from a loss. So the
    /// last batch of the preceding segment must already be recorded for the manifest (`is_end_recorded`).
    fn can_free(&self, at: usize) -> bool {
        let Some(segment) = self.segments.get(at) else {
            return false;
        };
        let name = segment.live.name;
        let mut waiting = self.full.iter().chain(&self.open);
        let before = at
            .checked_sub(1)
            .and_then(|before| self.segments.get(before));
        let is_order_safe =
            before.is_none_or(|before| before.is_end_recorded && !segment.live.has_cancellations);
        is_order_safe
            && !segment.live.is_held
            && segment.live.last_sequence <= self.commit.covered()
            && waiting.all(|batch| batch.segment != name)
            && self.ledger.uses(name.number) == UseCounts::default()
    }

    /// Called after each successful write, to handle the batches that have become covered. The checkpoints and the
    /// copies of kept entries in these batches take effect. Records that these batches made obsolete stop keeping
    /// segments in use.
    pub(super) fn on_covered(&mut self) {
        let covered = self.commit.covered();
        let covered = if mutant::is(Mutant::ReleasedUncovered) {
            u64::MAX
        } else {
            covered
        };
        while let Some((id, at)) = self.ledger.take_covered_checkpoint(covered) {
            if self.groups.find(id).is_some() {
                let group = self.groups.expect_mut(id);
                group.checkpoint_covered = group.checkpoint_covered.max(at);
            }
        }
        if self.kept.has_uncovered_relocations() {
            self.kept.on_covered(covered, &mut self.ledger);
        }
        self.ledger.end_retired_uses(covered);
    }
}
