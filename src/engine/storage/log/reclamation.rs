//! Decides which segments are still needed, and which groups need them.
//!
//! Segments are freed as a whole and in any order, so a long-lived record keeps only its own segment in use. A segment
//! is freed when all of these hold:
//!
//! * No group has an entry, a chunk, a pointer or its `created` record in it, and whatever replaced them is
//!   *covered*.
//! * A later segment has the head records of all groups, also covered. They repeat the terms and votes.
//! * It cancels nothing in an older segment that still exists. Truncations, removals, refills, recoveries, changes of
//!   the members and marks cancel older records. So does the first batch of a process life, because remains of the life
//!   before may follow the last batch that counts. A segment with such a record waits until all older ones are freed.
//!
//! ```text
//!   segment    1         2          3             4         5
//!              chunks    released   truncation,   released  heads, entries
//!                        free       waits for 1   free      in use
//! ```
//!
//! After damage, segments are freed only oldest first for the rest of this process life. Recovery tells a freed
//! segment from a lost one by its neighbours. A segment that is held for a damaged group stays, and so do all later
//! ones.
//!
//! Entries leave the index when their group's checkpoint covers them and the shard releases them ([`Log::release`]).
//! A group that writes little can keep a segment in use for a long time. [`Log::entry_holders`] names such groups,
//! and a new checkpoint of each helps. A live checkpoint needs its segments, but many small checkpoints can each keep
//! a segment that is otherwise dead. [`Log::scattered_checkpoints`] names the groups whose checkpoints should be
//! written again, close together.
//!
//! Entries that a machine keeps hold their segments, too, until they are swept or copied: see `kept` and `copying`.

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
    /// Releases the group's entries up to `to`. The caller makes sure that every member it waits for has them, and
    /// that nothing at or below `to` is pinned. Only entries that a covered checkpoint replaces are released. Returns
    /// the index up to which that was possible.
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
        self.ledger.drop(UseKind::Entries, removed.segments);
        to
    }

    /// Frees the room of these entries once batch `sequence` is covered.
    pub(super) fn retire_entries(&mut self, sequence: u64, removed: RemovedItems) {
        self.index_items -= removed.items;
        self.ledger
            .retire(sequence, UseKind::Entries, removed.segments);
    }

    /// Index of the group's newest covered checkpoint.
    #[must_use]
    pub fn checkpoint_covered(&self, group: GroupId) -> Index {
        self.groups.expect(group).checkpoint_covered
    }

    /// The last position up to which entries of the group were released. The next checkpoint pointer must contain it.
    #[must_use]
    pub fn floor(&self, group: GroupId) -> Position {
        self.groups.expect(group).floor
    }

    /// The first entry of the group that the log still holds, if any.
    #[must_use]
    pub fn first(&self, group: GroupId) -> Option<Index> {
        self.groups.expect(group).tail.first()
    }

    /// Groups with entries or checkpoints in the oldest segment, by id.
    #[must_use]
    pub fn oldest_holders(&self) -> Vec<GroupId> {
        let oldest = self.segments.front().map(|it| it.live.name.number);
        let groups = self.groups.from(GroupId::SYSTEM);
        let holders = groups.filter(|(_, group)| {
            let mut segments = group.entry_segments().chain(group.checkpoint_segments());
            segments.any(|segment| Some(segment) == oldest)
        });
        holders.map(|(id, _)| id).collect()
    }

    /// Groups that should take a checkpoint now, by id: those with entries in the oldest full segment that a checkpoint
    /// can help to free. `applied` gives the index at which a group would take it.
    ///
    /// Two kinds of entries do not count. Those that the newest checkpoint already covers wait for other members, and
    /// those that are not applied wait for their commit. Another checkpoint would not free them, and would only use up
    /// the reserve.
    #[must_use]
    pub fn entry_holders(&self, applied: impl Fn(GroupId) -> Index) -> Vec<GroupId> {
        self.oldest_reclaimable(applied)
            .map(|(_, holders)| holders)
            .unwrap_or_default()
    }

    fn oldest_reclaimable(
        &self,
        applied: impl Fn(GroupId) -> Index,
    ) -> Option<(u32, Vec<GroupId>)> {
        let last = self.segments.back()?.live.name.number;
        let groups = self.groups.from(GroupId::SYSTEM);
        let holders =
            groups.filter_map(|(id, group)| Some((group.would_free(|| applied(id))?, id)));
        let holders: Vec<((u64, u32), GroupId)> = holders
            .filter(|((_, segment), _)| *segment != last)
            .collect();
        let (_, oldest) = holders.iter().map(|(address, _)| *address).min()?;
        let there = holders
            .iter()
            .filter(|((_, segment), _)| *segment == oldest);
        Some((oldest, there.map(|(_, id)| *id).collect()))
    }

    /// The segments that take no more batches, oldest first, each with its uses.
    pub(super) fn full_segments(&self) -> impl Iterator<Item = (&LiveSegment<D::File>, UseCounts)> {
        let full = self.segments.len().saturating_sub(1);
        let full = self.segments.iter().take(full);
        full.map(|own| (&own.live, self.ledger.uses(own.live.name.number)))
    }

    /// Number of full segments that are needed only for live checkpoints, not for entries.
    #[must_use]
    pub fn checkpoint_segments(&self) -> usize {
        self.checkpoint_only_segments().count()
    }

    fn checkpoint_only_segments(&self) -> impl Iterator<Item = u32> {
        let full = self.full_segments();
        let held = full.filter(|(_, uses)| uses.entries == 0 && uses.checkpoints > 0);
        held.map(|(live, _)| live.name.number)
    }

    /// Groups with small checkpoints that alone keep at least `enough` segments in use. Together these checkpoints
    /// fit into half a segment when they are written again, so this comes to an end when nobody writes.
    #[must_use]
    pub fn scattered_checkpoints(&self, enough: usize) -> Vec<GroupId> {
        let enough = enough.max(1);
        if self.checkpoint_only_segments().count() < enough {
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
        match freed >= enough {
            true => gathered.into_iter().collect(),
            false => Vec::new(),
        }
    }

    /// Segments that are unused but must wait for older ones: their number, and the uses of those older ones.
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

    /// Number of unused segments that wait for older ones, if these are among them.
    pub(super) fn segments_blocked_by(&self, mut segments: impl Iterator<Item = u32>) -> usize {
        let (waiting, blockers) = self.blocked_segments();
        match segments.any(|segment| blockers.contains_key(&segment)) {
            true => waiting,
            false => 0,
        }
    }

    /// Groups whose checkpoints keep `blocked_segments` unused segments from being freed. Empty if entries keep them,
    /// too, or if the checkpoints are as large as the segments that wait.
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

    /// Groups that should take a checkpoint, by id, because that would free room. `applied` gives the index at which
    /// a group can take one, or zero if it cannot.
    ///
    /// Entries may take more room than checkpoints. Otherwise large checkpoints would be written again and again to
    /// free little.
    #[must_use]
    pub fn oldest_holders_for_checkpoint(
        &self,
        applied: impl Fn(GroupId) -> Index,
    ) -> Vec<GroupId> {
        debug_assert_eq!(self.checkpoint_bytes, self.count_checkpoint_bytes());
        let is_idle_after_deletions = self
            .spares
            .state()
            .borrow()
            .trimmer
            .is_idle_after_deletions();
        let (enough, least_bytes) = match self.space_level() {
            // A few entries of other groups must not keep the segments of deleted ones.
            SpaceLevel::Free if is_idle_after_deletions => (1, self.checkpoint_bytes),
            // Segments with entries are also full of remains of earlier checkpoints.
            SpaceLevel::Free => (
                limits::SEGMENTS_BEFORE_CHECKPOINT,
                self.checkpoint_bytes * (limits::CHECKPOINT_TRIGGER_FACTOR + 1),
            ),
            SpaceLevel::Soft | SpaceLevel::Hard | SpaceLevel::Reserve => {
                (limits::SEGMENTS_BEFORE_CHECKPOINT_WHEN_SHORT, 0)
            }
        };
        let (waiting, blockers) = self.blocked_segments();
        let is_blocked = waiting >= enough;
        let has_entries = |uses: UseCounts| uses.entries > 0;
        let with_entries = self.full_segments().filter(|(_, uses)| has_entries(*uses));
        let with_entries = with_entries.count();
        // No checkpoint frees entries that a stopped machine has not applied.
        let is_much = |stuck: usize| {
            let stuck_bytes = stuck as u64 * self.segment_bytes;
            with_entries - stuck >= enough
                && self.entry_bytes().saturating_sub(stuck_bytes) >= least_bytes
        };
        let mut holders = Vec::new();
        if (is_much(0) || is_blocked)
            && let Some((segment, there)) = self.oldest_reclaimable(&applied)
        {
            let older = self.full_segments();
            let older = older.take_while(|(live, _)| live.name.number != segment);
            let stuck = older.filter(|(_, uses)| has_entries(*uses)).count();
            if is_much(stuck) || blockers.contains_key(&segment) {
                holders = there;
            }
        }
        let mut moved = self.scattered_checkpoints(enough);
        if is_blocked {
            moved.extend(self.blocking_checkpoints(waiting, &blockers));
        }
        moved.extend(self.damaged_segment_holders());
        holders.extend(moved.into_iter().filter(|id| applied(*id) > Index::ZERO));
        holders.sort_unstable();
        holders.dedup();
        holders
    }

    /// Counts again what `checkpoint_bytes` keeps as a sum.
    fn count_checkpoint_bytes(&self) -> u64 {
        let groups = self.groups.from(GroupId::SYSTEM);
        groups.map(|(_, group)| group.bytes_of_checkpoints()).sum()
    }

    /// Bytes of the segments in use, without checkpoints and without the segments that only kept entries hold.
    #[must_use]
    pub fn entry_bytes(&self) -> u64 {
        let is_kept = |uses: &UseCounts| uses.kept > 0 && uses.entries == 0;
        let kept = self.full_segments().filter(|(_, uses)| is_kept(uses));
        let others = self.checkpoint_bytes + kept.count() as u64 * self.segment_bytes;
        self.used_bytes().saturating_sub(others)
    }

    /// Number of segments that hold batches.
    #[must_use]
    pub fn used_segments(&self) -> usize {
        self.segments.len()
    }

    /// Number of segments in the manifest, including spares. Each is an open file.
    #[must_use]
    pub fn listed_segments(&self) -> usize {
        self.spares.state().borrow().listed_count()
    }

    /// How many segments more the log may have, if the disk has room for them.
    #[must_use]
    pub fn segments_left(&self) -> usize {
        let listed = self.listed_segments();
        self.options.segments_max.saturating_sub(listed)
    }

    /// Total size of the segments that hold batches.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.segments.len() as u64 * self.segment_bytes
    }

    /// Bytes of all batches since the start of the process.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// How many bytes the log can still grow: the free space of the disk, limited by the largest number of segments.
    pub fn free_bytes(&self) -> impl Future<Output = io::Result<u64>> + use<D> {
        let (disk, spares) = (self.disk.clone(), self.spares.clone());
        let listed = spares.state().borrow().listed_count();
        let most = self.options.segments_max.saturating_sub(listed) as u64 * self.segment_bytes;
        async move { Ok(disk.free_bytes(spares.directory()).await?.min(most)) }
    }

    /// No damaged group needs its records any more: new replicas have taken the places of all. Their segments can be
    /// freed.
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

    /// Tells the log that more time has passed. A quiet log needs fewer spares.
    pub fn on_time(&mut self, elapsed: Duration) {
        let trimmer = &mut self.spares.state().borrow_mut().trimmer;
        trimmer.on_time(elapsed, self.written_bytes);
    }

    /// A group with about this many bytes was deleted, so its segments will not be needed again.
    pub fn on_deleted(&mut self, bytes: u64) {
        let trimmer = &mut self.spares.state().borrow_mut().trimmer;
        trimmer.on_deleted(bytes, self.segment_bytes);
    }

    /// Frees unused segments and has spares filled. Called now and then, and when room is short.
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
                spares.unlisting.push(freed.live.name);
            }
            spares.free(FreedSegment {
                name: freed.live.name,
                file: freed.live.file,
                pin: freed.pin,
            });
        }
        self.adjust_reserve();
        self.spares.state().borrow_mut().try_again();
        self.spares.wake();
    }

    /// Number of segments, from the oldest on, that have a later one with covered head records of all groups.
    fn segments_with_heads_repeated(&self) -> usize {
        let covered = self.commit.covered();
        let is_complete = |sequence: u64| sequence <= covered;
        let mut newest_first = self.segments.iter().rev();
        let behind = newest_first.position(|own| own.heads_complete.is_some_and(is_complete));
        behind.map_or(0, |behind| self.segments.len() - 1 - behind)
    }

    /// May the segment at position `at` be freed? The next write of the manifest must say where the segment before it
    /// ends. That shows the next start that this segment was freed and not lost.
    fn can_free(&self, at: usize) -> bool {
        let Some(segment) = self.segments.get(at) else {
            return false;
        };
        let name = segment.live.name;
        let mut waiting = self.full.iter().chain(&self.open);
        let before = at
            .checked_sub(1)
            .and_then(|before| self.segments.get(before));
        let is_bounded =
            before.is_none_or(|before| before.is_noted_full && !segment.live.has_cancellations);
        is_bounded
            && !segment.live.is_held
            && segment.live.last_sequence <= self.commit.covered()
            && waiting.all(|batch| batch.segment != name)
            && self.ledger.uses(name.number) == UseCounts::default()
    }

    /// Called when more batches are covered than before.
    pub(super) fn on_covered(&mut self) {
        let covered = self.commit.covered();
        let covered = if mutant::is(Mutant::ReleasedUncovered) {
            u64::MAX
        } else {
            covered
        };
        while let Some((id, at)) = self.ledger.take_pointer(covered) {
            if self.groups.find(id).is_some() {
                let group = self.groups.expect_mut(id);
                group.checkpoint_covered = group.checkpoint_covered.max(at);
            }
        }
        if self.kept.has_uncovered_relocations() {
            self.kept.on_covered(covered, &mut self.ledger);
        }
        self.ledger.drop_retired(covered);
    }
}
