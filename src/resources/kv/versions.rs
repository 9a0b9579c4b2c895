//! Stores the keys of a `kv` store, with all their versions that have not been reclaimed (freed). There are three main
//! structures:
//!
//! * `live` has the current version of each key that exists. It is separate so that operations on the newest state
//!   never have to skip over history.
//! * `past` has the replaced versions, and the versions that mark a key as deleted. Each version links to the previous
//!   version of its key.
//! * `changes` lists the puts and deletions in order. The *position* of a change is its revision and its number within
//!   that revision.
//!
//! History is reclaimed from the front of `changes`, up to a revision called the *floor*. Each change *owns* the past
//! versions that are freed together with it.
//!
//! Invariants:
//! * A change owns the version that was live before it, if there was one. A deletion also owns the version that marks
//!   the key as deleted.
//! * `past` contains exactly the versions that the entries of `changes` own, in the order of these entries.
//! * The map `deleted` has each key that is not live, but has a version in `past`.

use super::keys::{Keys, Position};
use super::past_versions::{PastVersions, Version};
use super::queries::Pair;
use super::sequence::{ItemNumber, Sequence};
use crate::key::Key;
use crate::shared_bytes::SharedBytes;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::iter;
use core::mem;
use core::ops::Bound::{Included, Unbounded};
use core::ops::Range;
use margay_machine::shared::BytesMap;

/// The size of a version apart from its key and value, including its entry in the list of changes. All replicas must
/// agree on the size, so it is a constant and not a measurement.
const VERSION_OVERHEAD_BYTES: u64 = 240;

/// The number of keys that a range deletion processes in one batch. A batch fits into the CPU's first-level cache.
const BATCH_KEYS: usize = 256;

/// While `reclaim` frees a change, it prefetches the change that is this many entries further on.
const RECLAIM_AHEAD: u32 = 8;

/// A position that is later than that of any change.
const NEVER: Position = Position::new(u64::MAX, u32::MAX);

/// Returns the size of a version, as it counts towards the store's limit. The key counts twice, because the list of
/// changes has it too.
pub(super) const fn version_bytes(key_bytes: usize, value_bytes: usize) -> u64 {
    2 * key_bytes as u64 + value_bytes as u64 + VERSION_OVERHEAD_BYTES
}

fn bytes_of(key: &SharedBytes, version: &Version) -> u64 {
    version_bytes(Borrow::<[u8]>::borrow(key).len(), version.value().len())
}

fn ranks<V: Clone>(map: &BytesMap<SharedBytes, V>, keys: Keys<'_>, from: &[u8]) -> Range<usize> {
    let start = map.rank(Key::of(keys.start().max(from)));
    start..keys.end().map_or(map.len(), |end| map.rank(Key::of(&end)))
}

/// An entry in the list of changes.
#[derive(Clone, Debug)]
pub(super) struct ChangeRecord {
    revision: u64,
    /// The number of the change within its revision.
    change: u32,
    /// The item number in `past` of the first version that this change owns. Its versions end where those of the next
    /// change begin.
    pub(super) owns_from: ItemNumber,
    pub(super) key: SharedBytes,
}

impl ChangeRecord {
    pub(super) const fn new(position: Position, key: SharedBytes, owns_from: ItemNumber) -> Self {
        Self {
            revision: position.revision,
            change: position.change,
            owns_from,
            key,
        }
    }

    pub(super) const fn position(&self) -> Position {
        Position::new(self.revision, self.change)
    }
}

/// The versions of all keys. `versions_encoding` serializes them.
#[derive(Clone, Debug, Default)]
pub(super) struct Versions {
    /// The current version of each key that exists.
    pub(super) live: BytesMap<SharedBytes, Version>,
    /// For each deleted key that still has history, the item number in `past` of its last deletion.
    pub(super) deleted: BytesMap<SharedBytes, ItemNumber>,
    pub(super) past: PastVersions,
    /// The list of changes, oldest first.
    pub(super) changes: Sequence<ChangeRecord>,
    pub(super) live_bytes: u64,
    pub(super) past_bytes: u64,
    /// The part of `past_bytes` that belongs to the changes of the floor's own revision.
    ///
    /// This part does not count towards the store's limit, because it is normally freed only after a later revision. If
    /// it counted, an empty store could be too full to ever make that revision.
    pub(super) floor_bytes: u64,
}

impl Versions {
    pub(super) fn key_count(&self) -> u64 {
        self.live.len() as u64
    }

    /// Returns the size of all versions, as it counts towards the store's limit.
    pub(super) const fn bytes(&self) -> u64 {
        self.live_bytes + self.history_bytes()
    }

    /// Returns the size of the history, as it counts towards the store's limit.
    pub(super) const fn history_bytes(&self) -> u64 {
        self.past_bytes - self.floor_bytes
    }

    /// Returns the size of the whole history, including the part that does not count towards the limit.
    pub(super) const fn past_bytes(&self) -> u64 {
        self.past_bytes
    }

    pub(super) fn past_count(&self) -> usize {
        self.past.len() as usize
    }

    /// Recomputes `floor_bytes`. Must be called after the floor has moved, and before any change that `floor_bytes`
    /// still counts is reclaimed.
    pub(super) fn on_floor_moved(&mut self, floor: u64) {
        let index = |position| self.changes.partition_point(|it| it.position() < position);
        let indexes = index(Position::new(floor, 0))..index(Position::after(floor));
        self.floor_bytes = indexes
            .flat_map(|it| self.owned_at(it))
            .map(|(key, it)| bytes_of(key, it))
            .sum();
    }

    /// Returns the indexes in `past` of the versions that the change at `index` owns.
    pub(super) fn indexes_owned_at(&self, index: u32) -> Range<u32> {
        let [start, end] = [index, index + 1].map(|index| {
            self.changes
                .at(index)
                .map_or(self.past.len(), |it| self.past.index_of(it.owns_from))
        });
        start..end
    }

    /// Returns the versions that the change at `index` owns, each paired with the key of the change.
    pub(super) fn owned_at(&self, index: u32) -> impl Iterator<Item = (&SharedBytes, &Version)> {
        self.indexes_owned_at(index)
            .filter_map(move |at| Some((&self.changes.at(index)?.key, &self.past.at(at)?.version)))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Version> {
        self.live.get(Key::of(key))
    }

    pub(super) fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let _ = self.live.prefetch(keys.map(Key::of));
    }

    /// Returns the live keys of the range `keys` with their versions, skipping keys less than `from`.
    pub(super) fn live_in<'a: 'k, 'k>(
        &'a self,
        keys: Keys<'k>,
        from: &'k [u8],
    ) -> impl Iterator<Item = (&'a SharedBytes, &'a Version)> {
        let start = Key::of(keys.start().max(from));
        let all = self.live.range::<Key>((Included(start), Unbounded));
        all.take_while(move |(key, _)| keys.contains((*key).borrow()))
    }

    /// Returns the ranks of the live keys of the range `keys`, skipping keys less than `from`. A key's rank is its
    /// index among all live keys, in sort order.
    pub(super) fn ranks(&self, keys: Keys<'_>, from: &[u8]) -> Range<usize> {
        ranks(&self.live, keys, from)
    }

    /// Returns the number of keys in `keys` that are live, or are deleted but still have history.
    pub(super) fn count_with_deleted(&self, keys: Keys<'_>) -> usize {
        self.ranks(keys, &[]).len() + ranks(&self.deleted, keys, &[]).len()
    }

    /// Returns how many keys of the range `keys` existed just before `position`, skipping keys less than `from`. It
    /// takes the current count, and corrects it for each change since then. Returns `None` if there are more than
    /// `changes_max` such changes.
    pub(super) fn count_before(
        &self,
        keys: Keys<'_>,
        from: &[u8],
        position: Position,
        changes_max: usize,
    ) -> Option<u64> {
        let later_changes =
            self.changes.partition_point(|it| it.position() < position)..self.changes.len();
        if later_changes.len() > changes_max {
            return None;
        }
        let (mut count, mut end) = (self.ranks(keys, from).len() as u64, self.past.len());
        for record in later_changes.rev().filter_map(|it| self.changes.at(it)) {
            // A creation owns no version, and a deletion of a live key owns two. So `owned - 1` undoes the effect of
            // either on the count.
            let start = self.past.index_of(record.owns_from);
            let (owned, key) = (mem::replace(&mut end, start) - start, record.key.borrow());
            if owned != 1 && keys.contains(key) && key >= from {
                count = count + u64::from(owned) - 1;
            }
        }
        Some(count)
    }

    /// Returns the item number in `past` of the version that a live version replaced, or `past.absent_number()` if
    /// there is none.
    ///
    /// The stored link is ignored once the change that wrote `version` has been reclaimed. Item numbers wrap around, so
    /// such an old link may refer to a version of another key.
    fn predecessor_of(&self, version: &Version) -> ItemNumber {
        let is_listed = self
            .changes
            .at(0)
            .is_some_and(|first| first.position() <= version.position());
        if is_listed && self.past.has(version.previous) {
            version.previous
        } else {
            self.past.absent_number()
        }
    }

    /// Returns the live and the deleted keys of the range `keys` in order, skipping keys less than `from`. Each key
    /// comes with its live version, if any, and the item number of its newest past version.
    pub(super) fn all<'a: 'k, 'k>(
        &'a self,
        keys: Keys<'k>,
        from: &'k [u8],
    ) -> impl Iterator<Item = (&'a SharedBytes, Option<&'a Version>, ItemNumber)> {
        let start = Key::of(keys.start().max(from));
        let deleted = self.deleted.range::<Key>((Included(start), Unbounded));
        let mut deleted = deleted
            .take_while(move |(key, _)| keys.contains((*key).borrow()))
            .peekable();
        let mut live_in = self.live_in(keys, from).peekable();
        iter::from_fn(move || {
            match live_in.next_if(|(key, _)| deleted.peek().is_none_or(|other| *key < other.0)) {
                Some((key, version)) => Some((key, Some(version), self.predecessor_of(version))),
                None => deleted.next().map(|(key, newest)| (key, None, *newest)),
            }
        })
    }

    /// Returns the newest version of a key whose position satisfies `is_early`. The key is given by `live`, its live
    /// version, and `past`, the item number of its newest past version.
    fn newest<'a>(
        &'a self,
        live: Option<&'a Version>,
        past: ItemNumber,
        is_early: impl Fn(Position) -> bool + Copy,
    ) -> Option<&'a Version> {
        let is_match = |it: &&Version| is_early(it.position());
        live.filter(is_match)
            .or_else(|| self.past.search(past, is_early).last().filter(is_match))
    }

    /// Returns the live and the deleted keys of the range `keys`, skipping keys less than `from`. Each key comes with
    /// the version that it had just before `position`, or with `None` if it did not exist then.
    pub(super) fn before<'a: 'k, 'k>(
        &'a self,
        keys: Keys<'k>,
        from: &'k [u8],
        position: Position,
    ) -> impl Iterator<Item = (&'a SharedBytes, Option<&'a Version>)> {
        self.all(keys, from).map(move |(key, live, past)| {
            let version = self.newest(live, past, |it| it < position);
            (key, version.filter(|it| !it.is_deletion()))
        })
    }

    /// Returns the version of `key` that the change at `position` created.
    pub(super) fn written_at(&self, key: &SharedBytes, position: Position) -> Option<&Version> {
        let live = self.live.get(key);
        let past = live
            .map(|it| self.predecessor_of(it))
            .or_else(|| self.deleted.get(key).copied())?;
        self.newest(live, past, |it| it <= position)
            .filter(|it| it.position() == position)
    }

    /// Returns the version that `version` replaced, or `None` if the key did not exist before. The change that wrote
    /// `version` must not have been reclaimed.
    pub(super) fn replaced_by(&self, version: &Version) -> Option<&Version> {
        Some(&self.past.get(version.previous)?.version).filter(|it| !it.is_deletion())
    }

    /// Returns the version that a key had before the revision of `version`, or `None` if that revision created the key.
    /// The change that wrote `version` must not have been reclaimed.
    pub(super) fn before_revision_of(&self, version: &Version) -> Option<&Version> {
        let before = self.newest(None, version.previous, |it| it.revision < version.revision);
        before.filter(|it| !it.is_deletion() && version.created != version.revision)
    }

    /// Returns the position and the key of each change at or after `from`, oldest first.
    pub(super) fn changes(&self, from: Position) -> impl Iterator<Item = (Position, &SharedBytes)> {
        let first = self.changes.partition_point(|it| it.position() < from);
        (first..)
            .map_while(|index| self.changes.at(index))
            .map(|it| (it.position(), &it.key))
    }

    /// Returns the position of the first change to any of `keys` at or after `from`, or `NEVER`. This visits every key
    /// in the range.
    pub(super) fn next_change(&self, keys: Keys<'_>, from: Position) -> Position {
        let first_of_each = self.all(keys, &[]).filter_map(|(_, live, past)| {
            let versions = live
                .into_iter()
                .chain(self.past.search(past, |it| it < from));
            versions
                .map(Version::position)
                .take_while(|it| *it >= from)
                .last()
        });
        first_of_each.min().unwrap_or(NEVER)
    }

    fn record_change(&mut self, key: &SharedBytes, position: Position) {
        let last = self.changes.last().map(ChangeRecord::position);
        assert!(
            last < Some(position),
            "a change at {position:?} follows one at {last:?}"
        );
        self.changes.push(ChangeRecord::new(
            position,
            key.clone(),
            self.past.next_number(),
        ));
    }

    /// Moves a version that was live to `past`, and returns its item number there.
    fn retire(&mut self, key: &SharedBytes, mut version: Version) -> ItemNumber {
        version.previous = self.predecessor_of(&version);
        self.live_bytes -= bytes_of(key, &version);
        self.past_bytes += bytes_of(key, &version);
        self.past.append(version)
    }

    /// Sets a key, and returns the ids of its old and its new lease, where 0 means no lease. If `value` or `lease` is
    /// `None`, the key keeps its current value or lease.
    pub(super) fn put(
        &mut self,
        key: &SharedBytes,
        value: Option<&[u8]>,
        lease: Option<i64>,
        position: Position,
    ) -> (i64, i64) {
        self.record_change(key, position);
        let live_slot = self.live.get_mut(key);
        let old = live_slot.as_deref();
        let old_lease = old.map_or(0, |it| it.lease);
        let version = Version {
            revision: position.revision,
            change: position.change,
            previous: match old {
                Some(_) => self.past.next_number(),
                None => self.deleted.take(key).unwrap_or(self.past.absent_number()),
            },
            created: old.map_or(position.revision, |it| it.created),
            number: old.map_or(0, |it| it.number) + 1,
            lease: lease.unwrap_or(old_lease),
            value: match (value, old) {
                (None, Some(old)) => old.value.clone(),
                (value, _) => value.unwrap_or_default().into(),
            },
        };
        let leases = (old_lease, version.lease);
        self.live_bytes += bytes_of(key, &version);
        match live_slot {
            Some(live_slot) => {
                let old = mem::replace(live_slot, version);
                self.retire(key, old);
            }
            None => self.live.insert(key.clone(), version),
        }
        leases
    }

    /// Deletes a key, and returns the id of its lease. Returns 0 if the key had no lease or did not exist.
    pub(super) fn delete(&mut self, key: &SharedBytes, position: Position) -> i64 {
        let Some(old) = self.live.take(key) else {
            return 0;
        };
        let (lease, deletion) = (old.lease, self.record_deletion(key, old, position));
        self.deleted.insert(key.clone(), deletion);
        lease
    }

    /// Deletes the first `count` keys in `keys`, or all if there are fewer, and returns how many were deleted. Each
    /// deletion gets the position `next_position`, which is then advanced. Calls `on_deleted` with each key and the id
    /// of its lease.
    pub(super) fn delete_first(
        &mut self,
        keys: Keys<'_>,
        count: usize,
        next_position: &mut Position,
        mut on_deleted: impl FnMut(&SharedBytes, i64),
    ) -> usize {
        let ranks = self.ranks(keys, &[]);
        let count = count.min(ranks.len());
        for done in (0..count).step_by(BATCH_KEYS) {
            let batch = self
                .live
                .take_run(ranks.start, BATCH_KEYS.min(count - done));
            batch.iter().for_each(|(key, _)| key.prefetch_counts());
            let deletions = Vec::from_iter(batch.into_iter().map(|(key, old)| {
                on_deleted(&key, old.lease);
                let deletion = self.record_deletion(&key, old, *next_position);
                next_position.change += 1;
                (key, deletion)
            }));
            self.deleted.insert_run(deletions);
        }
        count
    }

    /// Records the deletion of a key whose version `old` has already been removed from `live`. Returns the item number
    /// of the version that marks the key as deleted.
    fn record_deletion(
        &mut self,
        key: &SharedBytes,
        old: Version,
        position: Position,
    ) -> ItemNumber {
        self.record_change(key, position);
        let previous = self.retire(key, old);
        self.add_deletion(key, position, previous)
    }

    /// Appends to `past` a version that marks `key` as deleted, and returns its item number.
    fn add_deletion(
        &mut self,
        key: &SharedBytes,
        position: Position,
        previous: ItemNumber,
    ) -> ItemNumber {
        let deletion = Version {
            revision: position.revision,
            change: position.change,
            previous,
            created: 0,
            number: 0,
            lease: 0,
            value: [].as_slice().into(),
        };
        self.past_bytes += bytes_of(key, &deletion);
        self.past.append(deletion)
    }

    /// Applies a change that is imported from another system. A `pair` with version 0 is a deletion. That system may
    /// have compacted the earlier changes of the key, so a deletion is recorded even if the key is not live.
    pub(super) fn import(&mut self, key: &SharedBytes, pair: &Pair<'_>, position: Position) {
        if pair.version > 0 {
            self.put(key, Some(pair.value), Some(pair.lease), position);
            let version = self.live.get_mut(key).expect("it was put");
            (version.created, version.number) = (pair.created, pair.version);
        } else if self.live.get(key).is_some() {
            self.delete(key, position);
        } else {
            self.record_change(key, position);
            let previous = self.deleted.get(key).copied();
            let deletion =
                self.add_deletion(key, position, previous.unwrap_or(self.past.absent_number()));
            self.deleted.insert(key.clone(), deletion);
        }
    }

    /// Returns whether the list of changes still has a change before `revision`.
    pub(super) fn has_changes_before(&self, revision: u64) -> bool {
        self.changes
            .at(0)
            .is_some_and(|first| first.revision < revision)
    }

    /// Removes up to `count` changes before `revision`, together with the versions that they own. Reads at `revision`
    /// or later are not affected.
    pub(super) fn reclaim(&mut self, revision: u64, mut count: usize) {
        while count > 0
            && self.has_changes_before(revision)
            && let Some(ChangeRecord { key, .. }) = self.changes.pop()
        {
            count -= 1;
            self.changes
                .at(RECLAIM_AHEAD)
                .inspect(|it| it.key.prefetch_counts());
            self.past
                .at(RECLAIM_AHEAD)
                .inspect(|it| it.version.value.prefetch_counts());
            let first_kept = self
                .changes
                .at(0)
                .map_or(self.past.next_number(), |it| it.owns_from);
            while let number = self.past.number_at(0)
                && number != first_kept
                && let Some(old) = self.past.pop()
            {
                self.past_bytes -= bytes_of(&key, &old.version);
                if old.version.is_deletion() && self.deleted.get(&key) == Some(&number) {
                    self.deleted.take(&key);
                }
            }
        }
    }
}
